//! The state that all groups and replicas share, and the rules for its changes. As with the decisions of a group, a change must make
//! sense in a state that its replica has not seen.
//!
//! Say the cohort `c` has the target `t1`, and replica A proposes `Pass` for `t1`. The store first takes a `Join` of replica B, which
//! adds configurations to `c` and sets its target to `t2`. The `Pass` then finds no cohort with `t1`, and has no effect.
//!
//! Each change keeps these invariants:
//!
//! - **The first verdict in the store counts.** Only `Retry` changes it, from failed to released.
//! - **A configuration is in at most one running or failed cohort**, and that is the newest cohort with it. All replicas therefore
//!   find the same verdict for a group.
//! - **No configuration passes a step that began before it joined.** Joining changes the target that `Pass` and `Complete` name.
//! - **The ids of orders, `released` and `quarantine_releases` only increase**, so a late replica cannot repeat a command that has ended.
//! - **The state fits into one value of the store.** Only cohorts with a verdict are forgotten for that.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::cohort::{Cohort, Effect};
use super::ids::Ids;
use super::order::Order;
use crate::configuration::ConfigId;
use crate::status::event::{Event, EventKind, StoredEvent};

/// With these limits, the ids use at most 640 kB of the record's 1 MiB. Further configurations wait for the end of a rollout.
const MAX_CONFIGS: usize = 32_000;
const MAX_NODES: usize = 8_000;
/// The configurations of passed cohorts, except for the newest one.
const MAX_PASSED: usize = 8_000;
const MAX_RUNNING: usize = 64;
const MAX_ENDED: usize = 64;
const MAX_EVENTS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FleetState {
    /// Oldest first.
    pub(crate) cohorts: Vec<Cohort>,
    pub(crate) rollback: Option<Order>,
    /// The orders up to this id have ended.
    pub(crate) released: u64,
    /// The time of the last release. An earlier release of Portolan drops it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) released_at: Option<SystemTime>,
    /// Increases with each release of the quarantines that span groups.
    #[serde(rename = "pardons")]
    pub(crate) quarantine_releases: u64,
    /// Oldest first.
    pub(crate) events: Vec<StoredEvent>,
    /// The time of the last change. It increases, even if the clocks of the replicas differ.
    pub(crate) changed: Option<SystemTime>,
}

/// A new variant needs a decision in two lists of `sync.rs`. By default, a replica obeys a change before it is stored (`anticipates`), and
/// drops it from the backlog of a long outage (`is_proposed_only_once`).
#[derive(Clone, Debug)]
pub(crate) enum FleetChange {
    /// The configurations join the newest cohort that takes them, or else start the cohort `id`.
    ///
    /// The lists have the cohorts that the replica knew. A cohort in neither list is from another replica, most likely for the same
    /// model, so it takes the configurations while it runs. A failed one must be `open`, because this change can wait long for
    /// the store.
    Join {
        id: ConfigId,
        configs: Ids,
        open: Vec<ConfigId>,
        closed: Vec<ConfigId>,
    },
    /// Adds entries to the list of nodes of a cohort.
    ListNodes {
        cohort: ConfigId,
        nodes: Ids,
    },
    /// These three name the target of the cohort's rollout, so they have no effect after further configurations joined.
    Draft {
        target: ConfigId,
        /// The number of drafted nodes that the judge knew.
        place: usize,
        node: String,
    },
    Pass {
        target: ConfigId,
        step: usize,
    },
    Complete {
        target: ConfigId,
    },
    /// An operator completes a cohort.
    Skip(ConfigId),
    /// With the fields of [`Failed`](super::cohort::CohortVerdict::Failed).
    Fail {
        cohort: ConfigId,
        reason: String,
        tested: Vec<ConfigId>,
        nacked_in: Option<Vec<String>>,
    },
    /// Releases a failed cohort.
    Retry(ConfigId),
    /// No group waits for the cohort any longer.
    Drop(ConfigId),
    Rollback(Order),
    /// Takes the place of an order that has waited for the store while an operator released the fleet.
    DropOrder(u64),
    /// Ends the orders up to this id.
    Release(u64),
    /// With the next value of [`FleetState::quarantine_releases`].
    ReleaseQuarantines(u64),
}

/// A change in the ledger.
#[derive(Clone, Debug)]
pub(crate) struct Requested {
    pub(super) change: FleetChange,
    /// The operator, if it is a command.
    pub(super) requester: Option<Arc<str>>,
}

impl FleetState {
    /// The newest cohort with this configuration.
    pub(crate) fn cohort_of(&self, config: ConfigId) -> Option<&Cohort> {
        self.cohorts.iter().rfind(|cohort| cohort.has(config))
    }

    pub(crate) fn cohort(&self, id: ConfigId) -> Option<&Cohort> {
        self.cohorts.iter().find(|cohort| cohort.id == id)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Cohort> {
        self.cohorts.iter().filter(|cohort| cohort.is_running())
    }

    pub(crate) fn is_running(&self, id: ConfigId) -> bool {
        self.running().any(|cohort| cohort.id == id)
    }

    pub(crate) fn failed(&self) -> impl Iterator<Item = &Cohort> {
        self.cohorts.iter().filter(|cohort| cohort.has_failed())
    }

    pub(crate) fn last_order(&self) -> u64 {
        match &self.rollback {
            Some(order) => order.id,
            None => self.released,
        }
    }

    /// The number of nodes that the cohorts can still list.
    pub(crate) fn room_for_nodes(&self) -> usize {
        let listed = self.cohorts.iter().map(Cohort::listed_nodes).sum();
        MAX_NODES.saturating_sub(listed)
    }

    pub(crate) fn changes_by(&self, change: &FleetChange) -> bool {
        let mut next = self.clone();
        next.apply(change, None, UNIX_EPOCH);
        next != *self
    }

    /// Returns the event that the change caused.
    pub(crate) fn apply(
        &mut self,
        change: &FleetChange,
        requester: Option<&str>,
        mut at: SystemTime,
    ) -> Option<Event> {
        // The clock of this replica can be behind that of the last writer.
        if let Some(changed) = self.changed
            && let Some(earliest) = changed.checked_add(Duration::from_nanos(1))
        {
            at = at.max(earliest);
        }
        let before = self.clone();
        let effect = self.change(change, at);
        self.trim(0);
        let mut event = None;
        if let Some((kind, text)) = effect {
            let caused = Event { at, kind, text }.requested(requester);
            self.events.push(StoredEvent::of(&caused));
            event = Some(caused);
        }
        let surplus = self.events.len().saturating_sub(MAX_EVENTS);
        self.events.drain(..surplus);
        if *self != before {
            self.changed = Some(at);
        }
        event
    }

    /// A change has no effect if another replica was faster, and its cohort has ended or has another target.
    fn change(&mut self, change: &FleetChange, at: SystemTime) -> Effect {
        match change {
            FleetChange::Join {
                id,
                configs,
                open,
                closed,
            } => {
                let place = self.cohort_to_join(open, closed);
                self.join(*id, configs, place, at)
            }
            FleetChange::ListNodes { cohort, nodes } => {
                let room = self.room_for_nodes();
                self.running_with_id(*cohort)?.list_nodes(nodes, room);
                None
            }
            FleetChange::Draft {
                target,
                place,
                node,
            } => {
                let drafted = &mut self.running_with_target(*target)?.rollout.drafted;
                // Two replicas that draft for the same place add only one canary.
                if *place == drafted.len() {
                    drafted.push(node.clone());
                }
                None
            }
            FleetChange::Pass { target, step } => self.running_with_target(*target)?.pass(*step),
            FleetChange::Complete { target } => self.running_with_target(*target)?.complete(),
            FleetChange::Skip(id) => {
                let cohort = self.running_with_id(*id)?;
                cohort.is_skipped = true;
                cohort.complete()
            }
            FleetChange::Fail {
                cohort,
                reason,
                tested,
                nacked_in,
            } => self
                .running_with_id(*cohort)?
                .fail(reason, tested, nacked_in.as_deref()),
            FleetChange::Retry(id) => {
                let mut cohorts = self.cohorts.iter_mut();
                cohorts
                    .find(|cohort| cohort.id == *id && cohort.has_failed())?
                    .release()
            }
            FleetChange::Drop(id) => {
                let index = self
                    .cohorts
                    .iter()
                    .position(|cohort| cohort.is_running() && cohort.id == *id)?;
                self.cohorts.remove(index);
                None
            }
            FleetChange::Rollback(order) => self.roll_back(order),
            FleetChange::DropOrder(id) => self.drop_order(*id),
            FleetChange::Release(id) => self.release(*id, at),
            FleetChange::ReleaseQuarantines(number) => self.release_quarantines(*number),
        }
    }

    fn running_with_id(&mut self, id: ConfigId) -> Option<&mut Cohort> {
        self.cohorts
            .iter_mut()
            .find(|cohort| cohort.is_running() && cohort.id == id)
    }

    fn running_with_target(&mut self, target: ConfigId) -> Option<&mut Cohort> {
        self.cohorts
            .iter_mut()
            .find(|cohort| cohort.is_running() && cohort.rollout.to == target)
    }

    fn roll_back(&mut self, order: &Order) -> Effect {
        if order.id <= self.last_order() {
            // The state has had this order or a later one.
            return None;
        }
        self.rollback = Some(order.clone());
        let text = format!("all groups were rolled back to {}", order.revision());
        Some((EventKind::RolledBack, text))
    }

    fn drop_order(&mut self, id: u64) -> Effect {
        if id <= self.last_order() {
            return None;
        }
        self.released = id;
        let text = "the rollback of all groups was dropped: it waited for the store, and an operator has released the fleet since";
        Some((EventKind::Other, text.to_owned()))
    }

    fn release(&mut self, id: u64, at: SystemTime) -> Effect {
        self.released = self.released.max(id);
        // A later order stays, because the operator has not seen it.
        self.rollback.take_if(|order| order.id <= id)?;
        self.released_at = Some(at);
        let text = "the rollback of all groups ended".to_owned();
        Some((EventKind::RollbackEnded, text))
    }

    fn release_quarantines(&mut self, number: u64) -> Effect {
        if number <= self.quarantine_releases {
            return None;
        }
        self.quarantine_releases = number;
        let text = "released the quarantines that span groups".to_owned();
        Some((EventKind::QuarantineEnded, text))
    }

    fn has_room_for_cohort(&self) -> bool {
        self.running().count() < MAX_RUNNING
    }

    /// The index of the newest cohort that takes the configurations of a [`FleetChange::Join`].
    fn cohort_to_join(&self, open: &[ConfigId], closed: &[ConfigId]) -> Option<usize> {
        let can_start_cohort = self.has_room_for_cohort();
        for (index, cohort) in self.cohorts.iter().enumerate().rev() {
            let takes_them = if cohort.is_running() {
                !closed.contains(&cohort.id) || !can_start_cohort
            } else {
                open.contains(&cohort.id)
            };
            if takes_them && cohort.can_grow() {
                return Some(index);
            }
        }
        None
    }

    /// Adds configurations to the cohort at `place`, or else to a new one.
    fn join(
        &mut self,
        id: ConfigId,
        configs: &Ids,
        place: Option<usize>,
        at: SystemTime,
    ) -> Effect {
        if place.is_none() && !self.has_room_for_cohort() {
            return None;
        }
        let mut new = Vec::new();
        for config in configs.iter() {
            // A configuration that has passed needs a new verdict for the groups that get it later.
            if self
                .cohort_of(ConfigId(*config))
                .is_none_or(Cohort::has_passed)
            {
                new.push(*config);
            }
        }
        // `trim` can forget each cohort with a verdict, except for the one that grows.
        let mut kept: usize = self.running().map(Cohort::size).sum();
        if let Some(place) = place
            && !self.cohorts[place].is_running()
        {
            kept += self.cohorts[place].size();
        }
        new.truncate(MAX_CONFIGS.saturating_sub(kept));
        if new.is_empty() {
            return None;
        }
        // The cohort moves to the end, because it can be older than the one in which a configuration passed.
        let mut cohort = match place {
            Some(place) => self.cohorts.remove(place),
            None => Cohort::new(id, at),
        };
        cohort.grow(new, id);
        self.trim(cohort.size());
        self.cohorts.push(cohort);
        if place.is_some() {
            return None;
        }
        let text = format!("shared rollout {id} started");
        Some((EventKind::RolloutStarted, text))
    }

    /// Forgets old verdicts until `room` more configurations fit. The groups have their verdicts too.
    fn trim(&mut self, room: usize) {
        while self.is_too_large(room) {
            // Failures go last, because they still protect the groups that start later.
            let harmless = self
                .cohorts
                .iter()
                .position(|cohort| !cohort.is_running() && !cohort.has_failed());
            let failed = self.cohorts.iter().position(Cohort::has_failed);
            let Some(oldest) = harmless.or(failed) else {
                return;
            };
            self.cohorts.remove(oldest);
        }
    }

    fn is_too_large(&self, room: usize) -> bool {
        let configs: usize = self.cohorts.iter().map(Cohort::size).sum();
        let ended = self.cohorts.len() - self.running().count();
        // The groups of the newest cohort that passed may not have taken its verdict yet.
        let passed = self
            .cohorts
            .iter()
            .rev()
            .filter(|cohort| cohort.has_passed());
        let passed_earlier: usize = passed.skip(1).map(Cohort::size).sum();
        configs + room > MAX_CONFIGS || ended > MAX_ENDED || passed_earlier > MAX_PASSED
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn join(state: &mut FleetState, id: u64, configs: std::ops::Range<u64>) {
        let change = FleetChange::Join {
            id: ConfigId(id),
            configs: configs.collect(),
            open: Vec::new(),
            closed: state.cohorts.iter().map(|cohort| cohort.id).collect(),
        };
        state.apply(&change, None, UNIX_EPOCH);
    }

    #[test]
    fn the_record_fits_into_a_value_and_further_configurations_join_after_a_verdict() {
        let mut state = FleetState::default();
        join(&mut state, 1, 0..50_000);
        let nodes = FleetChange::ListNodes {
            cohort: ConfigId(1),
            nodes: (0..50_000).collect(),
        };
        state.apply(&nodes, None, UNIX_EPOCH);
        let bytes = serde_json::to_vec(&state).unwrap();
        assert!(bytes.len() < 700_000);
        assert_eq!(serde_json::from_slice::<FleetState>(&bytes).unwrap(), state);
        assert!(state.cohort_of(ConfigId(49_999)).is_none());

        state.apply(&FleetChange::Skip(ConfigId(1)), None, UNIX_EPOCH);
        join(&mut state, 2, 32_000..50_000);
        assert_eq!(state.cohort_of(ConfigId(49_999)).unwrap().id, ConfigId(2));
        assert!(serde_json::to_vec(&state).unwrap().len() < 700_000);
    }

    #[test]
    fn a_step_that_passed_before_further_configurations_joined_does_not_count() {
        let mut state = FleetState::default();
        for id in [1, 2] {
            let change = FleetChange::Join {
                id: ConfigId(id),
                configs: (id..=id).collect(),
                open: Vec::new(),
                closed: Vec::new(),
            };
            state.apply(&change, None, UNIX_EPOCH);
        }
        for (to, step) in [(1, 0), (2, 1)] {
            let pass = FleetChange::Pass {
                target: ConfigId(to),
                step: 0,
            };
            state.apply(&pass, None, UNIX_EPOCH);
            assert_eq!(
                (state.cohorts.len(), state.cohorts[0].rollout.step),
                (1, step)
            );
        }
    }

    #[test]
    fn two_drafts_for_the_same_place_add_one_canary() {
        let mut state = FleetState::default();
        join(&mut state, 1, 0..1);
        for node in ["a", "b"] {
            let draft = FleetChange::Draft {
                target: ConfigId(1),
                place: 0,
                node: node.to_owned(),
            };
            state.apply(&draft, None, UNIX_EPOCH);
        }
        assert_eq!(state.cohorts[0].rollout.drafted, ["a"]);
    }

    #[test]
    fn a_failed_cohort_outlasts_newer_ones_that_passed() {
        let mut state = FleetState::default();
        join(&mut state, 0, 0..1);
        let fail = FleetChange::Fail {
            cohort: ConfigId(0),
            reason: "slow".to_owned(),
            tested: Vec::new(),
            nacked_in: None,
        };
        state.apply(&fail, None, UNIX_EPOCH);
        for id in 1..100 {
            join(&mut state, id, id..id + 1);
            state.apply(&FleetChange::Skip(ConfigId(id)), None, UNIX_EPOCH);
        }
        assert_eq!(state.cohorts.len(), MAX_ENDED);
        assert!(state.cohort(ConfigId(0)).unwrap().has_failed());
    }
}
