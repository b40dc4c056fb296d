use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use portolan_translator::{BoxError, Feed, ModelSource};

use crate::Watches;
use crate::kinds::follow;

/// Builds a model from objects in Kubernetes, and again after each change.
///
/// The source builds its first model when it has listed each kind. After an error it is unavailable, and lists this kind
/// again as soon as the server accepts watches. Changes of the other kinds still arrive.
///
/// The lag is the time since each kind was last known to be complete: since its list, or since the server ended a watch
/// as planned after a consistent read. It is normally 1 to 6 s, although a change arrives at once.
///
/// ```no_run
/// use kube::runtime::watcher::Config;
/// use kube::{Api, Client};
/// use portolan_kubernetes::{Endpoints, KubernetesSource, Watches};
/// use portolan_translator::{BoxError, Publisher};
///
/// # fn start(client: Client, publisher: &Publisher<Endpoints, String>) {
/// let mut watches = Watches::default();
/// let slices = watches.add(Api::all(client), Config::default());
/// let source = KubernetesSource::new(watches, move || Ok::<_, BoxError>(Endpoints::new(slices.state())));
/// let follower = publisher.follow("kubernetes", source);
/// # }
/// ```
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
        let build = &self.build;
        follow(&mut self.watches.0, &mut (), feed, |()| {
            let build = Arc::clone(build);
            move || build()
        })
        .await
    }
}

impl<M> fmt::Debug for KubernetesSource<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KubernetesSource")
            .field("watches", &self.watches)
            .finish_non_exhaustive()
    }
}
