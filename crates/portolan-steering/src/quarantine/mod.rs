//! Quarantine of NACKed resources. A [`Search`] finds the invalid parts on the stream that NACKed, and the node votes against
//! them. After a quorum of votes, the group gets snapshots that [`withhold`] these parts.

mod part;
mod search;
mod suspects;
#[cfg(test)]
mod tests;
mod withhold;

pub(crate) use self::part::Part;
pub(crate) use self::search::{Progress, Search};
pub(crate) use self::suspects::{Finding, Quarantine, QuarantineChange, Suspect, Vote};
pub(crate) use self::withhold::withhold;
