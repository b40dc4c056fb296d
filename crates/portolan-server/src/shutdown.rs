//! Closes all streams during a time window, so that their clients do not all reconnect at once.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::spread::share_of;

/// Notifies the streams of a shutdown.
#[derive(Debug)]
pub(crate) struct Drain {
    window: watch::Sender<Option<Window>>,
    started: Arc<AtomicBool>,
}

#[derive(Clone, Copy, Debug)]
struct Window {
    start: Instant,
    length: Duration,
}

impl Drain {
    pub(crate) fn new() -> Self {
        Self {
            window: watch::Sender::new(None),
            started: Arc::default(),
        }
    }

    pub(crate) fn start(&self, length: Duration) {
        let start = Instant::now();
        self.window.send_replace(Some(Window { start, length }));
        self.started.store(true, Ordering::Release);
    }

    pub(crate) fn watch(&self, stream: u64) -> DrainWatch {
        DrainWatch {
            window: self.window.subscribe(),
            started: Arc::clone(&self.started),
            stream,
        }
    }
}

/// A stream's handle for a [`Drain`].
#[derive(Debug)]
pub(crate) struct DrainWatch {
    window: watch::Receiver<Option<Window>>,
    started: Arc<AtomicBool>,
    stream: u64,
}

impl DrainWatch {
    /// The time at which this stream has to end, if the server drains.
    pub(crate) fn ends_at(&self) -> Option<Instant> {
        // A lock would make all cores write to the same memory in each iteration of their streams.
        let window = self
            .started
            .load(Ordering::Acquire)
            .then(|| *self.window.borrow())??;
        Some(window.end_of(self.stream))
    }

    /// Whether this stream has to end now.
    pub(crate) fn is_due(&self) -> bool {
        self.ends_at().is_some_and(|end| end <= Instant::now())
    }

    /// Waits until this stream has to end. A new window replaces the current one.
    pub(crate) async fn due(&mut self) {
        loop {
            let window = *self.window.borrow_and_update();
            let changed = self.window.changed();
            let is_open = match window.map(|window| window.end_of(self.stream)) {
                Some(end) => match timeout_at(end, changed).await {
                    Err(_) => return,
                    Ok(changed) => changed.is_ok(),
                },
                None => changed.await.is_ok(),
            };
            if !is_open {
                pending::<()>().await;
            }
        }
    }
}

impl Window {
    fn end_of(self, stream: u64) -> Instant {
        let wait = share_of(self.length, stream);
        self.start.checked_add(wait).unwrap_or(self.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_shorter_window_also_applies_to_waiting_streams() {
        let drain = Drain::new();
        let mut watch = drain.watch(1);
        drain.start(Duration::from_hours(1));
        let begin = Instant::now();
        let shorten = async {
            tokio::task::yield_now().await;
            drain.start(Duration::ZERO);
        };
        tokio::join!(watch.due(), shorten);
        assert!(begin.elapsed() < Duration::from_secs(1));
    }
}
