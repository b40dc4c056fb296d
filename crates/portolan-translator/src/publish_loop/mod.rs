//! The loop: reads updates, lets the state machines decide, and starts and finishes translations.

mod builder;
mod jobs;
mod log;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::{GroupKey, Published, Snapshot, SnapshotWriter};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

pub use self::builder::PublishLoopBuilder;
use self::jobs::{End, Ended, Jobs};
use self::log::ReportLog;
use crate::catch_panic::catch_panic;
use crate::config::Config;
use crate::consistency::Findings;
use crate::debounce::{Debounce, Lane};
use crate::flushes::Flushes;
use crate::group_watch::GroupChange;
use crate::publisher::{Inbox, LastReports};
use crate::schedule::{Ending, Forgotten, Publication, Schedule};
use crate::stages::{Judgement, Stages};
use crate::{
    Outcome, PublishObserver, PublishReport, Repair, Revision, Stage, StageTimes, Translator,
    WatchedGroups,
};

/// Translates models and publishes the results. The loop does nothing until [`run`](Self::run) is polled.
///
/// The loop replaces snapshots that other code publishes for the same groups.
pub struct PublishLoop<M, G: GroupKey, D = ()> {
    inbox_reader: watch::Receiver<Inbox<M, G, D>>,
    groups: WatchedGroups<G>,
    settled: watch::Sender<u64>,
    reports: Arc<LastReports<G>>,
    stages: Arc<Stages<M, G, D>>,
    observers: Vec<Box<dyn PublishObserver<G>>>,
    config: Config,
}

impl<M: Send + Sync + 'static, G: GroupKey> PublishLoop<M, G> {
    /// Configures a loop that translates with `translator` and publishes with `writer`, for the groups that a
    /// [`GroupWatch`](crate::GroupWatch) reports.
    pub fn builder(
        translator: impl Translator<M, G>,
        writer: Arc<dyn SnapshotWriter<G>>,
        groups: WatchedGroups<G>,
    ) -> PublishLoopBuilder<M, G> {
        PublishLoopBuilder::new(translator, writer, groups)
    }
}

impl<M: Send + Sync + 'static, G: GroupKey, D: Send + Sync + 'static> PublishLoop<M, G, D> {
    /// Runs the loop until every [`Publisher`](crate::Publisher) is dropped. Then the loop translates and publishes the
    /// remaining updates without waiting for the debounce, and returns.
    ///
    /// Spawn it on a Tokio runtime with time enabled. It never panics. If it is dropped, the loop discards the results
    /// of running translations.
    pub async fn run(self) {
        Running::new(self).run().await;
    }

    /// Spawns [`run`](Self::run).
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn spawn(self) -> JoinHandle<()> {
        tokio::spawn(self.run())
    }
}

impl<M, G: GroupKey, D> fmt::Debug for PublishLoop<M, G, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PublishLoop")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

struct Running<M, G: GroupKey, D> {
    parts: PublishLoop<M, G, D>,
    epoch: Instant,
    model: Option<Arc<M>>,
    /// The number of calls of `flush` that the loop has read.
    flushes_seen: u64,
    debounce: Debounce,
    schedule: Schedule<G, D>,
    jobs: Jobs<G>,
    flushes: Flushes<G>,
    log: ReportLog,
    /// All publishers are dropped, and the loop processes the remaining updates.
    draining: bool,
}

impl<M: Send + Sync + 'static, G: GroupKey, D: Send + Sync + 'static> Running<M, G, D> {
    fn new(parts: PublishLoop<M, G, D>) -> Self {
        let config = &parts.config;
        Self {
            epoch: Instant::now(),
            model: None,
            flushes_seen: 0,
            debounce: Debounce::new(config.debounce.clone()),
            schedule: Schedule::new(config.linger, config.max_details),
            jobs: Jobs::new(config),
            flushes: Flushes::new(),
            log: ReportLog::default(),
            draining: false,
            parts,
        }
    }

    /// Each iteration does everything that is possible now, so that no source of events starves another, and then
    /// waits.
    async fn run(mut self) {
        loop {
            self.finish_jobs();
            self.expire_groups();
            if !self.draining {
                let flushes = self.take_updates();
                self.take_groups();
                self.take_flushes(flushes);
                self.release();
            }
            self.start_jobs();
            let attempted = |group: &G| self.schedule.attempted(group);
            if let Some(number) = self.flushes.settle(attempted) {
                self.parts.settled.send_replace(number);
            }
            if self.draining && self.jobs.is_empty() && self.schedule.is_idle() {
                return;
            }
            self.wait().await;
        }
    }

    async fn wait(&mut self) {
        let timeouts = [
            self.debounce.poll_timeout(),
            self.schedule.poll_timeout(),
            self.jobs.poll_timeout(),
        ];
        let next = timeouts.into_iter().flatten().min();
        let next = next.and_then(|at| self.epoch.checked_add(at));
        let open = !self.draining;
        tokio::select! {
            returned = self.jobs.returned() => self.finish_job(returned),
            changed = self.parts.inbox_reader.changed(), if open => {
                if changed.is_err() {
                    self.drain();
                }
            }
            () = self.parts.groups.changed(), if open => {}
            () = sleep_or_wait(next) => {}
        }
    }

    /// Called after the last publisher was dropped and its updates were read. The loop accepts no updates afterwards.
    fn drain(&mut self) {
        self.take_groups();
        if let Some(since) = self.debounce.run_now(self.now()) {
            self.schedule.release(since);
        }
        self.draining = true;
    }

    fn finish_jobs(&mut self) {
        while let Some(returned) = self.jobs.try_returned() {
            self.finish_job(returned);
        }
        while let Some(ended) = self.jobs.take_overdue(self.now()) {
            self.conclude(ended);
        }
    }

    /// Reads the updates, and returns how often `flush` was called before.
    fn take_updates(&mut self) -> u64 {
        let inbox = self.parts.inbox_reader.borrow_and_update();
        let (revision, flushes) = (inbox.revision, inbox.flushes);
        let pending_changes = inbox.take_changes();
        let replaced = std::mem::replace(&mut self.model, inbox.model.clone());
        drop(inbox);
        drop(replaced);
        let now = self.now();
        for lane in Lane::ALL {
            if pending_changes.lanes[lane as usize] > Revision::NONE {
                self.debounce.change(now, lane);
            }
        }
        self.schedule.update(revision, pending_changes);
        flushes
    }

    /// Must be called after the updates and groups were read: a flush waits for all that precede it.
    fn take_flushes(&mut self, flushes: u64) {
        if flushes > self.flushes_seen {
            self.flushes_seen = flushes;
            self.flushes.called(flushes, self.schedule.behind());
        }
    }

    fn take_groups(&mut self) {
        let now = self.now();
        for change in self.parts.groups.take_changes() {
            match change {
                GroupChange::Added(group, peer) => self.schedule.add_group(group, peer, now),
                GroupChange::Removed(group) => {
                    if let Some(forgotten) = self.schedule.remove_group(&group, now) {
                        self.forget(&forgotten);
                    }
                }
            }
        }
    }

    fn expire_groups(&mut self) {
        for forgotten in self.schedule.expire(self.now()) {
            self.forget(&forgotten);
        }
    }

    fn release(&mut self) {
        if let Some(since) = self.debounce.poll_run(self.now()) {
            self.schedule.release(since);
        }
    }

    fn start_jobs(&mut self) {
        let Some(model) = self.model.clone() else {
            return;
        };
        while self.jobs.has_capacity()
            && let Some((job, assignment)) = self.schedule.next(self.now())
        {
            let (now, stages) = (self.now(), &self.parts.stages);
            if let Err(ended) = self.jobs.begin(now, job, assignment, stages, &model) {
                self.conclude(ended);
            }
        }
        while self.jobs.is_stuck()
            && let Some((job, _)) = self.schedule.next(self.now())
        {
            self.conclude(Ended::without_thread(job, self.now()));
        }
    }

    fn finish_job(&mut self, returned: jobs::Returned) {
        let Some(ended) = self.jobs.take_returned(self.now(), returned) else {
            return;
        };
        let late = ended.late;
        if !late || self.schedule.takes_late(&ended.job) {
            self.conclude(ended);
        }
        if late {
            self.schedule.retry_not_tried();
        }
    }

    fn conclude(&mut self, ended: Ended<G>) {
        let (job, progress) = (ended.job, ended.progress);
        let stage = progress.stage();
        let translate = progress.translate_time(ended.took);
        let began = self.now();
        let nothing = |outcome| (outcome, Vec::new(), Findings::default());
        let mut publication = None;
        let mut repairs = Vec::new();
        let (outcome, diff, findings) = match ended.end {
            End::Verdict(verdict) => {
                repairs = verdict.repairs;
                let outcome =
                    self.publish(&job.group, verdict.judgement, &repairs, &mut publication);
                (outcome, verdict.diff, verdict.findings)
            }
            End::Panicked(message) => nothing(Outcome::Panicked { stage, message }),
            End::TimedOut => {
                let deadline = self.parts.config.deadline;
                nothing(Outcome::TimedOut { stage, deadline })
            }
            End::NoThread => nothing(Outcome::NotTried),
        };
        let report = Arc::new(PublishReport {
            revision: job.revision,
            outcome,
            extent: progress.extent(),
            diff,
            findings,
            repairs,
            times: StageTimes {
                wait: ended.started.saturating_sub(job.since),
                translate,
                gates: ended.took - translate,
                publish: self.now().saturating_sub(began),
            },
        });
        self.report(&job.group, &report);
        let ending = match report.outcome {
            Outcome::Published { .. } | Outcome::Unchanged { .. } => Ending::Current,
            Outcome::NotTried => Ending::NotTried,
            _ => Ending::Failed,
        };
        if let Some(forgotten) = self.schedule.finish(&job, ending, publication) {
            self.forget(&forgotten);
        }
    }

    /// Publishes the snapshot if the stages allow it. Sets `publication` to the group's publication if it is current.
    fn publish(
        &self,
        group: &G,
        judgement: Judgement,
        repairs: &[Repair],
        publication: &mut Option<Publication>,
    ) -> Outcome {
        let (next, previous) = match judgement {
            Judgement::Publish { next, previous } => (next, previous),
            Judgement::Unchanged(held) => {
                *publication = Some(held);
                let generation = held.generation;
                return Outcome::Unchanged { generation };
            }
            Judgement::Denied(error) => return Outcome::Denied(error),
            Judgement::Failed(error) => return Outcome::TranslateFailed(error),
        };
        let (before, after) = (previous.as_ref().map(Snapshot::id), next.id());
        let published = match catch_panic(|| self.parts.stages.writer.set(group, next)) {
            Ok(published) => published,
            Err(message) => {
                let stage = Stage::Publish;
                return Outcome::Panicked { stage, message };
            }
        };
        let generation = published.generation();
        let (value, outcome) = match published {
            Published::Unchanged(_) => {
                let held = before.unwrap_or(after);
                ([held, after], Outcome::Unchanged { generation })
            }
            _ => ([after; 2], Outcome::Published { generation }),
        };
        *publication = Some(Publication {
            generation,
            value,
            is_repaired: !repairs.is_empty(),
        });
        outcome
    }

    fn report(&mut self, group: &G, report: &Arc<PublishReport>) {
        self.log.report(self.epoch.elapsed(), group, report);
        self.parts.reports.insert(group, Arc::clone(report));
        for observer in &self.parts.observers {
            if let Err(message) = catch_panic(|| observer.reported(group, report)) {
                self.log
                    .panicked(self.epoch.elapsed(), "a publish observer", &message);
            }
        }
    }

    fn forget(&mut self, forgotten: &Forgotten<G>) {
        let Forgotten { group, published } = forgotten;
        self.parts.reports.remove(group);
        self.parts.stages.consistency.forget(group);
        if *published && let Err(message) = catch_panic(|| self.parts.stages.writer.clear(group)) {
            self.log
                .panicked(self.epoch.elapsed(), "the cache", &message);
        }
    }

    fn now(&self) -> Duration {
        self.epoch.elapsed()
    }
}

async fn sleep_or_wait(until: Option<Instant>) {
    match until {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}
