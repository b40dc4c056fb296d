//! Quarantine of NACKed resources. A [`Probe`] finds the invalid pieces on the stream that NACKed, and the node votes against
//! them. After a quorum of votes, the group gets snapshots that [`withhold`] these pieces.

mod backends;
mod bisection;
#[cfg(test)]
mod golden;
mod piece_index;
mod probe;
mod stored_piece;
mod suspects;
#[cfg(test)]
mod tests;
mod units;

pub(crate) use self::backends::{Withholding, empties_backend};
pub(crate) use self::bisection::SearchState;
pub(crate) use self::probe::Probe;
pub(crate) use self::stored_piece::StoredPiece;
pub(crate) use self::suspects::{
    Finding, MAX_SUSPECTS, Quarantine, QuarantineChange, SharedQuorum, Suspect, Vote,
};
pub(crate) use self::units::{Units, withhold};
