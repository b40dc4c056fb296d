//! The workers that run translations.
//!
//! A worker runs on one of the loop's [threads](crate::threads), and occupies a place in Tokio's blocking pool.
//! The loop starts it with one job, and it continues with further ones while groups are
//! queued. A task for each group would put a thread to sleep and wake it again, which costs more than a small translation.
//! After [`TIME_SLICE`] the worker returns its thread, and the loop starts another worker behind the pool's other tasks.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use portolan_core::GroupKey;
use portolan_core::internal::{catch_panic, lock};
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::config::Config;
use super::jobs::{End, Ended, Input, Jobs};
use crate::stages::Stages;
use crate::threads::Reservation;

/// After this time, a worker begins no further job. In a small pool, the program's other tasks wait for the thread, and so do the
/// other workers, whose deadlines run already.
const TIME_SLICE: Duration = Duration::from_millis(10);

/// The loop's handle of its workers. If it is dropped, each worker ends after its present job.
pub(super) struct Workers<M, G: GroupKey> {
    shared: Arc<WorkerState<M, G>>,
}

struct WorkerState<M, G: GroupKey> {
    /// Never locked during a call of a translator, a gate, an observer or the cache.
    jobs: Mutex<Jobs<M, G>>,
    wake_loop: Notify,
    stages: Arc<Stages<M, G>>,
    /// The origin of the times in `jobs`.
    epoch: Instant,
}

impl<M: Send + Sync + 'static, G: GroupKey> Workers<M, G> {
    pub(super) fn new(config: &Config, stages: Arc<Stages<M, G>>, epoch: Instant) -> Self {
        let shared = WorkerState {
            jobs: Mutex::new(Jobs::new(config)),
            wake_loop: Notify::new(),
            stages,
            epoch,
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Locks the jobs and their schedule. Between two calls, a worker can end its job and begin the next one.
    pub(super) fn jobs(&self) -> MutexGuard<'_, Jobs<M, G>> {
        lock(&self.shared.jobs)
    }

    /// Starts as many workers as the queued groups need and the limits allow. Returns the jobs for which there is no thread.
    pub(super) fn start(&self, model: &Arc<M>) -> Vec<Ended<G>> {
        let now = self.shared.epoch.elapsed();
        let mut without_thread = Vec::new();
        self.jobs().resume(model);
        loop {
            // `while let` would keep the lock during the body.
            let Some(input) = self.jobs().begin(now) else {
                break;
            };
            // The deadline of the first job runs from now, so it also ends the wait for a thread of a full pool.
            let id = input.id;
            let shared = Arc::clone(&self.shared);
            let work = move |thread| shared.work(input, thread);
            // Tokio panics if the system denies a thread.
            if catch_panic(|| self.shared.stages.threads.spawn(work)).is_err() {
                without_thread.extend(self.jobs().cancel(now, id));
            }
        }
        // If all threads hang, the queued groups are reported as not tried, so that `flush` returns and the fleet page shows the cause.
        let mut jobs = self.jobs();
        while let Some(skipped) = jobs.skip_if_stuck(now) {
            without_thread.push(skipped);
        }
        without_thread
    }

    /// Waits until the loop should take the results. It can return early.
    pub(super) async fn results(&self) {
        let has_results = self.jobs().has_results_for_loop();
        if has_results {
            // Fast workers always have new results. The loop must still let the streams on its thread send the previous ones.
            yield_now().await;
        } else {
            self.shared.wake_loop.notified().await;
        }
    }
}

impl<M, G: GroupKey> Drop for Workers<M, G> {
    fn drop(&mut self) {
        let model = lock(&self.shared.jobs).pause();
        drop(model);
    }
}

impl<M, G: GroupKey> WorkerState<M, G> {
    /// The life of a worker.
    fn work(&self, mut input: Input<M, G>, thread: Reservation) {
        let slice_end = self.epoch.elapsed() + TIME_SLICE;
        loop {
            let id = input.id;
            let end = self.run(input);
            let mut jobs = lock(&self.jobs);
            let Some(next) = jobs.continue_after(self.epoch.elapsed(), id, end, slice_end) else {
                // The lock still hides the result, so the job that follows it finds this thread idle.
                drop(thread);
                break;
            };
            input = next;
            let wakes_loop = jobs.has_results_for_loop();
            drop(jobs);
            if wakes_loop {
                self.wake_loop.notify_one();
            }
        }
        // The last result of a worker does not wait for a batch, which may never be complete.
        self.wake_loop.notify_one();
    }

    fn run(&self, input: Input<M, G>) -> End {
        // The closure owns the input, because the last owner of a model runs the user's destructor, which can panic too.
        let result = catch_panic(move || {
            let Input {
                model,
                group,
                assignment,
                progress,
                ..
            } = input;
            self.stages.run(&model, &group, &assignment, &progress)
        });
        match result {
            Ok(result) => End::StagesResult(Box::new(result)),
            Err(message) => End::Panicked(message),
        }
    }
}
