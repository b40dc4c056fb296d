//! The state that all groups and replicas share, and the rules for its changes. As with the decisions of a group, a change must make
//! sense in a state that its replica has not seen.
//!
//! A cohort starts without a verdict. It then passes, or it fails and can be released. Its configurations join a new cohort after that.
//!
//! Each change keeps these invariants:
//!
//! - **The first verdict in the store holds.** Only `Retry` changes it, from failed to released.
//! - **A configuration is in at most one running or failed cohort**, and that is the newest cohort with it. All replicas therefore
//!   find the same verdict for a group.
//! - **No configuration passes a step that began before it joined.** Joining changes the target that `Pass` and `Complete` name.
//! - **The ids of orders, `released` and `quarantine_releases` only increase**, so a late replica cannot repeat a command that has ended.
//! - **The state fits into one value of the store.** Only cohorts with a verdict are forgotten for that.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::ids::Ids;
use super::order::Order;
use crate::configuration::{ConfigId, digest};
use crate::rollout::Rollout;
use crate::status::event::{Event, EventKind, StoredEvent};

/// With these limits, the ids use at most 640 kB of the record's 1 MiB. Further configurations wait for the end of a rollout.
const MAX_CONFIGS: usize = 32_000;
const MAX_NODES: usize = 8_000;
/// The configurations of passed cohorts, except for the newest one.
const MAX_PASSED: usize = 8_000;
const MAX_RUNNING: usize = 64;
const MAX_ENDED: usize = 64;
const MAX_EVENTS: usize = 16;
/// The bits of an entry of [`Cohort::nodes`] that identify the voter.
const VOTER: u64 = (1 << 24) - 1;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FleetState {
    /// Oldest first.
    pub(crate) cohorts: Vec<Cohort>,
    pub(crate) rollback: Option<Order>,
    /// The orders up to this id have ended.
    pub(crate) released: u64,
    /// Increases with each release of the quarantines that span groups.
    #[serde(rename = "pardons")]
    pub(crate) quarantine_releases: u64,
    /// Oldest first.
    pub(crate) events: Vec<StoredEvent>,
    /// The time of the last change. It increases, even if the clocks of the replicas differ.
    pub(crate) changed: Option<SystemTime>,
}

/// The configurations that share a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cohort {
    pub(crate) id: ConfigId,
    pub(crate) since: SystemTime,
    configs: Ids,
    /// The groups and voters of the first step. Replicas find groups here that only have a quorum on all of them together.
    nodes: Ids,
    /// Its target is no configuration, but changes whenever configurations join. The step then starts again.
    pub(crate) rollout: Rollout,
    pub(crate) verdict: Option<CohortVerdict>,
    /// Whether an operator completed the rollout.
    #[serde(default)]
    pub(crate) is_skipped: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum CohortVerdict {
    Passed,
    Failed {
        reason: String,
        /// Some configurations of the canaries. A change of one of them may be the correction.
        tested: Vec<ConfigId>,
        /// If NACKs are the cause, some of their groups. An earlier release drops them, and all groups then take the verdict.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        nacked_in: Option<Vec<String>>,
    },
    Released,
    /// A verdict of a newer release. It counts as a failure, and is written back unchanged.
    #[serde(untagged)]
    Unknown(serde_json::Value),
}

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
    Count(ConfigId, Ids),
    /// These three name the target of the cohort's rollout, so they have no effect after further configurations joined.
    Draft(ConfigId, usize, String),
    Pass(ConfigId, usize),
    Complete(ConfigId),
    /// An operator completes a cohort.
    Skip(ConfigId),
    /// With the fields of [`CohortVerdict::Failed`].
    Fail(ConfigId, String, Vec<ConfigId>, Option<Vec<String>>),
    Retry(ConfigId),
    /// No group waits for the cohort any longer.
    Drop(ConfigId),
    Rollback(Order),
    Release(u64),
    ReleaseQuarantines(u64),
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
        self.cohorts
            .iter()
            .filter(|cohort| cohort.verdict.is_none())
    }

    pub(crate) fn failed(&self) -> impl Iterator<Item = &Cohort> {
        self.cohorts
            .iter()
            .filter(|cohort| cohort.failure().is_some())
    }

    pub(crate) fn last_order(&self) -> u64 {
        self.rollback
            .as_ref()
            .map_or(self.released, |order| order.id)
    }

    /// The number of nodes that the cohorts can still list.
    pub(crate) fn room_for_nodes(&self) -> usize {
        MAX_NODES.saturating_sub(self.cohorts.iter().map(|cohort| cohort.nodes.len()).sum())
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
        at: SystemTime,
    ) -> Option<Event> {
        let earliest = self
            .changed
            .and_then(|at| at.checked_add(Duration::from_nanos(1)));
        let at = earliest.map_or(at, |earliest| earliest.max(at));
        let before = self.clone();
        let event = match change {
            FleetChange::Join {
                id,
                configs,
                open,
                closed,
            } => self.join(*id, configs, [open, closed], at),
            FleetChange::Rollback(order) if order.id > self.last_order() => {
                self.rollback = Some(order.clone());
                let text = format!("all groups were rolled back to {}", order.revision());
                Some((EventKind::RolledBack, text))
            }
            FleetChange::Release(id) => {
                self.released = self.released.max(*id);
                let ended = self.rollback.take_if(|order| order.id <= *id);
                let text = "the rollback of all groups ended".to_owned();
                ended.map(|_| (EventKind::RollbackEnded, text))
            }
            FleetChange::ReleaseQuarantines(number) if *number > self.quarantine_releases => {
                self.quarantine_releases = *number;
                let text = "released the quarantines that span groups".to_owned();
                Some((EventKind::QuarantineEnded, text))
            }
            // The state has this command or a later one already.
            FleetChange::Rollback(_) | FleetChange::ReleaseQuarantines(_) => None,
            _ => self.change_cohort(change),
        };
        self.trim(0);
        let event = event.map(|(kind, text)| Event { at, kind, text }.requested(requester));
        self.events.extend(event.iter().map(StoredEvent::of));
        self.events
            .drain(..self.events.len().saturating_sub(MAX_EVENTS));
        if *self != before {
            self.changed = Some(at);
        }
        event
    }

    fn join(
        &mut self,
        id: ConfigId,
        configs: &Ids,
        [open, closed]: [&[ConfigId]; 2],
        at: SystemTime,
    ) -> Option<(EventKind, String)> {
        let is_new = |config: &u64| {
            let cohort = self.cohort_of(ConfigId(*config));
            cohort.is_none_or(|cohort| cohort.verdict == Some(CohortVerdict::Passed))
        };
        let mut new: Vec<_> = configs.iter().copied().filter(is_new).collect();
        let is_full = self.running().count() >= MAX_RUNNING;
        let open = self.cohorts.iter().rposition(|cohort| {
            cohort.can_grow()
                && match cohort.verdict {
                    None => is_full || !closed.contains(&cohort.id),
                    Some(_) => open.contains(&cohort.id),
                }
        });
        // `trim` can forget all other cohorts with a verdict.
        let failed = open.map(|at| &self.cohorts[at]);
        let kept = self
            .running()
            .chain(failed.filter(|cohort| cohort.verdict.is_some()));
        new.truncate(MAX_CONFIGS.saturating_sub(kept.map(Cohort::size).sum()));
        if new.is_empty() || (is_full && open.is_none()) {
            return None;
        }
        // An open cohort can be older than the one in which a configuration passed.
        let mut cohort = match open {
            Some(open) => self.cohorts.remove(open),
            None => Cohort::new(id, at),
        };
        cohort.configs.extend(new);
        cohort.rollout.to = id;
        self.trim(cohort.configs.len());
        self.cohorts.push(cohort);
        if open.is_some() {
            return None;
        }
        let text = format!("shared rollout {id} started");
        Some((EventKind::RolloutStarted, text))
    }

    fn change_cohort(&mut self, change: &FleetChange) -> Option<(EventKind, String)> {
        use FleetChange::{Complete, Count, Draft, Drop, Fail, Pass, Retry, Skip};
        let room = self.room_for_nodes();
        let at = self.cohorts.iter().position(|cohort| match change {
            Draft(to, ..) | Pass(to, _) | Complete(to) => {
                cohort.rollout.to == *to && cohort.verdict.is_none()
            }
            Count(id, _) | Skip(id) | Fail(id, ..) | Drop(id) => {
                cohort.id == *id && cohort.verdict.is_none()
            }
            Retry(id) => cohort.id == *id && cohort.failure().is_some(),
            _ => false,
        })?;
        let cohort = &mut self.cohorts[at];
        let id = cohort.id;
        let step = cohort.rollout.step + 1;
        match change {
            Count(_, nodes) if step == 1 => {
                let new: Vec<_> = nodes
                    .difference(&cohort.nodes)
                    .take(room)
                    .copied()
                    .collect();
                cohort.nodes.extend(new);
            }
            Draft(_, place, node) if *place == cohort.rollout.drafted.len() => {
                cohort.rollout.drafted.push(node.clone());
            }
            Pass(_, passed) if passed + 1 == step => {
                cohort.rollout.pass();
                cohort.nodes = Ids::default();
                let text = format!("shared rollout {id} passed step {step}");
                return Some((EventKind::StepPassed, text));
            }
            Complete(_) | Skip(_) => {
                cohort.end(CohortVerdict::Passed);
                cohort.is_skipped = matches!(change, Skip(_));
                let text = format!("shared rollout {id} completed");
                return Some((EventKind::RolloutCompleted, text));
            }
            Fail(_, reason, tested, nacked_in) => {
                let text = format!("shared rollout {id} failed in step {step}: {reason}");
                cohort.end(CohortVerdict::Failed {
                    reason: reason.clone(),
                    tested: tested.clone(),
                    nacked_in: nacked_in.clone(),
                });
                return Some((EventKind::RolloutFailed, text));
            }
            Retry(_) => {
                cohort.end(CohortVerdict::Released);
                cohort.configs = Ids::default();
                let text = format!("the groups of shared rollout {id} were released");
                return Some((EventKind::RollbackEnded, text));
            }
            Drop(_) => drop(self.cohorts.remove(at)),
            // Another replica was faster.
            _ => {}
        }
        None
    }

    /// Forgets old verdicts, failures last, until `room` more configurations fit. The groups have their verdicts too.
    fn trim(&mut self, room: usize) {
        loop {
            let is_passed = |cohort: &&Cohort| cohort.verdict == Some(CohortVerdict::Passed);
            let passed = self.cohorts.iter().rev().filter(is_passed).skip(1);
            let is_too_large = passed.map(Cohort::size).sum::<usize>() > MAX_PASSED
                || self.cohorts.iter().map(Cohort::size).sum::<usize>() + room > MAX_CONFIGS
                || self.cohorts.len() - self.running().count() > MAX_ENDED;
            let ended = self.cohorts.iter().enumerate();
            let ended = ended.filter(|(_, cohort)| cohort.verdict.is_some());
            match ended.min_by_key(|(_, cohort)| cohort.failure().is_some()) {
                Some((at, _)) if is_too_large => drop(self.cohorts.remove(at)),
                _ => return,
            }
        }
    }
}

impl Cohort {
    fn new(id: ConfigId, since: SystemTime) -> Self {
        Self {
            id,
            since,
            configs: Ids::default(),
            nodes: Ids::default(),
            rollout: Rollout::new(id),
            verdict: None,
            is_skipped: false,
        }
    }

    pub(crate) fn has(&self, config: ConfigId) -> bool {
        self.configs.contains(&config.0)
    }

    /// The number of configurations.
    pub(crate) fn size(&self) -> usize {
        self.configs.len()
    }

    /// Whether the cohort is in its first step, or failed in it. A configuration that joined later would skip the canaries.
    pub(crate) fn can_grow(&self) -> bool {
        self.rollout.step == 0 && matches!(self.verdict, None | Some(CohortVerdict::Failed { .. }))
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        match self.verdict.as_ref()? {
            CohortVerdict::Failed { reason, .. } => Some(reason),
            CohortVerdict::Unknown(_) => Some("decided by a newer release"),
            CohortVerdict::Passed | CohortVerdict::Released => None,
        }
    }

    /// Some groups whose NACKs failed the cohort; `None` if it has not failed because of NACKs.
    pub(crate) fn nacked_in(&self) -> Option<&[String]> {
        match self.verdict.as_ref()? {
            CohortVerdict::Failed { nacked_in, .. } => nacked_in.as_deref(),
            _ => None,
        }
    }

    /// The event that groups without a canary wait for, after the NACKs of others.
    pub(crate) fn waits_for(&self) -> Option<String> {
        let names = self.nacked_in().filter(|names| !names.is_empty())?.iter();
        let names = Vec::from_iter(names.map(|name| format!("{name:?}"))).join(", ");
        Some(format!("a correction in the groups {names}"))
    }

    /// An entry for [`FleetChange::Count`]. `group` is the fingerprint of the group's key.
    pub(crate) fn node(group: u64, voter: &str) -> u64 {
        group & !VOTER | digest([voter]) & VOTER
    }

    pub(crate) fn lists(&self, node: u64) -> bool {
        self.nodes.contains(&node)
    }

    /// The number of voters that all replicas have listed for a group.
    pub(crate) fn voters(&self, group: u64) -> usize {
        self.nodes.range(group & !VOTER..=group | VOTER).count()
    }

    fn end(&mut self, verdict: CohortVerdict) {
        self.verdict = Some(verdict);
        self.nodes = Ids::default();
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
        let nodes = FleetChange::Count(ConfigId(1), (0..50_000).collect());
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
            state.apply(&FleetChange::Pass(ConfigId(to), 0), None, UNIX_EPOCH);
            assert_eq!(
                (state.cohorts.len(), state.cohorts[0].rollout.step),
                (1, step)
            );
        }
    }
}
