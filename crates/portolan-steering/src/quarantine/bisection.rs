//! Chooses the pieces of each probe. `probe` sends them to a stream, and reads its answers.

use std::mem;

use super::piece_index::PieceIndex;
use super::stored_piece::StoredPiece;
use super::suspects::MAX_PER_NODE;

/// Finds the invalid pieces among the changed ones, by halves.
///
/// Each probe consists of the pieces that the client ACKed and some more. One invalid piece among n costs about 2·log2(n) probes,
/// or three if it is among the likely ones.
#[derive(Debug)]
pub(super) struct Search {
    /// The pieces that the current probe adds. If there are none, the client must ACK it.
    trying: Vec<StoredPiece>,
    /// The last batch is the next one.
    untried: Vec<Vec<StoredPiece>>,
    /// Virtual hosts that changed beside the searched ones. If they joined the probes, the invalid one might never be alone.
    late: Vec<StoredPiece>,
    /// With the errors of their NACKs. The node only votes against them if the search ends in `Found`.
    pub(super) invalid: Vec<(StoredPiece, String)>,
}

/// The state of a search, see [`Probe`](super::probe::Probe).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SearchState {
    Continues,
    /// The client ACKed all pieces except the invalid ones.
    Found,
    /// The client NACKs regardless of the changes, or it NACKs too many of them.
    Failed,
}

impl Search {
    pub(super) fn new(changed: Vec<StoredPiece>, is_likely: impl Fn(&StoredPiece) -> bool) -> Self {
        let (likely, others): (Vec<_>, Vec<_>) = changed.into_iter().partition(is_likely);
        // Envoy applies the valid clusters and listeners of a NACKed response. The first probe should not revert them.
        let (trying, untried) = if likely.is_empty() {
            (likely, others)
        } else {
            (others, likely)
        };
        Self {
            trying,
            untried: vec![untried],
            late: Vec::new(),
            invalid: Vec::new(),
        }
    }

    /// The pieces that the current probe does not contain.
    pub(super) fn withheld(&self) -> Vec<StoredPiece> {
        let invalid = self.invalid.iter().map(|(piece, _)| piece);
        invalid
            .chain(self.untried.iter().flatten())
            .chain(&self.late)
            .cloned()
            .collect()
    }

    /// Notes pieces that changed during the search. A piece that already has a place keeps it, and is tried in its new version.
    pub(super) fn add(&mut self, mut changed: Vec<StoredPiece>) {
        let withheld = self.withheld();
        let withheld = PieceIndex::new(&withheld);
        let trying = PieceIndex::new(&self.trying);
        changed.retain(|piece| !trying.has(piece) && !withheld.covers(piece));
        let open = PieceIndex::new(self.trying.iter().chain(self.untried.iter().flatten()));
        let is_late = |piece: &StoredPiece| open.has_only_hosts_beside(piece);
        let (late, others): (Vec<_>, Vec<_>) = changed.into_iter().partition(is_late);
        self.late.extend(late);
        self.trying.extend(others);
        self.trying.sort();
    }

    /// Before a NACK is counted, drops the added pieces that it does not concern.
    pub(super) fn narrow(&mut self, is_nacked: impl Fn(&StoredPiece) -> bool) {
        // Otherwise the NACK concerns another piece of their units.
        if self.trying.iter().any(&is_nacked) {
            self.trying.retain(is_nacked);
        }
    }

    /// The client ACKed the current probe, or NACKed it with this error.
    pub(super) fn answered(&mut self, error: Option<&str>) -> SearchState {
        let mut tried = mem::take(&mut self.trying);
        match (error, tried.len()) {
            (None, _) if self.untried.is_empty() => return SearchState::Found,
            (None, _) => {}
            (Some(_), 0) => return SearchState::Failed,
            (Some(_), _) if self.invalid.len() == MAX_PER_NODE => return SearchState::Failed,
            (Some(error), 1) => self.invalid.push((tried.remove(0), error.to_owned())),
            (Some(_), len) => self.untried.extend([tried.split_off(len / 2), tried]),
        }
        self.trying = self.untried.pop().unwrap_or_default();
        SearchState::Continues
    }
}
