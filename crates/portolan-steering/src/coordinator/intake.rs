//! Decides which cohorts still take configurations.
//!
//! A model reaches its groups one after the other, and it has no id that all replicas know. Configurations therefore count as one
//! change while they keep arriving. The canaries can NACK before the last group has the model, so a cohort that failed in its first
//! step takes configurations too. In a cohort of their own, the late groups would have no canary, and would try the same change on
//! other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::configuration::ConfigId;
use crate::fleet::{Cohort, FleetState};

/// The longest pause between the configurations of one change.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// A cohort is open for at most this time and its [`spread`], so that a busy mesh gets verdicts.
const MAX_OPEN: Duration = Duration::from_secs(30);
const PER_CONFIG: Duration = Duration::from_millis(20);

/// The time that a model may need from the first group of a cohort to the last.
pub(super) fn spread(cohort: &Cohort) -> Duration {
    PER_CONFIG * cohort.size() as u32
}

/// The cohorts in their first step, as this replica has seen them. All times are on its own clock.
#[derive(Debug, Default)]
pub(super) struct Intake {
    cohorts: BTreeMap<ConfigId, Seen>,
    has_read: bool,
}

#[derive(Debug)]
struct Seen {
    first: Duration,
    /// The target of the cohort's rollout, which changes when configurations join, and the time of that change.
    grew: (ConfigId, Duration),
    /// Whether the next configurations may be a correction, which must not inherit a failure.
    is_outdated: bool,
}

impl Intake {
    /// `is_read` is set if the state includes the content of the store.
    pub(super) fn follow(&mut self, state: &FleetState, is_read: bool, now: Duration) {
        let mut before = std::mem::take(&mut self.cohorts);
        for cohort in state.cohorts.iter().filter(|cohort| cohort.can_grow()) {
            let mut seen = before.remove(&cohort.id).unwrap_or_else(|| Seen {
                first: now,
                grew: (cohort.rollout.to, now),
                // A failure from before the start of this process can have any age.
                is_outdated: !self.has_read && cohort.failure().is_some(),
            });
            if seen.grew.0 != cohort.rollout.to {
                seen.grew = (cohort.rollout.to, now);
            }
            self.cohorts.insert(cohort.id, seen);
        }
        self.has_read = is_read;
    }

    /// A group of the cohort has a newer model.
    pub(super) fn outdate(&mut self, cohort: ConfigId) {
        if let Some(seen) = self.cohorts.get_mut(&cohort) {
            seen.is_outdated = true;
        }
    }

    /// Whether the cohort takes a configuration that arrived this long ago. The time of the arrival counts, so that a slow disk or
    /// a late pass does not split a change.
    pub(super) fn is_open(&self, cohort: &Cohort, age: Duration, now: Duration) -> bool {
        let arrived = now.saturating_sub(age.min(MAX_OPEN));
        self.cohorts.get(&cohort.id).is_some_and(|seen| {
            arrived < seen.first + MAX_OPEN + spread(cohort)
                && arrived < seen.grew.1 + MAX_PAUSE
                && !(seen.is_outdated && cohort.failure().is_some())
        })
    }
}
