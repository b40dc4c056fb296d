use std::sync::Arc;
use std::time::SystemTime;

use super::state::{FleetChange, FleetState};
use crate::event::Event;

/// With more pending changes than this, the store has been unreachable for a while.
const BACKLOG: usize = 64;

/// The state of the fleet on one replica: the stored one, and the changes that wait for the store.
///
/// Invariant: `state` is `stored` after the [anticipated](Self::anticipates) pending changes, and `stored` never gets older.
#[derive(Debug, Default)]
pub(crate) struct FleetLedger {
    stored: FleetState,
    pending: Vec<(FleetChange, Option<Arc<str>>, SystemTime)>,
    /// The state after the pending changes that the replica obeys at once.
    state: Arc<FleetState>,
    link: Link,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Link {
    #[default]
    Works,
    /// The store fails, and other replicas may use it.
    Isolated,
    /// The store fails, and no other replica depends on it.
    Alone,
}

impl FleetLedger {
    pub(crate) fn state(&self) -> &Arc<FleetState> {
        &self.state
    }

    /// Whether the state includes all changes of this replica.
    pub(crate) fn is_current(&self) -> bool {
        self.pending
            .iter()
            .all(|(change, ..)| self.anticipates(change))
    }

    pub(crate) fn set_link(&mut self, link: Link) {
        if std::mem::replace(&mut self.link, link) != link {
            self.replay();
        }
    }

    pub(crate) fn push(&mut self, change: FleetChange, by: Option<Arc<str>>, at: SystemTime) {
        self.pending.push((change, by, at));
        self.replay();
    }

    /// The store has this state. If it has lost a newer one, the next proposal restores that.
    pub(crate) fn read(&mut self, stored: &FleetState) {
        if stored.changed >= self.stored.changed && *stored != self.stored {
            self.stored = stored.clone();
            self.replay();
        }
    }

    /// The next state for the store, its new events, and the number of changes in it. Only one proposal may exist at a time.
    pub(crate) fn propose(&mut self) -> (FleetState, Vec<Event>, usize) {
        if self.pending.len() > BACKLOG && self.link == Link::Alone {
            // No other replica writes, so the result can replace the changes.
            (self.stored, self.pending) = ((*self.state).clone(), Vec::new());
        } else if self.pending.len() > BACKLOG {
            // The next pass repeats those that are still needed, and the groups keep their verdicts.
            self.pending.retain(|(change, ..)| {
                use FleetChange::{Pardon, Release, Retry, Rollback};
                matches!(change, Rollback(_) | Release(_) | Pardon(_) | Retry(_))
            });
            self.replay();
        }
        let mut state = self.stored.clone();
        let changes = self.pending.iter();
        let events = changes.filter_map(|(change, by, at)| state.apply(change, by.as_deref(), *at));
        let events = events.collect();
        (state, events, self.pending.len())
    }

    pub(crate) fn accepted(&mut self, state: FleetState, count: usize) {
        if count > 0 {
            self.pending.drain(..count);
            self.stored = state;
            self.replay();
        }
    }

    fn replay(&mut self) {
        let mut state = self.stored.clone();
        for (change, by, at) in &self.pending {
            if self.anticipates(change) {
                state.apply(change, by.as_deref(), *at);
            }
        }
        self.state = Arc::new(state);
    }

    /// A rollout only advances through a shared store, because another replica may have stopped it. Operators can override that.
    fn anticipates(&self, change: &FleetChange) -> bool {
        use FleetChange::{Complete, Count, Draft, Drop, Join, Pass, Skip};
        match change {
            Draft(..) | Pass(..) | Complete(_) | Count(..) => self.link == Link::Alone,
            Join { .. } | Skip(_) | Drop(_) => self.link != Link::Works,
            _ => true,
        }
    }
}
