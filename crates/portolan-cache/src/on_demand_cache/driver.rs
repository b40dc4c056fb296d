use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{AbortHandle, Abortable};
use futures_util::stream::{FuturesUnordered, StreamExt};
use portolan_core::GroupKey;
use portolan_core::internal::panic_message;

use super::resolution::{RequestedName, Resolution, Step, Ticket};
use super::resolutions::Resolutions;
use crate::contain::RESOLVER;

/// Number of rounds after which other tasks can run. A client can cause very many steps at once.
const ROUNDS_AT_ONCE: usize = 16;

/// Looks up the names that clients request from an [`OnDemandCache`](super::OnDemandCache), whose documentation has an example.
///
/// Return [`Resolution::found`] or [`Resolution::absent`], and [`Resolution::failed`] while your source is down.
///
/// The cache drops a lookup after the last client unsubscribed from the name, or at the
/// [deadline](super::OnDemandLimits::with_deadline). A panic fails only its own lookup.
pub trait Resolver<K>: Send + Sync + 'static {
    /// Resolves a name. The result is shared by all clients of the group.
    fn resolve(&self, requested: &RequestedName<K>) -> impl Future<Output = Resolution> + Send;

    /// The last client unsubscribed from a name whose resolution was started, so that you can free its data. Called
    /// once. Must not block. Default: does nothing.
    fn released(&self, _wanted: &RequestedName<K>) {}
}

/// Provides the time, usually of an async runtime.
pub trait Clock: Send + Sync + 'static {
    /// The time since any fixed moment.
    fn now(&self) -> Duration;

    /// Waits for this time.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send;
}

impl<K: GroupKey> Resolutions<K> {
    /// Resolves names in the current task, with as many concurrent resolutions as the limits allow. The future never
    /// completes. Dropping it also drops all resolutions.
    pub async fn run(self, resolver: impl Resolver<K>, clock: impl Clock) -> Infallible {
        let resolver = Arc::new(resolver);
        let mut running = FuturesUnordered::new();
        let mut aborts: BTreeMap<Ticket, AbortHandle> = BTreeMap::new();
        let mut alarm = Alarm::default();
        poll_fn(|cx| {
            for _ in 0..ROUNDS_AT_ONCE {
                self.register(cx.waker().clone());
                // With a publication for each result, a small group would wait behind those of a large one.
                let mut results = Vec::new();
                while let Poll::Ready(Some((ticket, outcome))) = running.poll_next_unpin(cx) {
                    // After an abort, the ticket may already belong to the next resolution.
                    if let Ok(outcome) = outcome {
                        aborts.remove(&ticket);
                        results.push((ticket, unless_panicked(outcome)));
                    }
                }
                if !results.is_empty() {
                    self.store.settle(results, clock.now());
                }
                let mut steps = self.store.take_endings();
                steps.extend(self.next(clock.now()));
                let is_idle = steps.is_empty();
                for step in steps {
                    match step {
                        Step::Resolve(ticket, requested) => {
                            let (abort, registration) = AbortHandle::new_pair();
                            aborts.insert(ticket, abort);
                            let resolver = Arc::clone(&resolver);
                            let resolved = async move { resolver.resolve(&requested).await };
                            let resolved = AssertUnwindSafe(resolved).catch_unwind();
                            let resolved = Abortable::new(resolved, registration);
                            running.push(resolved.map(move |outcome| (ticket, outcome)));
                        }
                        Step::Cancel(ticket) => abort(&mut aborts, ticket),
                        Step::Release(ticket, requested) => {
                            abort(&mut aborts, ticket);
                            RESOLVER.contain(|| resolver.released(&requested));
                        }
                    }
                }
                if is_idle && alarm.poll(cx, self.deadline(), &clock).is_pending() {
                    return Poll::Pending;
                }
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }
}

fn unless_panicked(outcome: std::thread::Result<Resolution>) -> Option<Resolution> {
    outcome
        .map_err(|payload| RESOLVER.log(&panic_message(&*payload)))
        .ok()
}

fn abort(aborts: &mut BTreeMap<Ticket, AbortHandle>, ticket: Ticket) {
    if let Some(handle) = aborts.remove(&ticket) {
        handle.abort();
    }
}

/// A timer that can be changed.
#[derive(Default)]
struct Alarm<'a>(Option<(Duration, Sleep<'a>)>);

type Sleep<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

impl<'a> Alarm<'a> {
    /// Ready at the given time. Pending without one.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        at: Option<Duration>,
        clock: &'a impl Clock,
    ) -> Poll<()> {
        let Some(at) = at else {
            self.0 = None;
            return Poll::Pending;
        };
        if self.0.as_ref().is_none_or(|(set, _)| *set != at) {
            let wait = at.saturating_sub(clock.now());
            self.0 = Some((at, Box::pin(clock.sleep(wait))));
        }
        let Some((_, sleep)) = &mut self.0 else {
            return Poll::Pending;
        };
        let rang = sleep.as_mut().poll(cx);
        if rang.is_ready() {
            self.0 = None;
        }
        rang
    }
}
