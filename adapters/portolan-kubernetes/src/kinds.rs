//! Combines the watches of several kinds into one source.

use std::convert::Infallible;
use std::fmt::{self, Debug};
use std::sync::Arc;

use futures_util::future::{BoxFuture, select_all};
use kube::runtime::watcher::Config;
use kube::{Api, Resource};
use portolan_translator::{BoxError, Feed};
use serde::de::DeserializeOwned;
use tokio::sync::Notify;

use crate::list_watch::{Changes, Health, Inbox, ListWatch};

/// A kind whose changes go into a state of type `S`.
pub(crate) trait Watch<S>: Debug + Send {
    /// Starts with a new list. The future notifies `wake` of each result.
    fn start(&mut self, wake: Arc<Notify>) -> BoxFuture<'static, Infallible>;

    /// Applies the changes since the last call, and returns whether there were any.
    fn take(&mut self, state: &mut S) -> (bool, Health);
}

pub(crate) struct Kind<K, F> {
    api: Api<K>,
    config: Config,
    inbox: Arc<Inbox<K>>,
    apply: F,
}

impl<K, F> Kind<K, F> {
    pub(crate) fn new(api: Api<K>, config: Config, apply: F) -> Self {
        Self {
            api,
            config,
            inbox: Arc::default(),
            apply,
        }
    }
}

impl<K, S, F> Watch<S> for Kind<K, F>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    F: FnMut(Changes<K>, &mut S) + Send,
{
    fn start(&mut self, wake: Arc<Notify>) -> BoxFuture<'static, Infallible> {
        self.inbox = Arc::default();
        let inbox = Arc::clone(&self.inbox);
        Box::pin(ListWatch::new(self.api.clone(), self.config.clone(), inbox, wake).run())
    }

    fn take(&mut self, state: &mut S) -> (bool, Health) {
        let (changes, health) = self.inbox.take();
        let has_changed = !changes.is_empty();
        if has_changed {
            (self.apply)(changes, state);
        }
        (has_changed, health)
    }
}

/// Omits the objects, which can be secrets.
impl<K: Resource, F> Debug for Kind<K, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.api.resource_url())
    }
}

/// Delivers a model for each batch of changes. Each kind repeats its failed requests itself, so that it does not
/// interrupt the others.
pub(crate) async fn follow<S, M, F>(
    watches: &mut [Box<dyn Watch<S>>],
    state: &mut S,
    feed: &mut Feed<M>,
    builder: impl Fn(&S) -> F,
) -> Result<Infallible, BoxError>
where
    M: Send + 'static,
    F: FnOnce() -> Result<M, BoxError> + Send + 'static,
{
    if watches.is_empty() {
        return Err("the source has no watches".into());
    }
    let wake = Arc::new(Notify::new());
    let running = select_all(watches.iter_mut().map(|one| one.start(Arc::clone(&wake))));
    let deliver = async {
        let mut has_changed = false;
        loop {
            wake.notified().await;
            let mut kinds = Vec::new();
            for watch in &mut *watches {
                let (is_new, health) = watch.take(state);
                has_changed |= is_new;
                kinds.push(health);
            }
            // Clients would delete the resources of a kind that is still missing.
            if has_changed && kinds.iter().all(|kind| kind.was_listed) {
                has_changed = false;
                let build = builder(state);
                feed.deliver(build).await;
            }
            let oldest = kinds.iter().map(|kind| kind.confirmed).min().flatten();
            if let Some(error) = kinds.iter().find_map(|kind| kind.error.as_deref()) {
                feed.report_unavailable(error);
            } else if let Some(oldest) = oldest {
                feed.confirm_until(oldest);
            }
        }
    };
    tokio::select! {
        (never, _, _) = running => match never {},
        never = deliver => never,
    }
}
