//! Sorts the groups of a replica by their cohort, and continues or drops each running cohort.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::internal::lock;

use super::intake::{Intake, Joining, oldest_age};
use super::running::{Running, Waiting};
use super::visit::{Visited, first_labelled_step};
use crate::configuration::ConfigId;
use crate::driver::TICK;
use crate::fleet::{CohortReport, Fleet, FleetState};
use crate::group::GroupSummary;
use crate::rollout::Judge;

#[derive(Debug, Default)]
pub(super) struct Cohorts {
    running: BTreeMap<ConfigId, Running>,
    intake: Intake,
}

/// The result of a pass over the running cohorts.
#[derive(Default)]
pub(super) struct Judged {
    /// One for each cohort that groups of this replica wait for.
    pub(super) reports: Vec<CohortReport>,
    /// The cohorts that this or another replica judges. They become `View::judged`.
    pub(super) cohorts: BTreeSet<ConfigId>,
}

/// The groups whose configuration needs a verdict.
#[derive(Default)]
struct Sorted<'a> {
    by_cohort: BTreeMap<ConfigId, Vec<&'a Visited>>,
    without_cohort: Vec<&'a GroupSummary>,
}

impl Cohorts {
    /// The time until the next pass. `None` if no group of this replica waits for a verdict.
    pub(super) fn tick(&self, now: Duration) -> Option<Duration> {
        let of_judges = self
            .running
            .values()
            .filter_map(|running| running.tick(now));
        let of_intake = self.intake.is_gathering().then_some(TICK);
        of_judges.chain(of_intake).min()
    }

    pub(super) fn judge_of(&self, cohort: ConfigId) -> Option<&Judge> {
        self.running.get(&cohort)?.judge()
    }

    /// Continues the shared rollouts.
    pub(super) async fn advance(
        &mut self,
        fleet: &Fleet,
        groups: &[Visited],
        joining: Joining,
    ) -> Judged {
        let mut judged = Judged::default();
        let Some(plan) = &fleet.settings.plan else {
            return judged;
        };
        let is_read = lock(&fleet.exchange).is_read;
        let state = fleet.state();
        let now = fleet.settings.clock.elapsed();
        self.intake.follow(&state, is_read, now);
        self.running.retain(|id, _| state.is_running(*id));

        let sorted = sort(groups, &state);
        self.intake
            .gather(fleet, &state, &sorted.without_cohort, joining, now);

        let first_labelled_step = first_labelled_step(groups);
        for cohort in state.running() {
            let running = self
                .running
                .entry(cohort.id)
                .or_insert_with(|| Running::new(now));
            let Some(own_groups) = sorted.by_cohort.get(&cohort.id) else {
                if running.watch(fleet, cohort.id, now) {
                    judged.cohorts.insert(cohort.id);
                }
                continue;
            };
            let is_about_to_grow = match oldest_age(&sorted.without_cohort) {
                Some(age) => self.intake.is_open(cohort, age, now),
                None => false,
            };
            let waiting = Waiting {
                cohort,
                groups: own_groups,
                is_open: self.intake.is_open(cohort, Duration::ZERO, now),
                is_about_to_grow,
                first_labelled_step,
            };
            let report = running.advance(fleet, plan, &waiting, groups).await;
            running.judged_here(now);
            judged.reports.push(report);
            judged.cohorts.insert(cohort.id);
        }
        judged
    }
}

fn sort<'a>(groups: &'a [Visited], state: &FleetState) -> Sorted<'a> {
    let mut sorted = Sorted::default();
    for group in groups {
        let Some(config) = group.summary.config else {
            continue;
        };
        let Some(cohort) = state.cohort_of(config) else {
            sorted.without_cohort.push(&group.summary);
            continue;
        };
        if cohort.is_running() {
            sorted.by_cohort.entry(cohort.id).or_default().push(group);
            continue;
        }
        // A failure holds each group with this configuration. A pass only counts for the groups that waited for it: a group that
        // gets the configuration later may come from another one, so its change is untested.
        let takes_verdict = cohort.has_failed() || group.summary.joined == Some(cohort.id);
        if !takes_verdict {
            sorted.without_cohort.push(&group.summary);
        }
    }
    sorted
}
