//! Ends a rollout from the disk whose nodes do not return.
//!
//! A replica stops during the rollout of `v2`. Its nodes move to the standby, where the rollout completes. After its start, the first
//! replica would wait for canaries for ever, and give `v1` to each new node. Instead, `v2` becomes an
//! [untried](super::choices::arrivals) model, as on a standby, and a node that arrives with `v1` starts the rollout again.

use std::time::Duration;

use super::state::GroupState;
use crate::configuration::{ConfigId, Target};
use crate::rollout::{Rollout, RolloutChange};

/// The time in which the nodes of a replica reconnect after its restart. Their rollout then continues in its step.
const RECONNECTION: Duration = Duration::from_secs(10);

/// A rollout from the disk, in a group that has had no stream since.
#[derive(Debug)]
pub(super) struct RestoredRollout {
    last_seen: Rollout,
    /// `None` until the group has a model from its source.
    unchanged_since: Option<Duration>,
}

impl RestoredRollout {
    pub(super) fn of(state: &GroupState) -> Option<Self> {
        let decisions = state.decisions();
        // With a shared store, other replicas may have the nodes. Without a base, no node could start the rollout again.
        if state.settings.is_shared || decisions.base() == Some(ConfigId::UNKNOWN) {
            return None;
        }
        Some(Self {
            last_seen: decisions.rollout()?.clone(),
            unchanged_since: None,
        })
    }

    /// Returns whether the group still waits for its nodes.
    pub(super) fn keep_waiting(&mut self, state: &mut GroupState, now: Duration) -> bool {
        let Some(rollout) = state.decisions().rollout() else {
            return false;
        };
        if !state.is_up_to_date() {
            return true;
        }
        let Some(model) = state.target().filter(|model| model.id == rollout.to) else {
            return false;
        };
        // Another process that shares the file may have the nodes. Its reports change the rollout every few seconds.
        if *rollout != self.last_seen {
            self.last_seen = rollout.clone();
            self.unchanged_since = None;
        }
        if now < *self.unchanged_since.get_or_insert(now) + RECONNECTION {
            return true;
        }
        let untried = Target {
            in_steps: false,
            ..model
        };
        state.decide_on_rollout(model.id, RolloutChange::Replace(untried));
        false
    }
}
