//! Connects the groups that wait for one cohort with its judge, and turns the judge's result into a change of the fleet.
//!
//! Say `g0` and `g2` wait for a cohort on this replica, and `g1` on another one. The tally has the streams of `g0` and `g2`. The
//! judge gets it together with the stored report of the other replica, and returns `Pass`. That becomes a proposal only if this
//! replica has the newest state, and no further group is about to join. A failure needs neither.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::internal::text::cut;
use tokio::task::{JoinSet, yield_now};

use super::visit::{BATCH, Visited};
use crate::configuration::ConfigId;
use crate::driver::{IDLE_TICK, TICK};
use crate::fleet::{Cohort, CohortReport, Fleet, FleetChange};
use crate::rollout::plan::RolloutPlan;
use crate::rollout::{Common, Judge, Report, RolloutChange, Tally};
use crate::settings::Sharing;

/// A cohort that no replica judges stays for this time, because its nodes may be about to reconnect.
const ABANDONED: Duration = Duration::from_mins(10);
/// The configurations and the groups that a report names, and the bytes of a name.
const MAX_TESTED: usize = 4;
const MAX_NAME: usize = 160;

/// A running cohort as this replica has seen it. All times are on its own clock.
#[derive(Debug, Default)]
pub(super) struct Running {
    last_judged: Duration,
    /// Whether this replica was the last one to judge the cohort.
    was_judged_here: bool,
    judge: Option<Judge>,
    /// The call of the health check, if one runs. Dropping the set cancels it.
    check: JoinSet<Result<(), String>>,
    common: Common,
    /// The time until which the judge can sleep. `None` if it [needs ticks](Judge::needs_ticks).
    sleeps_until: Option<Duration>,
}

/// A cohort with the groups of this replica that wait for it, in one pass.
pub(super) struct Waiting<'a> {
    pub(super) cohort: &'a Cohort,
    pub(super) groups: &'a [&'a Visited],
    /// Whether a configuration that arrived now would join. The judge then expects further canaries before it fails a labelled step.
    pub(super) is_open: bool,
    /// Whether configurations have arrived that will join. Until they have, the cohort can fail, but not advance.
    pub(super) is_about_to_grow: bool,
    /// The first step that selects a node by its attributes, in any group of this replica.
    pub(super) first_labelled_step: Option<usize>,
}

impl Running {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            last_judged: now,
            ..Self::default()
        }
    }

    pub(super) fn judge(&self) -> Option<&Judge> {
        self.judge.as_ref()
    }

    /// The time until this replica must judge the cohort again. `None` if it has no groups in the cohort.
    pub(super) fn tick(&self, now: Duration) -> Option<Duration> {
        self.judge.as_ref()?;
        Some(match self.sleeps_until {
            Some(deadline) => deadline.saturating_sub(now).min(IDLE_TICK),
            None => TICK,
        })
    }

    pub(super) fn judged_here(&mut self, now: Duration) {
        self.was_judged_here = true;
        self.last_judged = now;
    }

    /// For a cohort without groups on this replica. Returns whether another replica judges it, and drops it if none will.
    pub(super) fn watch(&mut self, fleet: &Fleet, cohort: ConfigId, now: Duration) -> bool {
        self.judge = None;
        self.check = JoinSet::new();
        let exchange = lock(&fleet.exchange);
        let is_judged_elsewhere = !exchange.live_reports(cohort, now).is_empty();
        let is_current = exchange.ledger.is_current();
        drop(exchange);
        if is_judged_elsewhere {
            self.was_judged_here = false;
            self.last_judged = now;
            return true;
        }
        // The replica that had the last groups has seen them leave. Any other one cannot tell that from a restart.
        let is_abandoned = self.was_judged_here || now >= self.last_judged + ABANDONED;
        if is_abandoned && is_current {
            fleet.decide(FleetChange::Drop(cohort), None);
        }
        false
    }

    /// Judges the current step, and proposes the next change. Returns the report of this replica.
    pub(super) async fn advance(
        &mut self,
        fleet: &Fleet,
        plan: &RolloutPlan,
        waiting: &Waiting<'_>,
        all_groups: &[Visited],
    ) -> CohortReport {
        let settings = &fleet.settings;
        let cohort = waiting.cohort;
        let mut tally = Tally::default();
        add_successors(fleet, cohort, all_groups, &mut tally).await;
        self.update_common(waiting.groups).await;
        let unlisted_nodes = self.add_groups(fleet, waiting, &mut tally).await;

        let now = settings.clock.elapsed();
        let exchange = lock(&fleet.exchange);
        let mut reports = Vec::from_iter(exchange.live_reports(cohort.id, now).into_values());
        let rollout = exchange.rollout_with_reports(cohort, now);
        let has_labelled_nodes = exchange.has_labelled_nodes_in(rollout.step)
            || waiting
                .first_labelled_step
                .is_some_and(|first| first <= rollout.step);
        let is_isolated = exchange.outage.is_some() && settings.is_shared;
        let is_current = exchange.ledger.is_current();
        drop(exchange);

        let mut observed = tally.observed(settings.quorum);
        observed.is_isolated = is_isolated;
        observed.is_open = waiting.is_open || waiting.is_about_to_grow;
        observed.has_unaffected_canaries = has_labelled_nodes;
        let judge = Judge::of(&mut self.judge, &rollout, now);
        match self.check.try_join_next() {
            Some(Ok(result)) => judge.checked(result),
            Some(Err(panic)) => judge.checked(Err(panic.to_string())),
            None => {}
        }
        let result = judge.judge(&rollout, observed, plan, settings, now);
        if let Some(check) = &plan.health_check
            && tally.has_acks()
            && judge.is_check_due(now)
        {
            judge.check_started(&tally.acked, now);
            let check = Arc::clone(check);
            let canary = tally.canary(rollout.step, Some(cohort.id));
            self.check = JoinSet::new();
            self.check.spawn(async move { check(canary).await });
        }

        // The cohort can only list a new node while it is open, and that node does not wake the judge.
        let may_list_nodes = settings.is_shared && waiting.is_open;
        let needs_ticks = may_list_nodes || judge.needs_ticks();
        self.sleeps_until = judge.next_deadline().filter(|_| !needs_ticks);

        let report = own_report(waiting, &judge.own, &tally);
        reports.push(report.clone());
        // Only a failure is certain without the newest state. And a group that is about to join must not miss the first step.
        let may_advance = is_current && !is_isolated && !waiting.is_about_to_grow;
        if let Some(failure) = failure(cohort.id, result.as_ref(), &reports) {
            fleet.decide(failure, None);
        } else if may_advance && let Some(next) = next_change(cohort, result, unlisted_nodes) {
            fleet.decide(next, None);
        }
        report
    }

    /// Adds the streams of the groups to the tally. Returns the nodes that the cohort should list, and does not.
    async fn add_groups(
        &self,
        fleet: &Fleet,
        waiting: &Waiting<'_>,
        tally: &mut Tally,
    ) -> Vec<u64> {
        let settings = &fleet.settings;
        let cohort = waiting.cohort;
        let room = fleet.state().room_for_nodes();
        // The list finds groups that are only large on all replicas together. It closes with the cohort, so that new nodes do not
        // delay the first step for long.
        let lists_nodes =
            settings.is_shared && settings.sharing == Sharing::SmallGroups && waiting.is_open;
        let mut nodes = Vec::new();
        for batch in waiting.groups.chunks(BATCH) {
            for Visited { driver, summary } in batch {
                let mut group = driver.group();
                if group.rollout_target() != summary.config {
                    // The group has got a model or a verdict since the start of the pass.
                    continue;
                }
                group.observe_shared(&driver.name, &cohort.rollout, &self.common, tally);
                if lists_nodes {
                    nodes.extend(group.listed_nodes());
                }
            }
            yield_now().await;
        }
        nodes.retain(|node| !cohort.lists(*node));
        nodes.truncate(room);
        nodes
    }

    /// Finds the changed resources that several groups have. A further canary for the resource of a single group protects no other.
    async fn update_common(&mut self, groups: &[&Visited]) {
        let mut key: u64 = 1;
        for group in groups {
            if let Some(config) = group.summary.config {
                key = key.wrapping_mul(31).wrapping_add(config.0);
            }
        }
        if self.common.key == key {
            return;
        }
        let mut groups_by_name = HashMap::<u64, usize>::new();
        for batch in groups.chunks(BATCH) {
            for group in batch {
                let names = group.driver.group().changed_names();
                for name in names {
                    *groups_by_name.entry(name).or_default() += 1;
                }
            }
            yield_now().await;
        }
        // With only one group, all its changes count.
        let several = groups.len().min(2);
        groups_by_name.retain(|_, count| *count >= several);
        let names = groups_by_name.into_keys().collect();
        self.common = Common { key, names };
    }
}

impl Fleet {
    /// The configurations for the verdict if an operator cancels a cohort.
    pub(crate) fn tested(&self, cohort: ConfigId) -> Vec<ConfigId> {
        let exchange = lock(&self.exchange);
        let others = exchange.live_reports(cohort, self.settings.clock.elapsed());
        let mut reports: Vec<_> = others.into_values().collect();
        reports.extend(exchange.own.on(cohort).cloned());
        blamed(&reports)
    }
}

/// With a group per pod, the replacement of a canary has a new group, which is in no cohort.
async fn add_successors(fleet: &Fleet, cohort: &Cohort, groups: &[Visited], tally: &mut Tally) {
    let now = fleet.settings.clock.time();
    let cohort_age = now.duration_since(cohort.since).unwrap_or_default();
    let is_new = |group: &&Visited| group.summary.is_first && group.summary.age < cohort_age;
    let new_groups = Vec::from_iter(groups.iter().filter(is_new));
    for batch in new_groups.chunks(BATCH) {
        for Visited { driver, .. } in batch {
            driver
                .group()
                .observe_successors(cohort.rollout.step, tally);
        }
        yield_now().await;
    }
}

fn own_report(waiting: &Waiting<'_>, report: &Report, tally: &Tally) -> CohortReport {
    let groups = tally.nacked_in.iter().take(MAX_TESTED);
    let nacked_in = Vec::from_iter(groups.map(|group| cut(group, MAX_NAME).to_owned()));
    CohortReport {
        cohort: waiting.cohort.id,
        to: waiting.cohort.rollout.to,
        report: report.clone(),
        groups: waiting.groups.len(),
        nodes: tally.nodes(),
        tested: tally.tested.iter().take(MAX_TESTED).copied().collect(),
        nacked: tally.nacked.iter().take(MAX_TESTED).copied().collect(),
        nacked_in,
    }
}

/// The change for a judge that has failed the step. `reports` are those of all live replicas.
fn failure(
    cohort: ConfigId,
    result: Option<&RolloutChange>,
    reports: &[CohortReport],
) -> Option<FleetChange> {
    let (reason, nacked_in) = match result? {
        RolloutChange::Fail(reason) => (reason, None),
        RolloutChange::Nacked { reason, .. } => (reason, Some(nacking_groups(reports))),
        _ => return None,
    };
    Some(FleetChange::Fail {
        cohort,
        reason: reason.clone(),
        tested: blamed(reports),
        nacked_in,
    })
}

fn next_change(
    cohort: &Cohort,
    result: Option<RolloutChange>,
    unlisted_nodes: Vec<u64>,
) -> Option<FleetChange> {
    // The list comes first, because a group that it shows to be large leaves the cohort, together with its canaries.
    if !unlisted_nodes.is_empty() {
        return Some(FleetChange::ListNodes {
            cohort: cohort.id,
            nodes: unlisted_nodes.into_iter().collect(),
        });
    }
    let target = cohort.rollout.to;
    match result? {
        RolloutChange::Draft { place, node } => Some(FleetChange::Draft {
            target,
            place,
            node,
        }),
        RolloutChange::Pass(step) => Some(FleetChange::Pass { target, step }),
        RolloutChange::Complete => Some(FleetChange::Complete { target }),
        // A report needs no change of the state, because each replica has a key for its reports.
        _ => None,
    }
}

fn nacking_groups(reports: &[CohortReport]) -> Vec<String> {
    let groups = BTreeSet::from_iter(reports.iter().flat_map(|report| &report.nacked_in));
    groups.into_iter().take(MAX_TESTED).cloned().collect()
}

/// The configurations that canaries NACKed, or else all that they tested. A new model in a group with one of them retries the failed
/// cohort.
fn blamed(reports: &[CohortReport]) -> Vec<ConfigId> {
    let mut nacked = BTreeSet::new();
    let mut tested = BTreeSet::new();
    for report in reports {
        nacked.extend(&report.nacked);
        tested.extend(&report.tested);
    }
    let blamed: BTreeSet<ConfigId> = if nacked.is_empty() { tested } else { nacked };
    blamed.into_iter().take(4 * MAX_TESTED).collect()
}
