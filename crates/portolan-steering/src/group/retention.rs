//! Keeps a group whose nodes are all away.
//!
//! A network partition cuts all nodes off, and the publisher clears their group. The group is then *parked*: it serves nothing, but
//! keeps its archive for a day. Otherwise the partition would erase the history that a rollback needs, and a proxy that reboots during
//! a rollback would get no configuration.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::state::GroupState;
use crate::configuration::ConfigId;

/// A group keeps its history for this time after its last node. The registry deletes an idle record after the same time (`IDLE_EXPIRY`).
const RETENTION: Duration = Duration::from_hours(24);
/// The time of the last use on the disk may be this much too early. Otherwise each reconnect would cost a write.
const STORED_PRECISION: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub(crate) struct Retention {
    /// The last time at which the group had a stream. The epoch if it never had one.
    last_used: SystemTime,
    parked: Option<Parked>,
    /// Whether the publisher has registered the group, and relies on its stored model. Never set while the group is parked.
    is_registered: bool,
}

#[derive(Clone, Copy, Debug)]
struct Parked {
    since: Duration,
    reason: ParkedBecause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParkedBecause {
    /// The publisher has cleared the group, and translates it again for its next node.
    Unused,
    /// The model no longer has the group.
    Ended,
    /// The translator failed before the group had a model. Other replicas may still serve the group, so its record keeps its secrets.
    Suspended,
}

impl Retention {
    pub(crate) fn new(state: &GroupState) -> Self {
        Self {
            last_used: state.archive.last_use(state.settings.clock.time()),
            parked: None,
            is_registered: false,
        }
    }

    /// The group has a stream, or its last one has just ended. Returns whether the disk needs the new time.
    pub(crate) fn note_use(&mut self, state: &mut GroupState) -> bool {
        let now = state.settings.clock.time();
        self.last_used = now;
        // A write of a restored group could replace the newer one of another process. The first model is written with the time.
        if !state.is_live() {
            return false;
        }
        let stored = state.archive.last_used.unwrap_or(UNIX_EPOCH);
        let is_outdated = now.duration_since(stored).unwrap_or_default() >= STORED_PRECISION;
        if is_outdated {
            state.archive.last_used = Some(now);
            state.is_unsaved = true;
        }
        is_outdated
    }

    /// Puts the exact time of the last use into the archive, which is about to be written anyway.
    pub(crate) fn store_last_use(&mut self, state: &mut GroupState) {
        if !state.streams.is_empty() {
            self.last_used = state.settings.clock.time();
        }
        state.archive.last_used = Some(self.last_used);
    }

    /// Whether the group has had a stream within the retention of its history, in this process or an earlier one.
    pub(crate) fn was_used_recently(&self, state: &GroupState) -> bool {
        let unused_for = state.settings.clock.time().duration_since(self.last_used);
        !state.streams.is_empty() || unused_for.unwrap_or_default() < RETENTION
    }

    /// Even a single configuration is the base of the next rollout, and the target of its rollback.
    pub(crate) fn keeps_history(&self, state: &GroupState) -> bool {
        state.settings.keeps_histories
            && state.archive.model().is_some()
            && self.was_used_recently(state)
    }

    /// Parks the group if it has anything worth keeping, and returns whether it has. Otherwise the caller clears the group.
    pub(crate) fn try_park(&mut self, state: &GroupState, reason: ParkedBecause) -> bool {
        if !has_only_copy(state) && !has_only_base(state) && !self.keeps_history(state) {
            return false;
        }
        let since = match self.parked {
            Some(parked) => parked.since,
            None => state.settings.clock.elapsed(),
        };
        self.parked = Some(Parked { since, reason });
        self.is_registered = false;
        true
    }

    pub(crate) fn unpark(&mut self) {
        self.parked = None;
        self.is_registered = false;
    }

    pub(crate) fn set_registered(&mut self, is_registered: bool) {
        self.is_registered = is_registered;
    }

    pub(crate) fn is_parked(&self) -> bool {
        self.parked.is_some()
    }

    /// Whether the group must be neither served nor stored until its next model.
    pub(crate) fn has_ended(&self) -> bool {
        self.parked
            .is_some_and(|parked| parked.reason != ParkedBecause::Unused)
    }

    /// Whether the model is known not to have the group. The group's record then loses its secrets too.
    pub(crate) fn is_deleted(&self) -> bool {
        self.parked
            .is_some_and(|parked| parked.reason == ParkedBecause::Ended)
    }

    /// Whether a group without nodes is still worth keeping.
    pub(crate) fn stays_parked(&self, state: &GroupState) -> bool {
        let now = state.settings.clock.elapsed();
        let is_newly_parked = self
            .parked
            .is_some_and(|parked| now < parked.since + RETENTION);
        let is_needed = has_only_copy(state) || has_only_base(state);
        self.is_registered || (is_newly_parked && is_needed) || self.keeps_history(state)
    }
}

/// Whether the archive has the base of the next rollout in the place of a record.
pub(crate) fn has_only_base(state: &GroupState) -> bool {
    let base = state.decisions().base();
    let has_base = base.is_some_and(|base| base != ConfigId::UNKNOWN);
    has_base && state.has_own_decisions && state.archive.ledger.is_local()
}

/// Whether a rollback or a rollout needs a configuration that no store has.
pub(crate) fn has_only_copy(state: &GroupState) -> bool {
    let view = state.fleet.view();
    let is_in_running_cohort = state
        .rollout_target()
        .and_then(|to| view.state.cohort_of(to))
        .is_some_and(|cohort| cohort.verdict.is_none());
    let has_own_rollout = state.has_own_decisions && state.rollout_target().is_some();
    let is_held = state.decisions().rollback().is_some() || is_in_running_cohort || has_own_rollout;
    let lacks_record = state.archive.ledger.is_local();
    // A group that starts during a hold has no earlier configuration, so clients cannot fill the memory with parked groups.
    let has_earlier_config = state
        .served()
        .is_some_and(|served| served != ConfigId::UNKNOWN);
    is_held && lacks_record && has_earlier_config
}
