//! The task that wakes streams after a change, one per server.
//!
//! Publishers only record their changes. The announcer wakes the affected streams in batches, so that neither
//! publishers nor other tasks wait for a large number of streams.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;

use portolan_core::{Announced, Source};
use tokio::task::JoinHandle;

use crate::notice::Notices;
use crate::panics::Panics;

/// Number of streams to wake before other tasks can run. Waking a stream takes about 0.2 µs.
const BUDGET: usize = 256;

/// Runs the task until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Announcer {
    task: Mutex<Option<JoinHandle<Infallible>>>,
    notices: Arc<Notices>,
}

impl Announcer {
    /// Starts the task if it is not running. If its runtime was shut down, it is started again on the current one.
    pub(crate) fn ensure_running(&self, source: &Arc<dyn Source>) {
        let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            let announce = announce(Arc::clone(source), Arc::clone(&self.notices));
            *task = Some(tokio::spawn(announce));
        }
    }

    /// The times of the notifications that the announcer is processing.
    pub(crate) fn notices(&self) -> &Arc<Notices> {
        &self.notices
    }
}

impl Drop for Announcer {
    fn drop(&mut self) {
        let task = self.task.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some(task) = task {
            task.abort();
        }
    }
}

/// The waker is registered before announcing, so that a change in between wakes this future again.
async fn announce(source: Arc<dyn Source>, notices: Arc<Notices>) -> Infallible {
    let panics = Panics::default();
    poll_fn(|cx| {
        notices.begin_round();
        let announced = panics.contain("a source that announces", || {
            source.register_announcer(notices.waker(cx.waker()));
            source.announce(BUDGET)
        });
        match announced {
            Some(Announced::More) => cx.waker().wake_by_ref(),
            _ => notices.end_round(),
        }
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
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
        assert_eq!(called.recv().await, Some(BUDGET));
        tokio::task::yield_now().await;
        assert!(called.is_empty(), "the announcer pauses after a panic");

        let waker = clumsy.waker.lock().unwrap().take();
        waker.expect("it registered").wake();
        assert_eq!(called.recv().await, Some(BUDGET));
        assert_eq!(called.recv().await, Some(BUDGET));
        tokio::task::yield_now().await;
        assert!(called.is_empty());

        drop(announcer);
        drop((source, clumsy));
        assert_eq!(called.recv().await, None, "the task has dropped the source");
    }
}
