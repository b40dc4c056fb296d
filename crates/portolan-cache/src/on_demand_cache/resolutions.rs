use std::fmt;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_core::GroupKey;

use super::resolution::{Resolution, Step, Ticket};
use super::store::OnDemandStore;

/// The names of an [`OnDemandCache`](super::OnDemandCache) that have to be resolved. No name is resolved until you call
/// [`run`](Self::run) with a [`Resolver`](super::Resolver).
// `run` and the tests repeat these steps:
//
// 1. Call `register` with a waker.
// 2. Call `next` and execute the step, until the result is `None`.
// 3. Wait until the waker is woken, the time of `deadline` is reached, or a resolution completes. Pass its result to `answer`.
pub struct Resolutions<K: GroupKey> {
    pub(super) store: Arc<OnDemandStore<K>>,
    _log: LogDrop,
}

#[doc(hidden)]
impl<K: GroupKey> Resolutions<K> {
    pub(super) fn new(store: Arc<OnDemandStore<K>>) -> Self {
        Self {
            store,
            _log: LogDrop,
        }
    }

    /// Registers a waker for the next step. Replaces the previous one.
    pub fn register(&self, waker: Waker) {
        self.store.register(waker);
    }

    /// Returns the next step. `now` is the time since any fixed moment.
    #[must_use]
    pub fn next(&self, now: Duration) -> Option<Step<K>> {
        self.store.next(now)
    }

    /// The time at which [`next`](Self::next) must be called, if nothing else happens before.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        self.store.deadline()
    }

    /// Stores the result for a name.
    pub fn answer(&self, ticket: Ticket, resolution: Resolution, now: Duration) {
        self.store.settle([(ticket, Some(resolution))], now);
    }

    /// Marks a resolution as failed because of an error in the resolver. An earlier result remains published.
    /// Otherwise, the name is unavailable until the next attempt.
    pub fn fail(&self, ticket: Ticket, now: Duration) {
        self.store.settle([(ticket, None)], now);
    }
}

impl<K: GroupKey> fmt::Debug for Resolutions<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolutions").finish_non_exhaustive()
    }
}

/// The cache outlives its `Resolutions`, and its clients then wait for new names indefinitely.
struct LogDrop;

impl Drop for LogDrop {
    fn drop(&mut self) {
        // This is no warning, because a clean shutdown drops the value too.
        tracing::info!("names are no longer resolved, because Resolutions was dropped");
    }
}
