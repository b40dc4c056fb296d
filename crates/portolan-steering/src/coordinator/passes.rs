//! Passes over the groups of a replica. A pass locks one group at a time, and lets other tasks run in between.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::task::yield_now;
use tokio::time::sleep;

use super::cohorts::{Cohorts, Joining};
use super::intake::spread;
use super::member::{BATCH, Member};
use super::withheld;
use crate::configuration::ConfigId;
use crate::driver::{Driver, IDLE_TICK, PAUSE, TICK};
use crate::fleet::{
    CohortProgress, Fleet, FleetChange, FleetState, ReplicaReport, View, VoteSubject,
};

/// A correction has this time and the [`spread`] of a failed cohort to reach all groups and replicas. The remaining groups then start
/// again. If they did so earlier, the correction would overtake their new rollout, and continue in a cohort without the canaries.
const CORRECTION: Duration = Duration::from_secs(15);
/// The votes that a replica reports, those with the most voters first.
const MAX_REPORTED_VOTES: usize = 256;

type Votes = BTreeMap<VoteSubject, BTreeSet<String>>;

#[derive(Debug)]
pub(crate) struct Coordinator {
    fleet: Arc<Fleet>,
    /// Orders the passes.
    memory: tokio::sync::Mutex<Memory>,
}

/// The data that one pass leaves for the next.
#[derive(Debug, Default)]
struct Memory {
    cohorts: Cohorts,
    /// The failed cohorts whose canaries have another model, with the time of their release.
    retries: BTreeMap<ConfigId, Duration>,
}

impl Coordinator {
    pub(crate) fn new(fleet: Arc<Fleet>) -> Self {
        let memory = tokio::sync::Mutex::default();
        Self { fleet, memory }
    }

    /// `drivers` returns all groups, or `None` if they no longer exist.
    pub(crate) async fn keep_steering(
        self: Arc<Self>,
        drivers: impl Fn() -> Option<Vec<Arc<Driver>>>,
    ) {
        let clock = &self.fleet.settings.clock;
        while let Some(drivers) = drivers() {
            let began = clock.elapsed();
            let tick = self.pass(drivers, Joining::Gathered).await;
            sleep(((clock.elapsed() - began) * 4).clamp(PAUSE, TICK)).await;
            tokio::select! {
                biased;
                () = self.fleet.needs_pass.notified() => {}
                () = sleep(tick.unwrap_or_default()), if tick.is_some() => {}
            }
        }
    }

    pub(crate) async fn pass(
        &self,
        drivers: Vec<Arc<Driver>>,
        joining: Joining,
    ) -> Option<Duration> {
        let mut memory = self.memory.lock().await;
        self.fleet.pass(&mut memory, drivers, joining).await
    }
}

impl Fleet {
    /// Returns the time until the next pass, unless only news can cause one.
    async fn pass(
        &self,
        memory: &mut Memory,
        drivers: Vec<Arc<Driver>>,
        joining: Joining,
    ) -> Option<Duration> {
        let before = self.view();
        let mut groups = Vec::with_capacity(drivers.len());
        // The state that this pass publishes is at least as new as this result.
        let read = {
            let exchange = lock(&self.exchange);
            if exchange.is_read {
                Some(Ok(()))
            } else {
                exchange.error.as_ref().map(|(error, _)| Err(error.clone()))
            }
        };
        for batch in drivers.chunks(BATCH) {
            for driver in batch {
                groups.push((Arc::clone(driver), driver.group().summary(&before)));
            }
            yield_now().await;
        }
        if read.is_some() {
            self.restore_order(&groups);
        }
        self.retry_corrected(&mut memory.retries, &groups);
        let (cohorts, judged) = memory.cohorts.judge(self, &groups, joining).await;
        let (votes, quorums) = self.count_votes(&groups);
        let first_step = groups
            .iter()
            .filter_map(|(_, group)| group.first_step)
            .min();
        let is_busy = !cohorts.is_empty() || memory.cohorts.is_gathering();
        let report = ReplicaReport {
            cohorts,
            first_step: first_step.filter(|_| !judged.is_empty()),
            votes,
        };
        if std::mem::replace(&mut lock(&self.exchange).own, report.clone()) != report {
            self.needs_sync.notify_one();
        }
        let state = self.state();
        self.note_progress(&state, &groups, &memory.cohorts);
        let resolver = state.rollback.as_ref().map(|order| {
            let known = before
                .resolver
                .clone()
                .filter(|resolver| resolver.order == *order);
            known.unwrap_or_else(|| {
                Arc::new(self.resolver(
                    order.clone(),
                    &Vec::from_iter(drivers.iter().map(|driver| driver.group().past())),
                ))
            })
        });
        let is_waiting = state.running().next().is_some() || !memory.retries.is_empty();
        let view = View {
            withheld: withheld::update(&before.withheld, &state, &groups).await,
            state,
            read,
            resolver,
            judged,
            quorums,
        };
        if view != *before {
            self.publish(view, &before, &drivers).await;
        }
        if is_busy {
            Some(TICK)
        } else if is_waiting {
            Some(IDLE_TICK)
        } else {
            None
        }
    }

    /// Wakes the groups that the new view concerns. A large change joins its cohort in many portions, so waking all groups for
    /// each of them would take quadratic time.
    async fn publish(&self, view: View, before: &View, drivers: &[Arc<Driver>]) {
        let view = Arc::new(view);
        // The view comes first. A group that changes during the loop has then either read it, or is woken.
        self.view.send_replace(Arc::clone(&view));
        for batch in drivers.chunks(BATCH) {
            let concerned = batch.iter();
            concerned
                .filter(|driver| driver.group().is_concerned(before, &view))
                .for_each(|driver| driver.wake());
            yield_now().await;
        }
    }

    /// A group can know a rollback of the fleet that the store has lost, never got, or cannot return now.
    fn restore_order(&self, groups: &[Member]) {
        let orders = groups.iter().filter_map(|(_, group)| group.order.as_ref());
        let newest = orders.max_by_key(|order| order.id);
        if let Some(order) = newest.filter(|order| order.id > self.state().last_order()) {
            let requester = order.requester.as_deref().map(Arc::from);
            self.decide(FleetChange::Rollback(order.clone()), requester);
        }
    }

    fn retry_corrected(&self, retries: &mut BTreeMap<ConfigId, Duration>, groups: &[Member]) {
        let state = self.state();
        let now = self.settings.clock.elapsed();
        for cohort in groups.iter().filter_map(|(_, group)| group.corrected) {
            let spread = state.cohort(cohort).map(spread).unwrap_or_default();
            retries.entry(cohort).or_insert(now + CORRECTION + spread);
        }
        retries.retain(|cohort, due| {
            if *due <= now {
                self.decide(FleetChange::Retry(*cohort), None);
            }
            *due > now
        });
    }

    /// Returns the votes for the other replicas, and those that have a quorum.
    fn count_votes(&self, groups: &[Member]) -> (Vec<(VoteSubject, BTreeSet<String>)>, Votes) {
        let quorum = self.settings.quorum;
        let add = |all: &mut Votes, (subject, voters): &(VoteSubject, BTreeSet<String>)| {
            let known = all.entry(*subject).or_default();
            for voter in voters {
                if known.len() < quorum {
                    known.insert(voter.clone());
                }
            }
        };
        let mut all = BTreeMap::new();
        groups
            .iter()
            .flat_map(|(_, group)| &group.votes)
            .for_each(|vote| add(&mut all, vote));
        let mut own = Vec::from_iter(all.clone());
        own.sort_by_key(|(_, voters)| std::cmp::Reverse(voters.len()));
        own.truncate(MAX_REPORTED_VOTES);
        for (report, _) in lock(&self.exchange).others.values() {
            report.votes.iter().for_each(|vote| add(&mut all, vote));
        }
        all.retain(|_, voters| voters.len() >= quorum);
        (own, all)
    }

    fn note_progress(&self, state: &FleetState, groups: &[Member], cohorts: &Cohorts) {
        let mut all = BTreeMap::<_, CohortProgress>::new();
        for (driver, group) in groups {
            let running = group.config.and_then(|config| state.cohort_of(config));
            if let Some(id) = group.failed_in.or_else(|| running.map(|cohort| cohort.id)) {
                all.entry(id).or_default().add_group(&driver.name);
            }
        }
        let exchange = lock(&self.exchange);
        let now = self.settings.clock.elapsed();
        for cohort in state.running() {
            let own = exchange
                .own
                .cohorts
                .iter()
                .filter(|report| report.cohort == cohort.id);
            for report in own {
                all.entry(cohort.id).or_default().add_nodes(report);
            }
            for (_, report) in exchange.reports(cohort.id, now) {
                let progress = all.entry(cohort.id).or_default();
                progress.add_nodes(&report);
                progress.groups += report.groups;
            }
            if let Some((progress, judge)) =
                all.get_mut(&cohort.id).zip(cohorts.judge_of(cohort.id))
            {
                progress.outlook = judge.outlook(&self.settings.clock);
            }
        }
        drop(exchange);
        *lock(&self.progress) = all;
    }
}
