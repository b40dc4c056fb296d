//! The state of a view whose stream is woken only for the publications that affect it.
//!
//! Say a stream has settled on publication 4. Publications 5 and 6 change nothing that it subscribes to, but 7 does:
//!
//! | event | `phase` afterwards | effect |
//! |---|---|---|
//! | a steady turn ends on 4 | `Resting` | the entry becomes narrow, so 5 and 6 do not wake the stream |
//! | the stream loads 7 | `Working`, with 6 as skipped | |
//! | the session takes the skipped publication | `Working` | it compares 7 with 6, and not with 4 |
//! | a steady turn ends on 7 | `Resting` | the entry gets the settlement, if the client has answered |
//! | the stream settles on 7 | `Resting` | the sinks learn that 5 and 6 did not affect the stream |
//!
//! A turn that is not steady ends in `Working`, and makes the entry broad. A transition can depend on any publication.

use std::sync::Arc;

use portolan_core::{Generation, GroupKey, Publication, Settlement, Snapshot};

use super::group::{Group, Place};
use super::view_subscriptions::StreamSubscriptions;

#[derive(Debug, Default)]
pub(super) struct SelectiveWaking {
    phase: Phase,
    pub(super) subscriptions: StreamSubscriptions,
    /// A copy of the kind of the [entry](super::wake_order::StreamTable), which only this view changes. A resting stream can have a broad
    /// entry, because the group keeps it broad if a newer publication has arrived during the turn.
    wakes_by_name: bool,
    /// The last publication after the sinks' last settlement that did not affect the stream. The sinks get it before the next settlement.
    unaffected_through: Option<Generation>,
}

#[derive(Debug)]
enum Phase {
    /// The last turn was steady, and the stream has loaded no other publication since.
    Resting,
    /// Any other state. `skipped` lasts from the load that ends a rest until the session takes it, or the turn ends.
    Working { skipped: Option<Arc<Publication>> },
}

impl SelectiveWaking {
    /// The stream has loaded another publication. Nothing up to `skipped` has affected it. `follows_report` is whether the sinks have
    /// a settlement on its previous one.
    pub(super) fn loaded_another(
        &mut self,
        follows_report: bool,
        skipped: Option<Arc<Publication>>,
    ) {
        // Of several loads between two turns, only the first one continues the earlier turn.
        if !matches!(self.phase, Phase::Resting) {
            return;
        }
        // Skipped publications only extend a settlement on the publication that they follow.
        if follows_report {
            self.unaffected_through = skipped.as_deref().map(Publication::generation);
        }
        self.phase = Phase::Working { skipped };
    }

    pub(super) fn take_skipped(&mut self) -> Option<Arc<Publication>> {
        match &mut self.phase {
            Phase::Resting => None,
            Phase::Working { skipped } => skipped.take(),
        }
    }

    /// A turn has ended without a transition. It has a `settlement` if the client has answered all responses.
    pub(super) fn steady_turn_ended<K: GroupKey>(
        &mut self,
        group: &Group<K>,
        place: &Place,
        loaded: &Snapshot,
        settlement: Option<Settlement>,
    ) {
        self.subscriptions.review((group, place), loaded);
        self.phase = Phase::Resting;
        // All streams of a group share its lock, so a turn that changes nothing does not take it.
        if !self.wakes_by_name {
            self.wakes_by_name = group.end_turn(place, true, settlement);
        } else if let Some(settlement) = settlement {
            group.settle(place, settlement);
        }
    }

    /// A turn has ended in a transition, or with a snapshot that an outer view has chosen.
    pub(super) fn unsteady_turn_ended<K: GroupKey>(&mut self, group: &Group<K>, place: &Place) {
        self.phase = Phase::Working { skipped: None };
        if self.wakes_by_name {
            self.wakes_by_name = group.end_turn(place, false, None);
        }
    }

    /// The sinks get a new settlement. Returns the last publication between the previous one and it that did not affect the stream.
    pub(super) fn report(&mut self, settled: Generation) -> Option<Generation> {
        self.unaffected_through
            .take()
            .filter(|through| *through <= settled)
    }
}

impl Default for Phase {
    fn default() -> Self {
        Self::Working { skipped: None }
    }
}
