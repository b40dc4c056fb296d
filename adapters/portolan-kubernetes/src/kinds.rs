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

/// A kind whose changes go into a batch of type `B`.
pub(crate) trait Watch<B>: Debug + Send {
    /// Starts with a new list. The future notifies `wake` of each result.
    fn start(&mut self, wake: Arc<Notify>) -> BoxFuture<'static, Infallible>;

    /// Applies the changes since the last call, and returns whether there were any.
    fn take(&mut self, batch: &mut B) -> (bool, Health);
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

impl<K, B, F> Watch<B> for Kind<K, F>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    F: FnMut(Changes<K>, &mut B) + Send,
{
    fn start(&mut self, wake: Arc<Notify>) -> BoxFuture<'static, Infallible> {
        self.inbox = Arc::default();
        let inbox = Arc::clone(&self.inbox);
        Box::pin(ListWatch::new(self.api.clone(), self.config.clone(), inbox, wake).run())
    }

    fn take(&mut self, batch: &mut B) -> (bool, Health) {
        let (changes, health) = self.inbox.take();
        let has_changed = !changes.is_empty();
        if has_changed {
            (self.apply)(changes, batch);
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
pub(crate) async fn follow<B, M, F>(
    watches: &mut [Box<dyn Watch<B>>],
    feed: &mut Feed<M>,
    builder: impl Fn(B) -> F,
) -> Result<Infallible, BoxError>
where
    B: Default,
    M: Send + 'static,
    F: FnOnce() -> Result<M, BoxError> + Send + 'static,
{
    if watches.is_empty() {
        return Err("the source has no watches".into());
    }
    let wake = Arc::new(Notify::new());
    let running = select_all(watches.iter_mut().map(|one| one.start(Arc::clone(&wake))));
    let deliver = async {
        let mut batch = None;
        loop {
            wake.notified().await;
            let (mut kinds, mut has_changed) = (Vec::new(), batch.is_some());
            let mut changes = batch.take().unwrap_or_default();
            for watch in &mut *watches {
                let (is_new, health) = watch.take(&mut changes);
                has_changed |= is_new;
                kinds.push(health);
            }
            // Clients would delete the resources of a kind that is still missing.
            match (has_changed, kinds.iter().all(|kind| kind.was_listed)) {
                (true, true) => feed.deliver(builder(changes)).await,
                (true, false) => batch = Some(changes),
                (false, _) => {}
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
