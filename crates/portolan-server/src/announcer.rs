//! The task that wakes streams after a change, one per server.
//!
//! Publishers only record their changes. The announcer wakes the affected streams in batches, so that neither
//! publishers nor other tasks wait for a large number of streams.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use portolan_core::internal::{lock, unpoisoned};
use portolan_core::{Announced, Source};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, yield_now};
use tokio::time::Instant;

use crate::notice_times::NoticeTimes;
use crate::panics::Panics;

/// The usual size of a batch for each worker thread. The state and the responses of so few streams stay in the processor's
/// cache until they are written.
const PER_WORKER: usize = 8;

/// On a busy runtime, batches grow so that they wake one stream in this time on average.
const MAX_INTERVAL: Duration = Duration::from_micros(200);

/// The largest batch. Waking a stream takes about 0.2 µs.
const MAX_BATCH: usize = 256;

/// Runs the task until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Announcer {
    task: Mutex<Option<JoinHandle<Infallible>>>,
    notices: Arc<NoticeTimes>,
}

impl Announcer {
    /// Starts the task if it is not running. If its runtime was shut down, it is started again on the current one.
    pub(crate) fn ensure_running(&self, source: &Arc<dyn Source>) {
        let mut task = lock(&self.task);
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            let announce = announce(Arc::clone(source), Arc::clone(&self.notices));
            *task = Some(tokio::spawn(announce));
        }
    }

    pub(crate) fn notices(&self) -> &Arc<NoticeTimes> {
        &self.notices
    }
}

impl Drop for Announcer {
    fn drop(&mut self) {
        let task = unpoisoned(self.task.get_mut());
        if let Some(task) = task {
            task.abort();
        }
    }
}

/// The waker is registered before announcing, so that a change in between wakes this future again.
async fn announce(source: Arc<dyn Source>, notices: Arc<NoticeTimes>) -> Infallible {
    let panics = Panics::default();
    let smallest = PER_WORKER * Handle::current().metrics().num_workers();
    let waker = notices.waker();
    let mut pause = Duration::ZERO;
    loop {
        notices.begin_round();
        let announced = panics.contain("a source that announces", || {
            source.register_announcer(waker.clone());
            source.announce(batch(smallest, pause))
        });
        if announced != Some(Announced::More) {
            notices.end_round();
            // A wait that ends at once would not let other tasks run.
            if notices.notified().now_or_never().is_none() {
                notices.notified().await;
                pause = Duration::ZERO;
                continue;
            }
        }
        let start = Instant::now();
        // Unlike a wake-up of this task, this also lets the runtime read the ACKs of the previous batch.
        yield_now().await;
        pause = start.elapsed();
    }
}

/// The number of streams to wake after other tasks ran for the time of `pause`.
fn batch(smallest: usize, pause: Duration) -> usize {
    (pause.div_duration_f32(MAX_INTERVAL) as usize)
        .max(smallest)
        .min(MAX_BATCH)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Waker;

    use portolan_core::{Node, Peer, StreamError, View};
    use tokio::sync::mpsc;

    use super::*;

    /// A source that records when it was announced, and panics the first time.
    #[derive(Debug)]
    struct Clumsy {
        calls: mpsc::UnboundedSender<usize>,
        waker: Mutex<Option<Waker>>,
        announced: Mutex<usize>,
    }

    impl Source for Clumsy {
        fn open(&self, _: &Arc<Node>, _: &Peer, _: Waker) -> Result<Box<dyn View>, StreamError> {
            Err(StreamError::denied("not for streams"))
        }

        fn announce(&self, budget: usize) -> Announced {
            let announced = {
                let mut announced = self.announced.lock().unwrap();
                *announced += 1;
                *announced
            };
            let _ = self.calls.send(budget);
            match announced {
                1 => panic!("the first time"),
                2 => Announced::More,
                _ => Announced::All,
            }
        }

        fn register_announcer(&self, waker: Waker) {
            *self.waker.lock().unwrap() = Some(waker);
        }
    }

    /// A source with a new change in each of its first thousand rounds.
    #[derive(Debug, Default)]
    struct Restless(AtomicUsize);

    impl Source for Restless {
        fn open(&self, _: &Arc<Node>, _: &Peer, _: Waker) -> Result<Box<dyn View>, StreamError> {
            Err(StreamError::denied("not for streams"))
        }

        fn announce(&self, _: usize) -> Announced {
            Announced::All
        }

        fn register_announcer(&self, waker: Waker) {
            if self.0.fetch_add(1, Ordering::Relaxed) < 1000 {
                waker.wake();
            }
        }
    }

    #[tokio::test]
    async fn continuous_changes_let_other_tasks_run_after_each_round() {
        let source = Arc::<Restless>::default();
        let mut task = Box::pin(announce(source.clone(), Arc::default()));
        for rounds in 1..=3 {
            assert!(task.as_mut().now_or_never().is_none());
            assert_eq!(source.0.load(Ordering::Relaxed), rounds);
        }
    }

    #[test]
    fn batches_grow_on_a_busy_runtime() {
        let batches = [0, 1, 10, 1000].map(|ms| batch(16, Duration::from_millis(ms)));
        assert_eq!(batches, [16, 16, 50, MAX_BATCH]);
    }

    #[tokio::test(start_paused = true)]
    async fn announcing_continues_until_all_streams_are_woken_even_after_a_panic() {
        let (calls, mut called) = mpsc::unbounded_channel();
        let clumsy = Arc::new(Clumsy {
            calls,
            waker: Mutex::default(),
            announced: Mutex::default(),
        });
        let source: Arc<dyn Source> = clumsy.clone();
        let announcer = Announcer::default();
        announcer.ensure_running(&source);
        announcer.ensure_running(&source);
        assert_eq!(called.recv().await, Some(PER_WORKER));
        yield_now().await;
        assert!(called.is_empty(), "the announcer pauses after a panic");

        let waker = clumsy.waker.lock().unwrap().take();
        waker.expect("it registered").wake();
        assert_eq!(called.recv().await, Some(PER_WORKER));
        assert_eq!(called.recv().await, Some(PER_WORKER));
        yield_now().await;
        assert!(called.is_empty());

        drop(announcer);
        drop((source, clumsy));
        assert_eq!(called.recv().await, None, "the task has dropped the source");
    }
}
