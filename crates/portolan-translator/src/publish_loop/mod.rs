//! The loop: reads updates, lets the state machines decide, and starts and finishes translations.
//!
//! ```text
//! Publisher ─▶ inbox ─────────▶ debounce ─▶ schedule ─────▶ jobs ────────────────▶ conclude ─▶ cache
//!              newest model     when        which group     translator and gates
//! ```
//!
//! The loop keeps three invariants:
//!
//! - Only this task writes to the cache. A thread that passed its deadline cannot be stopped, but it cannot publish either.
//! - The publications of a group follow the order of the models. A group has one job at a time, and the result of an overdue
//!   job only counts if no other job has followed.
//! - Each call of `flush` returns. It waits for an attempt, not for a success, and each job ends at its deadline at the latest.

mod builder;
mod conclude;
mod jobs;
mod log;
mod parts;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::{GroupKey, SnapshotWriter};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

pub use self::builder::PublishLoopBuilder;
use self::jobs::{Ended, Jobs};
use self::log::ReportLog;
use crate::config::Config;
use crate::debounce::{Debounce, Lane};
use crate::flushes::Flushes;
use crate::group_watch::GroupChange;
use crate::publisher::{Inbox, LastReports};
use crate::schedule::Schedule;
use crate::stages::Stages;
use crate::status::Board;
use crate::{PublishObserver, Revision, Translator, WatchedGroups};

/// The time between two updates of the gauges, while any group lacks a change.
const REFRESH: Duration = Duration::from_secs(1);

/// Translates models and publishes the results. The loop does nothing until [`run`](Self::run) is polled.
///
/// The loop replaces snapshots that other code publishes for the same groups.
pub struct PublishLoop<M, G: GroupKey, D = ()> {
    inbox_reader: watch::Receiver<Inbox<M, G, D>>,
    groups: WatchedGroups<G>,
    settled: watch::Sender<u64>,
    reports: Arc<LastReports<G>>,
    board: Arc<Board<G>>,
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
    /// The last revision that a tracked translator has taken.
    tracked: Revision,
    /// The groups that each model affects even with a tracked translator, because their last job did not record their reads, or a
    /// gate denied its result.
    untracked: BTreeSet<G>,
    debounce: Debounce,
    schedule: Schedule<G, D>,
    jobs: Jobs<G>,
    flushes: Flushes<G>,
    log: ReportLog,
    /// The next update of the status; `None` while all groups have the model.
    refresh_at: Option<Duration>,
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
            tracked: Revision::NONE,
            untracked: BTreeSet::new(),
            debounce: Debounce::new(config.debounce.clone()),
            schedule: Schedule::new(config.linger, config.max_details),
            jobs: Jobs::new(config),
            flushes: Flushes::new(),
            log: ReportLog::default(),
            refresh_at: None,
            draining: false,
            parts,
        }
    }

    /// Each iteration does everything that is possible now, so that no kind of event starves another, and then
    /// waits.
    async fn run(mut self) {
        #[cfg(feature = "metrics")]
        crate::status::metrics::register();
        loop {
            // Finished jobs come first, because they free their groups and threads for this iteration.
            self.finish_jobs();
            self.expire_groups();
            self.retry_groups();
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
                self.refresh_status();
                return;
            }
            self.refresh_status_if_due();
            self.wait().await;
        }
    }

    async fn wait(&mut self) {
        let timeouts = [
            self.debounce.poll_timeout(),
            self.schedule.poll_timeout(),
            self.jobs.poll_timeout(),
            self.refresh_at,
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
        // One lock covers the model, its changes and the flushes. Otherwise a job could translate a change from an older model,
        // and the group would count as current without it.
        let inbox = self.parts.inbox_reader.borrow_and_update();
        let revision = inbox.revision;
        let flushes = inbox.flushes;
        let mut pending_changes = inbox.take_changes();
        let replaced = std::mem::replace(&mut self.model, inbox.model.clone());
        drop(inbox);
        if replaced.is_none() && self.model.is_some() {
            self.call_cache(|cache| cache.model_arrived());
        }
        // The old model may be large, so it is dropped without the lock that publishers need.
        drop(replaced);
        self.track(revision, &mut pending_changes);
        let now = self.now();
        for lane in Lane::ALL {
            if pending_changes.lanes[lane as usize] > Revision::NONE {
                self.debounce.change(now, lane);
            }
        }
        let is_urgent = pending_changes.is_urgent();
        self.schedule.update(revision, pending_changes);
        if is_urgent && let Some(since) = self.debounce.run_now(now) {
            self.schedule.release(since);
        }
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
                GroupChange::Abandoned(group) => {
                    if let Some(forgotten) = self.schedule.abandon_group(&group) {
                        self.forget(&forgotten);
                    }
                }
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

    fn retry_groups(&mut self) {
        if self.draining {
            // The retries of a slow gate could overlap, and the loop would never end.
            self.schedule.cancel_all_retries();
        } else {
            self.schedule.queue_retries(self.now());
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
            let now = self.now();
            let stages = &self.parts.stages;
            if let Err(ended) = self.jobs.begin(now, job, assignment, stages, &model) {
                self.conclude(ended);
            }
        }
        // All threads hang in overdue jobs. The queued groups are reported as not tried, so that `flush` returns and the
        // fleet page shows the cause.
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
        // An overdue job was already reported as timed out. Its result is still published if nothing newer is on its way, so a
        // slow translator only delays its group.
        if !late || self.schedule.takes_late(&ended.job) {
            self.conclude(ended);
        }
        // A thread is free again. Without a new model, nothing else would queue the groups that had none.
        if late {
            self.schedule.retry_not_tried();
        }
    }

    /// An update reads all groups, so it follows a change only once per second.
    fn refresh_status_if_due(&mut self) {
        let now = self.now();
        self.refresh_at = match self.refresh_at {
            Some(at) if now < at => Some(at),
            Some(_) => {
                if self.refresh_status() {
                    Some(now + REFRESH)
                } else {
                    None
                }
            }
            None => Some(now + REFRESH),
        };
    }

    /// Returns whether any group lacks a change, so that the status also changes with the time.
    fn refresh_status(&self) -> bool {
        let board = &self.parts.board;
        let has_problems = board.mark_unused(|group| self.schedule.is_unused(group));
        let waiting = [self.schedule.waiting_since(), self.jobs.waiting_since()];
        let waiting = waiting.into_iter().flatten().min();
        #[cfg(feature = "metrics")]
        crate::status::metrics::record_groups(
            &board.problems_of_groups(),
            waiting.map_or(Duration::ZERO, |since| self.now().saturating_sub(since)),
        );
        has_problems || waiting.is_some()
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
