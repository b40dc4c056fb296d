use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::{Arc, Once, Weak};
use std::task::Poll;
use std::time::{Duration, SystemTime};

use portolan_core::GroupKey;
use portolan_core::internal::{LogLimit, catch_panic};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::feed::Reporter;
use super::read_requests::ReadRequests;
use super::status::HeldBack;
use super::status::MAX_LAG;
use super::{Feed, ModelSource, SourceState, SourceStatus};
#[cfg(feature = "metrics")]
use crate::problem::metrics::record_source;
use crate::{BoxError, Problem, Publisher, hook_log};

const FIRST_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(2);
/// An attempt that lasts this long resets the delay. The documentation of `ModelSource::watch` states these three times.
const STABLE: Duration = Duration::from_secs(10);

/// The task that follows a [`ModelSource`]. Dropping the last clone ends the task, and logs the source at the INFO level.
#[derive(Clone, Debug)]
#[must_use = "dropping the follower stops the updates"]
pub struct Follower(Arc<Followed>);

#[derive(Debug)]
struct Followed {
    name: Arc<str>,
    status: watch::Receiver<SourceStatus>,
    requests: Arc<ReadRequests>,
}

/// A source in the status of a loop. It does not keep the follower running.
#[derive(Clone, Debug)]
pub(crate) struct ShownFollower(Weak<Followed>);

impl ShownFollower {
    pub(crate) fn is_followed(&self) -> bool {
        self.0.strong_count() > 0
    }

    pub(crate) fn is(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }

    pub(crate) fn problem(&self) -> Option<Problem> {
        let source = self.0.upgrade()?;
        let status = source.status.borrow().clone();
        let (cause, reason) = status.problem()?;
        let mut problem = Problem::new(cause, Arc::clone(&source.name), reason, status.lag());
        problem.since = status.confirmed_at;
        problem.withheld = status.held_back.frozen();
        problem.groups = status.held_back.groups;
        Some(problem)
    }

    /// Requests a read, and returns a future for the first result that has each change from before this call. Its output is the name
    /// and the state of the source, or `None` if the source is no longer followed.
    pub(crate) fn read_again(
        &self,
    ) -> impl Future<Output = Option<(Arc<str>, SourceState)>> + Send + use<> {
        let mut since = Instant::now();
        let follower = self.0.upgrade().map(Follower);
        let request = follower
            .as_ref()
            .map(|follower| follower.0.requests.request());
        async move {
            let follower = follower?;
            let requests = &follower.0.requests;
            let mut results = 0;
            let has_each_change = |status: &SourceStatus| {
                if requests.begun().is_some() {
                    return status.answered >= request;
                }
                // This source reads at its own pace. The read behind its first result may have started before the call.
                if status.read > since {
                    since = status.read;
                    results += 1;
                }
                results == 2 || matches!(status.state, SourceState::Unavailable(_))
            };
            let status = follower.wait_for(has_each_change).await;
            Some((Arc::clone(&follower.0.name), status.state))
        }
    }
}

impl<M: Send + Sync + 'static, G: GroupKey> Publisher<M, G> {
    /// Publishes each model of a source, see [`ModelSource`]. `name` identifies the source in logs, in metrics
    /// and on the fleet page.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn follow(&self, name: &str, source: impl ModelSource<Model = M>) -> Follower {
        let publisher = self.clone();
        let warned = Once::new();
        let follower = Follower::spawn(name, source, move |model| {
            if let Err(closed) = publisher.update(model) {
                warned.call_once(|| tracing::warn!("model not published: {closed}"));
            }
        });
        self.show_source(&follower);
        follower
    }

    /// Adds a source from [`Follower::spawn`] to the [status](Self::status), and so to the fleet page, until its
    /// follower is dropped. [`follow`](Self::follow) does this itself.
    pub fn show_source(&self, follower: &Follower) {
        self.status_store
            .add_source(ShownFollower(Arc::downgrade(&follower.0)));
    }
}

impl Follower {
    /// Like [`Publisher::follow`], but passes each valid model to `sink`, which must not block. Use it to describe the
    /// [`Change`](crate::Change), to combine several sources, or to write to another cache. Pass the result to
    /// [`Publisher::show_source`], so that the fleet page shows the problems of the source.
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
            confirmed_at: SystemTime::now(),
            read: Instant::now(),
            answered: None,
            held_back: HeldBack::default(),
        });
        let reporter = Reporter::new(name, status);
        let feed = Feed::new(reporter.clone(), sink);
        let requests = feed.requests();
        tokio::spawn(async move {
            tokio::select! {
                () = reporter.status.closed() => hook_log::follower_dropped(&reporter.name),
                never = retry(source, feed, &reporter) => match never {},
                never = report_lag(&reporter) => match never {},
            }
            // An alert must not outlive its source.
            #[cfg(feature = "metrics")]
            record_source(&reporter.name, Duration::ZERO, None);
        });
        Self(Arc::new(Followed {
            name: name.into(),
            status: receiver,
            requests,
        }))
    }

    /// The current status.
    #[must_use]
    pub fn status(&self) -> SourceStatus {
        self.0.status.borrow().clone()
    }

    /// Waits for the first valid model, without a time limit.
    pub async fn loaded(&self) {
        self.wait_for(SourceStatus::has_model).await;
    }

    /// Waits for a status that meets a condition. Checks the condition now and after each result of the source.
    pub async fn wait_for(&self, mut condition: impl FnMut(&SourceStatus) -> bool) -> SourceStatus {
        let mut receiver = self.0.status.clone();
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
        let Err(error) = attempt(&mut source, &mut feed, reporter).await;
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
    reporter: &Reporter,
) -> Result<Infallible, BoxError> {
    let mut watch = pin!(async { source.watch(feed).await });
    poll_fn(|cx| {
        catch_panic(|| watch.as_mut().poll(cx))
            .unwrap_or_else(|panic| Poll::Ready(Err(reporter.panicked(&panic))))
    })
    .await
}

/// Has its own timer, so that it also reports a source that hangs.
async fn report_lag(reporter: &Reporter) -> Infallible {
    let mut warned = Instant::now();
    loop {
        let status = reporter.status.borrow().clone();
        #[cfg(feature = "metrics")]
        record_source(
            &reporter.name,
            status.lag(),
            status.problem().map(|(cause, _)| cause),
        );
        if status.lag().min(warned.elapsed()) >= MAX_LAG {
            warned = Instant::now();
            let source = &*reporter.name;
            let status = LogLimit::cut(status);
            tracing::warn!(source, status, "model may be outdated");
        }
        sleep(Duration::from_secs(1)).await;
    }
}
