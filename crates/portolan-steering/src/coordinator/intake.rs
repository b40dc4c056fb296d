//! Decides when new configurations join a cohort, and which cohorts still take them.
//!
//! A model reaches its groups one after the other, and it has no id that all replicas know. Configurations therefore count as one
//! change while they keep arriving. The canaries can NACK before the last group has the model, so a cohort that failed in its first
//! step takes configurations too. In a cohort of their own, the late groups would have no canary, and would try the same change on
//! other nodes.
//!
//! Say a model reaches 100 groups at 0 s, and 100 more at 3 s. The first ones join after 0.2 s without a further arrival, and start a
//! cohort. Its canaries NACK at 1 s. The late groups arrive within 5 s of its last growth, so they join it, and take its failure.
//! If a group of the cohort had got a newer model meanwhile, they might have a correction, and would start a cohort of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use portolan_core::internal::lock;

use crate::configuration::ConfigId;
use crate::fleet::{Cohort, Fleet, FleetChange, FleetState};
use crate::group::GroupSummary;

/// New configurations join when no further one has arrived for this time.
const QUIET: Duration = Duration::from_millis(200);
/// They join after this time, even if further ones keep arriving.
const MAX_GATHERING: Duration = Duration::from_secs(2);
/// The longest pause between the configurations of one change.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// A cohort is open for at most this time and its [`spread`], so that a busy mesh gets verdicts.
const MAX_OPEN: Duration = Duration::from_secs(30);
const PER_CONFIG: Duration = Duration::from_millis(20);

/// When new configurations join a cohort.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Joining {
    /// When they have stopped arriving, so that one model costs few writes.
    Gathered,
    /// For the command of an operator.
    AtOnce,
}

/// The cohorts in their first step, and the configurations without a cohort. All times are on the clock of this replica.
#[derive(Debug, Default)]
pub(super) struct Intake {
    cohorts: BTreeMap<ConfigId, Seen>,
    /// Whether an earlier pass had the content of the store.
    has_read: bool,
    gathering: Option<Gathering>,
}

#[derive(Debug)]
struct Seen {
    first: Duration,
    /// The target of the cohort's rollout, which changes when configurations join.
    target: ConfigId,
    last_growth: Duration,
    /// Whether the next configurations may be a correction, which must not inherit a failure.
    is_outdated: bool,
}

/// The wait for further groups without a cohort.
#[derive(Debug)]
struct Gathering {
    groups: usize,
    began: Duration,
    /// The last change of their number.
    changed: Duration,
}

impl Intake {
    pub(super) fn is_gathering(&self) -> bool {
        self.gathering.is_some()
    }

    /// `is_read` is set if the state includes the content of the store.
    pub(super) fn follow(&mut self, state: &FleetState, is_read: bool, now: Duration) {
        let mut before = std::mem::take(&mut self.cohorts);
        for cohort in &state.cohorts {
            if !cohort.can_grow() {
                continue;
            }
            let mut seen = before.remove(&cohort.id).unwrap_or_else(|| Seen {
                first: now,
                target: cohort.rollout.to,
                last_growth: now,
                // A failure from before the start of this process can have any age.
                is_outdated: !self.has_read && cohort.has_failed(),
            });
            if seen.target != cohort.rollout.to {
                seen.target = cohort.rollout.to;
                seen.last_growth = now;
            }
            self.cohorts.insert(cohort.id, seen);
        }
        self.has_read = is_read;
    }

    /// Whether the cohort takes a configuration that arrived this long ago. The time of the arrival counts, so that a slow disk or
    /// a late pass does not split a change.
    pub(super) fn is_open(&self, cohort: &Cohort, age: Duration, now: Duration) -> bool {
        let Some(seen) = self.cohorts.get(&cohort.id) else {
            return false;
        };
        if seen.is_outdated && cohort.has_failed() {
            return false;
        }
        let arrived = now.saturating_sub(age.min(MAX_OPEN));
        let is_same_change = arrived < seen.last_growth + MAX_PAUSE;
        is_same_change && arrived < seen.first + MAX_OPEN + spread(cohort)
    }

    /// Proposes that the configurations of these groups join a cohort, unless more of them may follow.
    pub(super) fn gather(
        &mut self,
        fleet: &Fleet,
        state: &FleetState,
        groups: &[&GroupSummary],
        joining: Joining,
        now: Duration,
    ) {
        let Some(age) = oldest_age(groups) else {
            self.gathering = None;
            return;
        };
        let gathering = self
            .gathering
            .get_or_insert_with(|| Gathering::new(groups.len(), now));
        if gathering.groups != groups.len() {
            gathering.groups = groups.len();
            gathering.changed = now;
        }
        let is_due = now >= gathering.changed + QUIET || now >= gathering.began + MAX_GATHERING;
        // The last proposal may still wait for the store. Its groups then look as if they had no cohort.
        let is_current = lock(&fleet.exchange).ledger.is_current();
        if joining == Joining::Gathered && !(is_due && is_current) {
            return;
        }
        *gathering = Gathering::new(groups.len(), now);
        let change = self.join(state, groups, age, now);
        // A full state takes no configurations, and the proposal would only cause a read of the store.
        if state.changes_by(&change) {
            fleet.decide(change, None);
        }
    }

    fn join(
        &mut self,
        state: &FleetState,
        groups: &[&GroupSummary],
        age: Duration,
        now: Duration,
    ) -> FleetChange {
        let mut configs = Vec::new();
        let mut overtaken = BTreeSet::new();
        for group in groups {
            if let Some(config) = group.config {
                configs.push(config.0);
            }
            overtaken.extend(group.left);
        }
        // These cohorts have a group with a newer model. If one of them fails, the late groups of that model must not join it either.
        for cohort in &overtaken {
            if let Some(seen) = self.cohorts.get_mut(cohort) {
                seen.is_outdated = true;
            }
        }
        let mut open = Vec::new();
        let mut closed = Vec::new();
        for cohort in &state.cohorts {
            // The verdict of a cohort would also apply to the overtaken configurations in it, which no canary has any longer.
            if !overtaken.contains(&cohort.id) && self.is_open(cohort, age, now) {
                open.push(cohort.id);
            } else {
                closed.push(cohort.id);
            }
        }
        FleetChange::Join {
            id: ConfigId(RandomState::new().hash_one(())),
            configs: configs.into_iter().collect(),
            open,
            closed,
        }
    }
}

impl Gathering {
    fn new(groups: usize, now: Duration) -> Self {
        Self {
            groups,
            began: now,
            changed: now,
        }
    }
}

/// The time that a model may need from the first group of a cohort to the last.
pub(super) fn spread(cohort: &Cohort) -> Duration {
    PER_CONFIG * cohort.size() as u32
}

/// The age of the oldest configuration of these groups.
pub(super) fn oldest_age(groups: &[&GroupSummary]) -> Option<Duration> {
    groups.iter().map(|group| group.age).max()
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    const NOW: Duration = Duration::from_secs(1);
    const COHORT: ConfigId = ConfigId(1);

    fn with_failed_cohort() -> FleetState {
        let mut state = FleetState::default();
        let join = FleetChange::Join {
            id: COHORT,
            configs: [10].into_iter().collect(),
            open: Vec::new(),
            closed: Vec::new(),
        };
        let fail = FleetChange::Fail {
            cohort: COHORT,
            reason: "slow".to_owned(),
            tested: Vec::new(),
            nacked_in: None,
        };
        state.apply(&join, None, UNIX_EPOCH);
        state.apply(&fail, None, UNIX_EPOCH);
        state
    }

    #[test]
    fn a_cohort_that_failed_before_the_first_read_takes_no_configurations() {
        let state = with_failed_cohort();
        let mut intake = Intake::default();
        intake.follow(&state, true, NOW);
        assert!(!intake.is_open(&state.cohorts[0], Duration::ZERO, NOW));
    }

    #[test]
    fn a_failed_cohort_closes_for_all_groups_when_one_of_its_groups_has_a_newer_model() {
        let state = with_failed_cohort();
        let mut intake = Intake::default();
        intake.follow(&FleetState::default(), true, NOW);
        intake.follow(&state, true, NOW);
        assert!(intake.is_open(&state.cohorts[0], Duration::ZERO, NOW));

        let corrected = GroupSummary {
            config: Some(ConfigId(11)),
            left: Some(COHORT),
            ..GroupSummary::default()
        };
        intake.join(&state, &[&corrected], Duration::ZERO, NOW);
        assert!(!intake.is_open(&state.cohorts[0], Duration::ZERO, NOW));
    }
}
