//! Connects the groups that share a rollout with its judge.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::internal::text::cut;
use tokio::task::{JoinSet, yield_now};

use super::intake::Intake;
use super::member::{BATCH, Member};
use crate::configuration::ConfigId;
use crate::fleet::{Cohort, CohortReport, Fleet, FleetChange, FleetState};
use crate::rollout::plan::RolloutPlan;
use crate::rollout::{Common, Judge, RolloutChange, Tally};
use crate::settings::Sharing;

/// New configurations join when no further one has arrived for the first time, but at the latest after the second.
const QUIET: Duration = Duration::from_millis(200);
const MAX_GATHERING: Duration = Duration::from_secs(2);
/// A cohort that no replica judges stays for this time, because its nodes may be about to reconnect.
const ABANDONED: Duration = Duration::from_secs(600);
/// The configurations and the groups that a report names, and the bytes of a name.
const MAX_TESTED: usize = 4;
const MAX_NAME: usize = 160;

/// When new configurations join a cohort.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Joining {
    Gathered,
    AtOnce,
}

#[derive(Debug, Default)]
pub(super) struct Cohorts {
    running: BTreeMap<ConfigId, Running>,
    intake: Intake,
    /// The number of groups without a cohort, the time of the first one, and the time of the last change.
    gathering: Option<(usize, Duration, Duration)>,
}

/// A cohort as this replica has seen it. All times are on its own clock.
#[derive(Debug, Default)]
struct Running {
    /// Whether configurations that arrive now would join, and whether some wait to do so.
    is_open: bool,
    may_grow: bool,
    last_judged: Duration,
    had_members: bool,
    judge: Option<Judge>,
    check: JoinSet<Result<(), String>>,
    common: Common,
}

impl Cohorts {
    pub(super) fn is_gathering(&self) -> bool {
        self.gathering.is_some()
    }

    pub(super) fn judge_of(&self, cohort: ConfigId) -> Option<&Judge> {
        self.running.get(&cohort)?.judge.as_ref()
    }

    /// Continues the shared rollouts. Returns the reports of this replica, and the cohorts that some replica judges.
    pub(super) async fn judge(
        &mut self,
        fleet: &Fleet,
        groups: &[Member],
        joining: Joining,
    ) -> (Vec<CohortReport>, BTreeSet<ConfigId>) {
        let mut reports = Vec::new();
        let mut judged = BTreeSet::new();
        let Some(plan) = &fleet.settings.plan else {
            return (reports, judged);
        };
        let is_read = lock(&fleet.exchange).is_read;
        let state = fleet.state();
        let now = fleet.settings.clock.elapsed();
        self.intake.follow(&state, is_read, now);
        self.running
            .retain(|id, _| state.running().any(|cohort| cohort.id == *id));
        let mut members = BTreeMap::<_, Vec<_>>::new();
        let mut new = Vec::new();
        for member @ (_, group) in groups {
            let Some(config) = group.config else { continue };
            match state.cohort_of(config) {
                Some(cohort) if cohort.verdict.is_none() => {
                    members.entry(cohort.id).or_default().push(member)
                }
                // The group is about to take the verdict.
                Some(cohort) if cohort.failure().is_some() || group.joined == Some(cohort.id) => {}
                _ => new.push(member),
            }
        }
        self.gather(fleet, &state, &new, joining, now);
        let own_step = groups
            .iter()
            .filter_map(|(_, group)| group.first_step)
            .min();
        for cohort in state.running() {
            let running = self.running.entry(cohort.id).or_insert_with(|| Running {
                last_judged: now,
                ..Running::default()
            });
            if let Some(members) = members.get(&cohort.id) {
                running.is_open = self.intake.is_open(cohort, Duration::ZERO, now);
                running.may_grow =
                    oldest(&new).is_some_and(|age| self.intake.is_open(cohort, age, now));
                let tally = successors(fleet, cohort, groups).await;
                let report = running.judge(fleet, plan, cohort, members, tally, own_step);
                reports.push(report.await);
                running.had_members = true;
                running.last_judged = now;
                judged.insert(cohort.id);
                continue;
            }
            running.judge = None;
            running.check = JoinSet::new();
            let exchange = lock(&fleet.exchange);
            let is_judged = !exchange.reports(cohort.id, now).is_empty();
            let is_current = exchange.ledger.is_current();
            drop(exchange);
            if is_judged {
                running.had_members = false;
                running.last_judged = now;
                judged.insert(cohort.id);
            } else if is_current && (running.had_members || now >= running.last_judged + ABANDONED)
            {
                fleet.decide(FleetChange::Drop(cohort.id), None);
            }
        }
        (reports, judged)
    }

    /// Proposes the configurations that have no cohort. One model changes its groups one after the other.
    fn gather(
        &mut self,
        fleet: &Fleet,
        state: &FleetState,
        new: &[&Member],
        joining: Joining,
        now: Duration,
    ) {
        let Some(age) = oldest(new) else {
            self.gathering = None;
            return;
        };
        let (count, first, last) = self.gathering.get_or_insert((new.len(), now, now));
        if std::mem::replace(count, new.len()) != new.len() {
            *last = now;
        }
        let is_due = now >= *last + QUIET || now >= *first + MAX_GATHERING;
        let is_current = lock(&fleet.exchange).ledger.is_current();
        if joining == Joining::Gathered && !(is_due && is_current) {
            return;
        }
        (*first, *last) = (now, now);
        // The verdict of a cohort would also apply to the overtaken configurations in it, which no canary has any longer.
        let overtaken: BTreeSet<_> = new.iter().filter_map(|(_, group)| group.left).collect();
        overtaken.iter().for_each(|id| self.intake.outdate(*id));
        let (open, closed): (Vec<_>, Vec<_>) = state.cohorts.iter().partition(|cohort| {
            !overtaken.contains(&cohort.id) && self.intake.is_open(cohort, age, now)
        });
        let change = FleetChange::Join {
            id: ConfigId(RandomState::new().hash_one(())),
            configs: new
                .iter()
                .filter_map(|(_, group)| Some(group.config?.0))
                .collect(),
            open: open.iter().map(|cohort| cohort.id).collect(),
            closed: closed.iter().map(|cohort| cohort.id).collect(),
        };
        if state.changes_by(&change) {
            fleet.decide(change, None);
        }
    }
}

impl Running {
    async fn judge(
        &mut self,
        fleet: &Fleet,
        plan: &RolloutPlan,
        cohort: &Cohort,
        members: &[&Member],
        mut tally: Tally,
        own_step: Option<usize>,
    ) -> CohortReport {
        let settings = &fleet.settings;
        let nodes = self.observe(fleet, cohort, members, &mut tally).await;
        let now = settings.clock.elapsed();
        let (others, rollout, first_step, is_isolated, is_current) = {
            let exchange = lock(&fleet.exchange);
            let steps = exchange
                .others
                .values()
                .filter_map(|(report, _)| report.first_step);
            (
                exchange.reports(cohort.id, now),
                exchange.reported(cohort, now),
                steps.chain(own_step).min(),
                exchange.error.is_some() && settings.is_shared,
                exchange.ledger.is_current(),
            )
        };
        let mut observed = tally.observed(settings.quorum);
        observed.is_isolated = is_isolated;
        observed.is_open = self.is_open || self.may_grow;
        observed.has_unaffected_canaries = first_step.is_some_and(|step| step <= rollout.step);
        let judge = Judge::of(&mut self.judge, &rollout, now);
        if let Some(result) = self.check.try_join_next() {
            judge.checked(result.unwrap_or_else(|panic| Err(panic.to_string())));
        }
        let change = judge.judge(&rollout, observed, plan, settings, now);
        if let Some(check) = plan
            .health_check
            .clone()
            .filter(|_| tally.has_acks() && judge.start_check(&tally.acked, now))
        {
            let canary = tally.canary(rollout.step, Some(cohort.id));
            self.check = JoinSet::new();
            self.check.spawn(async move { check(canary).await });
        }
        let nacked_in = tally.nacked_in.iter().take(MAX_TESTED);
        let report = CohortReport {
            cohort: cohort.id,
            to: rollout.to,
            report: judge.own.clone(),
            groups: members.len(),
            nodes: tally.nodes(),
            tested: tally.tested.iter().take(MAX_TESTED).copied().collect(),
            nacked: tally.nacked.iter().take(MAX_TESTED).copied().collect(),
            nacked_in: nacked_in
                .map(|group| cut(group, MAX_NAME).to_owned())
                .collect(),
        };
        let all = || others.iter().map(|(_, other)| other).chain([&report]);
        let may_advance = is_current && !is_isolated && !self.may_grow;
        let change = match change {
            // Only a failure is certain without the newest state.
            Some(RolloutChange::Fail(reason)) => {
                Some(FleetChange::Fail(cohort.id, reason, blamed(all()), None))
            }
            Some(RolloutChange::Nacked { reason, .. }) => {
                let groups: BTreeSet<_> = all().flat_map(|report| &report.nacked_in).collect();
                let groups = groups.into_iter().take(MAX_TESTED).cloned().collect();
                let culprits = blamed(all());
                Some(FleetChange::Fail(cohort.id, reason, culprits, Some(groups)))
            }
            _ if !may_advance => None,
            _ if !nodes.is_empty() => {
                Some(FleetChange::Count(cohort.id, nodes.into_iter().collect()))
            }
            Some(RolloutChange::Draft { place, node }) => {
                Some(FleetChange::Draft(rollout.to, place, node))
            }
            Some(RolloutChange::Pass(step)) => Some(FleetChange::Pass(rollout.to, step)),
            Some(RolloutChange::Complete) => Some(FleetChange::Complete(rollout.to)),
            _ => None,
        };
        if let Some(change) = change {
            fleet.decide(change, None);
        }
        report
    }

    /// Returns the nodes that the cohort should list.
    async fn observe(
        &mut self,
        fleet: &Fleet,
        cohort: &Cohort,
        members: &[&Member],
        tally: &mut Tally,
    ) -> Vec<u64> {
        let settings = &fleet.settings;
        self.find_common(members).await;
        let room = fleet.state().room_for_nodes();
        // New nodes must not delay the first step for long.
        let counts = settings.is_shared && settings.sharing == Sharing::SmallGroups && self.is_open;
        let mut nodes = Vec::new();
        for batch in members.chunks(BATCH) {
            for (driver, summary) in batch {
                let mut group = driver.group();
                if group.decisions().rollout().map(|rollout| rollout.to) == summary.config {
                    group.observe_shared(&driver.name, &cohort.rollout, &self.common, tally);
                    if counts {
                        nodes.extend(group.listed_nodes());
                    }
                }
            }
            yield_now().await;
        }
        nodes.retain(|node| !cohort.lists(*node));
        nodes.truncate(room);
        nodes
    }

    /// Finds the changed resources that several groups have. A further canary for the resource of a single group protects no other.
    async fn find_common(&mut self, members: &[&Member]) {
        let configs = members.iter().filter_map(|(_, group)| group.config);
        let key = configs.fold(1, |key: u64, config| {
            key.wrapping_mul(31).wrapping_add(config.0)
        });
        if self.common.key == key {
            return;
        }
        let mut counts = HashMap::<u64, usize>::new();
        for batch in members.chunks(BATCH) {
            for name in batch
                .iter()
                .flat_map(|(driver, _)| driver.group().changed_names())
            {
                *counts.entry(name).or_default() += 1;
            }
            yield_now().await;
        }
        counts.retain(|_, count| *count >= members.len().min(2));
        let names: HashSet<_> = counts.into_keys().collect();
        self.common = Common { key, names };
    }
}

/// With a group per pod, the replacement of a canary has a new group, which is in no cohort.
async fn successors(fleet: &Fleet, cohort: &Cohort, groups: &[Member]) -> Tally {
    let mut tally = Tally::default();
    let now = fleet.settings.clock.time();
    let age = now.duration_since(cohort.since).unwrap_or_default();
    let new = groups
        .iter()
        .filter(|(_, group)| group.is_first && group.age < age);
    for batch in Vec::from_iter(new).chunks(BATCH) {
        for (driver, _) in batch {
            driver
                .group()
                .observe_successors(cohort.rollout.step, &mut tally);
        }
        yield_now().await;
    }
    tally
}

/// The age of the oldest configuration of these groups.
fn oldest(groups: &[&Member]) -> Option<Duration> {
    groups.iter().map(|(_, group)| group.age).max()
}

/// The configurations that canaries NACKed, or else all that they tested.
fn blamed<'a>(reports: impl Iterator<Item = &'a CohortReport> + Clone) -> Vec<ConfigId> {
    let mut blamed: BTreeSet<_> = reports.clone().flat_map(|report| &report.nacked).collect();
    if blamed.is_empty() {
        blamed = reports.flat_map(|report| &report.tested).collect();
    }
    blamed.into_iter().take(4 * MAX_TESTED).copied().collect()
}

impl Fleet {
    /// The configurations for the verdict if an operator cancels a cohort.
    pub(crate) fn tested(&self, cohort: ConfigId) -> Vec<ConfigId> {
        let exchange = lock(&self.exchange);
        let others = exchange.reports(cohort, self.settings.clock.elapsed());
        let own = exchange
            .own
            .cohorts
            .iter()
            .filter(|report| report.cohort == cohort);
        blamed(others.iter().map(|(_, other)| other).chain(own))
    }
}
