use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{StreamExt, select_all};
use portolan_translator::{BoxError, Feed, ModelSource};
use tokio::time::Instant;

use crate::Watches;
use crate::watches::Progress;

/// The maximum number of waiting events that become one model.
const MAX_BATCH: usize = 1000;
/// The time limit for one page of a list. The API server has the same limit.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Builds a model from objects in Kubernetes, and again after each change.
///
/// The source builds no model while the list of any kind is incomplete. It lists the objects again after an error or an
/// expired watch. Every 5 s it requests one object of each kind to confirm that the API server is reachable.
pub struct KubernetesSource<M> {
    watches: Watches,
    build: Arc<dyn Fn() -> Result<M, BoxError> + Send + Sync>,
}

impl<M> KubernetesSource<M> {
    /// Creates a source. `build` reads the stores of the watches, which do not change during the call. It can block.
    ///
    /// A store returns its objects in any order. Sort them, so that equal objects result in equal versions.
    pub fn new<E: Into<BoxError>>(
        watches: Watches,
        build: impl Fn() -> Result<M, E> + Send + Sync + 'static,
    ) -> Self {
        let build = Arc::new(move || build().map_err(Into::into));
        Self { watches, build }
    }
}

impl<M: Send + 'static> ModelSource for KubernetesSource<M> {
    type Model = M;

    async fn watch(&mut self, feed: &mut Feed<M>) -> Result<Infallible, BoxError> {
        // The kinds with an incomplete list, and the time of their last progress.
        let mut listing = BTreeMap::new();
        let mut streams = Vec::new();
        for (kind, watch) in self.watches.0.iter_mut().enumerate() {
            listing.insert(kind, Instant::now());
            streams.push(watch.start().map(move |progress| (kind, progress)).boxed());
        }
        let mut batches = select_all(streams).ready_chunks(MAX_BATCH).boxed();
        while let Some(batch) = batches.next().await {
            let mut has_changed = false;
            for (kind, progress) in batch {
                match progress? {
                    Progress::Listing => drop(listing.insert(kind, Instant::now())),
                    Progress::Changed => {
                        listing.remove(&kind);
                        has_changed = true;
                    }
                    Progress::Reachable => {}
                }
            }
            match listing.values().min() {
                Some(progress) if progress.elapsed() > PAGE_TIMEOUT => {
                    return Err(format!("a list made no progress for {PAGE_TIMEOUT:?}").into());
                }
                Some(_) => {}
                None if has_changed => {
                    let build = Arc::clone(&self.build);
                    feed.update(move || build()).await;
                }
                None => feed.confirm(),
            }
        }
        Err("the source has no watches".into())
    }
}

impl<M> fmt::Debug for KubernetesSource<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KubernetesSource")
            .field("watches", &self.watches)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream::{self, BoxStream};
    use portolan_translator::Follower;
    use tokio::time::sleep;

    use super::*;
    use crate::watches::Watch;

    /// A kind whose list takes this number of seconds.
    #[derive(Debug)]
    struct ListedAfter(u32);

    impl Watch for ListedAfter {
        fn start(&mut self) -> BoxStream<'_, Result<Progress, BoxError>> {
            let listed = self.0;
            let step = move |second| async move {
                sleep(Duration::from_secs(1)).await;
                Ok(if second == listed {
                    Progress::Changed
                } else {
                    Progress::Reachable
                })
            };
            stream::iter(1..).then(step).boxed()
        }
    }

    fn follow(slowest: u32) -> Follower {
        let watches = Watches(vec![
            Box::new(ListedAfter(1)),
            Box::new(ListedAfter(slowest)),
        ]);
        let source = KubernetesSource::new(watches, || Ok::<_, BoxError>(()));
        Follower::spawn("kubernetes", source, drop)
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_model_waits_for_the_lists_of_all_kinds() {
        let start = Instant::now();
        follow(20).loaded().await;
        assert_eq!(start.elapsed().as_secs(), 20);
    }

    #[tokio::test(start_paused = true)]
    async fn a_list_that_hangs_makes_the_source_unavailable() {
        let follower = follow(1000);
        sleep(PAGE_TIMEOUT * 2).await;
        let status = follower.status().to_string();
        assert_eq!(
            status,
            "unavailable, lag 120 s: a list made no progress for 60s"
        );
    }
}
