use std::sync::Arc;
use std::time::Duration;

use portolan_core::GroupKey;
use portolan_core::internal::{catch_panic, panic_message};
use tokio::task::{Id, JoinError, JoinSet};

use crate::config::Config;
use crate::schedule::{Assignment, Job};
use crate::stages::{Stages, StagesResult, TranslationProgress};

/// The running translations, each on a thread of the blocking pool.
///
/// A thread cannot be stopped. A job ends when it passes its deadline, but its thread counts until it returns.
#[derive(Debug)]
pub(super) struct Jobs<G> {
    threads: JoinSet<StagesResult>,
    running: Vec<Running<G>>,
    /// Jobs that have passed their deadline and still run.
    overdue: Vec<Running<G>>,
    deadline: Duration,
    max_running: usize,
    max_threads: usize,
}

#[derive(Clone, Debug)]
struct Running<G> {
    id: Id,
    job: Job<G>,
    started: Duration,
    progress: Arc<TranslationProgress>,
}

/// The result of a job.
#[derive(Debug)]
pub(super) struct Ended<G> {
    /// Whether the job had already passed its deadline.
    pub(super) late: bool,
    pub(super) job: Job<G>,
    /// When the job was started.
    pub(super) started: Duration,
    /// The time from the start to the end.
    pub(super) took: Duration,
    pub(super) progress: Arc<TranslationProgress>,
    pub(super) end: End,
}

#[derive(Debug)]
pub(super) enum End {
    StagesResult(Box<StagesResult>),
    Panicked(String),
    TimedOut,
    NoThread,
}

/// The result of a thread.
pub(super) type Returned = Result<(Id, StagesResult), JoinError>;

impl<G: GroupKey> Jobs<G> {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            threads: JoinSet::new(),
            running: Vec::new(),
            overdue: Vec::new(),
            deadline: config.deadline,
            max_running: config.concurrency,
            max_threads: config.threads(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// The groups whose threads have not returned.
    pub(super) fn groups(&self) -> impl Iterator<Item = &G> {
        let all = self.running.iter().chain(&self.overdue);
        all.map(|running| &running.job.group)
    }

    /// Whether one more job can start.
    pub(super) fn has_capacity(&self) -> bool {
        self.running.len() < self.max_running && self.threads.len() < self.max_threads
    }

    /// Whether no job can start, and no job is running whose end would change that.
    pub(super) fn is_stuck(&self) -> bool {
        self.running.is_empty() && !self.has_capacity()
    }

    /// Starts a job. Returns the finished job as an error if the system has no thread for it.
    pub(super) fn begin<M, D>(
        &mut self,
        now: Duration,
        job: Job<G>,
        assignment: Assignment<D>,
        stages: &Arc<Stages<M, G, D>>,
        model: &Arc<M>,
    ) -> Result<(), Ended<G>>
    where
        M: Send + Sync + 'static,
        D: Send + Sync + 'static,
    {
        let stages = Arc::clone(stages);
        let model = Arc::clone(model);
        let group = job.group.clone();
        let progress = Arc::new(TranslationProgress::default());
        let watched = Arc::clone(&progress);
        let run = move || stages.run(&model, &group, &assignment, &watched);
        match catch_panic(|| self.threads.spawn_blocking(run)) {
            Ok(thread) => {
                self.running.push(Running {
                    id: thread.id(),
                    job,
                    started: now,
                    progress,
                });
                Ok(())
            }
            Err(_) => Err(Ended::without_thread(job, now)),
        }
    }

    /// The time at which [`take_overdue`](Self::take_overdue) returns a job.
    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        let started = self.running.iter().map(|running| running.started).min()?;
        Some(started.saturating_add(self.deadline))
    }

    /// The time since which the group of the oldest running job has waited.
    pub(super) fn waiting_since(&self) -> Option<Duration> {
        self.running.iter().map(|running| running.job.since).min()
    }

    /// Ends a job that has passed its deadline.
    pub(super) fn take_overdue(&mut self, now: Duration) -> Option<Ended<G>> {
        let is_overdue = |r: &Running<G>| r.started.saturating_add(self.deadline) <= now;
        let at = self.running.iter().position(is_overdue)?;
        let overdue = self.running.swap_remove(at);
        let ended = overdue.clone().ended(now, End::TimedOut);
        self.overdue.push(overdue);
        Some(ended)
    }

    /// Returns the result of a finished thread, if there is one.
    pub(super) fn try_returned(&mut self) -> Option<Returned> {
        self.threads.try_join_next_with_id()
    }

    /// Waits for a thread to finish; forever if there is none.
    pub(super) async fn returned(&mut self) -> Returned {
        match self.threads.join_next_with_id().await {
            Some(returned) => returned,
            None => std::future::pending().await,
        }
    }

    /// Ends the job of a finished thread.
    pub(super) fn take_returned(&mut self, now: Duration, returned: Returned) -> Option<Ended<G>> {
        let (id, end) = match returned {
            Ok((id, verdict)) => (id, End::StagesResult(Box::new(verdict))),
            Err(error) => (error.id(), end_of(error)),
        };
        let place = |jobs: &[Running<G>]| jobs.iter().position(|running| running.id == id);
        if let Some(at) = place(&self.running) {
            return Some(self.running.swap_remove(at).ended(now, end));
        }
        let at = place(&self.overdue)?;
        let late = self.overdue.swap_remove(at).ended(now, end);
        Some(Ended { late: true, ..late })
    }
}

impl<G> Running<G> {
    fn ended(self, now: Duration, end: End) -> Ended<G> {
        Ended {
            late: false,
            job: self.job,
            started: self.started,
            took: now.saturating_sub(self.started),
            progress: self.progress,
            end,
        }
    }
}

impl<G> Ended<G> {
    pub(super) fn without_thread(job: Job<G>, now: Duration) -> Self {
        Self {
            late: false,
            job,
            started: now,
            took: Duration::ZERO,
            progress: Arc::default(),
            end: End::NoThread,
        }
    }
}

fn end_of(error: JoinError) -> End {
    match error.try_into_panic() {
        Ok(payload) => End::Panicked(panic_message(&*payload)),
        // The runtime is shutting down and did not start the thread.
        Err(_) => End::NoThread,
    }
}
