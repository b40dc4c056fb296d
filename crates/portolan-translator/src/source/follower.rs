use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Once;
use std::task::Poll;
use std::time::Duration;

use portolan_core::{GroupKey, LogLimit};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::feed::Reporter;
use super::{Feed, ModelSource, SourceState, SourceStatus};
use crate::catch_panic::catch_panic;
use crate::{BoxError, Publisher};

const FIRST_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(2);
/// An attempt that lasts this long resets the delay.
const STABLE: Duration = Duration::from_secs(10);
/// The lag from which the log has a warning, and the time between these warnings.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// The task that follows a [`ModelSource`]. The task ends when the last clone is dropped.
#[derive(Clone, Debug)]
#[must_use = "dropping the follower stops the updates"]
pub struct Follower(watch::Receiver<SourceStatus>);

impl<M: Send + Sync + 'static, G: GroupKey, D: Send + Sync + 'static> Publisher<M, G, D> {
    /// Publishes each model of a source, see [`ModelSource`]. `name` identifies the source in logs and metrics.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn follow(&self, name: &str, source: impl ModelSource<Model = M>) -> Follower {
        let (publisher, warned) = (self.clone(), Once::new());
        Follower::spawn(name, source, move |model| {
            if let Err(closed) = publisher.update(model) {
                warned.call_once(|| tracing::warn!("model not published: {closed}"));
            }
        })
    }
}

impl Follower {
    /// Like [`Publisher::follow`], but passes each valid model to `sink`, which must not block. Use it to describe the
    /// [`Change`](crate::Change), to combine several sources, or to write to another cache.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn spawn<S: ModelSource>(
        name: &str,
        source: S,
        sink: impl FnMut(S::Model) + Send + 'static,
    ) -> Self {
        let (status, receiver) = watch::channel(SourceStatus {
            state: SourceState::Loading,
            has_model: false,
            confirmed: Instant::now(),
        });
        let reporter = Reporter::new(name, status);
        let feed = Feed::new(reporter.clone(), sink);
        tokio::spawn(async move {
            tokio::select! {
                () = reporter.status.closed() => {}
                never = retry(source, feed, &reporter) => match never {},
                never = report_lag(&reporter) => match never {},
            }
        });
        Self(receiver)
    }

    /// The current status.
    #[must_use]
    pub fn status(&self) -> SourceStatus {
        self.0.borrow().clone()
    }

    /// Waits for the first valid model, without a time limit.
    pub async fn loaded(&self) {
        self.wait_for(SourceStatus::has_model).await;
    }

    /// Waits for a status that meets a condition. Checks the condition now and after each result of the source.
    pub async fn wait_for(&self, mut condition: impl FnMut(&SourceStatus) -> bool) -> SourceStatus {
        let mut receiver = self.0.clone();
        loop {
            let status = receiver.borrow_and_update().clone();
            if condition(&status) {
                return status;
            }
            if receiver.changed().await.is_err() {
                // The runtime of the task was shut down.
                return pending().await;
            }
        }
    }
}

async fn retry<S: ModelSource>(
    mut source: S,
    mut feed: Feed<S::Model>,
    reporter: &Reporter,
) -> Infallible {
    let mut delay = FIRST_DELAY;
    loop {
        let started = Instant::now();
        let Err(error) = attempt(&mut source, &mut feed).await;
        reporter.unavailable(&*error);
        if started.elapsed() >= STABLE {
            delay = FIRST_DELAY;
        }
        sleep(delay).await;
        delay = MAX_DELAY.min(delay * 2);
    }
}

async fn attempt<S: ModelSource>(
    source: &mut S,
    feed: &mut Feed<S::Model>,
) -> Result<Infallible, BoxError> {
    let mut watch = pin!(async { source.watch(feed).await });
    poll_fn(|cx| {
        catch_panic(|| watch.as_mut().poll(cx))
            .unwrap_or_else(|panic| Poll::Ready(Err(format!("panicked: {panic}").into())))
    })
    .await
}

/// Has its own timer, so that it also reports a source that hangs.
async fn report_lag(reporter: &Reporter) -> Infallible {
    let mut warned = Instant::now();
    loop {
        let status = reporter.status.borrow().clone();
        #[cfg(feature = "metrics")]
        metrics::gauge!("portolan_source_lag_seconds", "source" => reporter.name.clone())
            .set(status.lag());
        if status.lag().min(warned.elapsed()) >= WARN_EVERY {
            warned = Instant::now();
            let (source, status) = (&*reporter.name, LogLimit::cut(status));
            tracing::warn!(source, status, "model may be outdated");
        }
        sleep(Duration::from_secs(1)).await;
    }
}
