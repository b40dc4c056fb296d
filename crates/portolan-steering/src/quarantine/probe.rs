//! The search for the invalid pieces on one stream, as a state machine.
//!
//! A NACK starts the search. In the state `Continues`, the stream gets [`Probe::config`] instead of its target.
//!
//! | event in `Continues` | next state |
//! |---|---|
//! | ACK, and untried pieces remain | `Continues`, with the next batch |
//! | ACK, and all pieces were tried | `Found` |
//! | NACK of several added pieces | `Continues`, with the first half of them |
//! | NACK of one added piece | `Continues`; the piece is invalid |
//! | NACK without an added piece, or after 16 invalid pieces | `Failed` |
//! | the target changes an invalid or postponed piece, or the fields around a withheld virtual host | `Failed`; the next NACK starts a new search |
//! | the target changes an untried piece | `Continues`; its new version is tried |
//! | the target changes a virtual host beside the searched ones | `Continues`; it waits for the end of the search |
//! | the target changes other pieces | `Continues`; the current probe includes them |
//! | 3 minutes have passed | `Failed` |
//!
//! In `Found`, the node votes against the invalid pieces. After `Found` and `Failed`, the stream gets its target again.

use std::time::Duration;

use portolan_core::{References, Snapshot, TypeUrl};

use super::bisection::{Search, SearchState};
use super::piece_index::PieceIndex;
use super::stored_piece::StoredPiece;
use super::units::withhold;
use crate::configuration::{STEERED, set_of};

/// After this time, a client that does not answer its probes loses its place. A NACKed rollout is not repeated while a search runs.
const MAX_SEARCH: Duration = Duration::from_mins(3);

#[derive(Debug)]
pub(crate) struct Probe {
    /// The NACKed type.
    pub(crate) url: TypeUrl,
    /// The resources as this client ACKed them last. A probe only has pieces of them, and pieces of the target.
    pub(crate) acked: Snapshot,
    pub(crate) began: Duration,
    state: SearchState,
    search: Search,
    /// Changes of other NACKed types, which no probe contains. A transition removes no cluster while the client NACKs them.
    postponed: Vec<StoredPiece>,
}

impl Probe {
    /// Starts a search among the `changed` pieces of a type.
    pub(crate) fn new(
        url: TypeUrl,
        acked: Snapshot,
        changed: Vec<StoredPiece>,
        is_likely: impl Fn(&StoredPiece) -> bool,
        postponed: Vec<StoredPiece>,
        now: Duration,
    ) -> Self {
        Self {
            url,
            acked,
            began: now,
            state: SearchState::Continues,
            search: Search::new(changed, is_likely),
            postponed,
        }
    }

    pub(crate) fn state(&self) -> SearchState {
        self.state
    }

    /// The configuration of the current probe.
    pub(crate) fn config(&self, target: &Snapshot, references: &dyn References) -> Snapshot {
        withhold(target, &self.acked, self.withheld(), references)
    }

    /// The invalid pieces, with the errors of their NACKs.
    pub(crate) fn invalid(&self) -> &[(StoredPiece, String)] {
        &self.search.invalid
    }

    /// The client ACKed the current probe, or NACKed it with this error.
    pub(crate) fn answered(
        &mut self,
        error: Option<&str>,
        is_nacked: impl Fn(&StoredPiece) -> bool,
    ) {
        if self.state == SearchState::Continues {
            self.search.narrow(is_nacked);
            self.state = self.search.answered(error);
        }
    }

    pub(crate) fn target_changed(&mut self, old: &Snapshot, new: &Snapshot) {
        let changed = |url, from, to| StoredPiece::changed(&set_of(to, url), &set_of(from, url));
        let mut replaced = STEERED.iter().flat_map(|url| changed(url, new, old));
        let withheld = self.withheld();
        let withheld = PieceIndex::new(&withheld);
        let invalid = self.invalid().iter().map(|(piece, _)| piece);
        let excluded = PieceIndex::new(invalid.chain(&self.postponed));
        let ends_search = |replaced: StoredPiece| {
            excluded.overlaps(&replaced) || withheld.has_host_inside(&replaced)
        };
        if replaced.any(ends_search) {
            self.state = SearchState::Failed;
        }
        self.search.add(changed(&self.url, old, new));
    }

    pub(crate) fn time_passed(&mut self, now: Duration) {
        if now.saturating_sub(self.began) >= MAX_SEARCH {
            self.state = SearchState::Failed;
        }
    }

    fn withheld(&self) -> Vec<StoredPiece> {
        [self.search.withheld(), self.postponed.clone()].concat()
    }
}
