use std::collections::BTreeSet;
use std::sync::Arc;

use portolan_core::{NodeHash, Snapshot, TypeUrl};

use super::limits::OnDemandLimits;
use super::reader::OnDemandCacheReader;
use super::resolutions::Resolutions;
use super::store::OnDemandStore;
use super::writer::OnDemandCacheWriter;
use crate::SnapshotCache;

/// A cache that looks up resources when clients request them.
///
/// Use it for on-demand virtual hosts and clusters, and for other resources that are too many to send to all clients.
/// Implement a [`Resolver`](super::Resolver), [`split`](Self::split) the cache, and pass the resolver to [`Resolutions::run`]:
///
/// ```
/// use portolan_cache::{Clock, OnDemandCache, RequestedName, Resolution, Resolver, SnapshotCache};
/// use portolan_core::node_hash::NodeCluster;
/// use portolan_core::{Resource, ResourceFailure, Snapshot, well_known::CLUSTER};
///
/// # async fn query_database(_: &str) -> std::io::Result<Option<Resource>> { Ok(None) }
/// struct Catalog;
///
/// impl Resolver<String> for Catalog {
///     async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
///         match query_database(&requested.name).await {
///             Ok(Some(cluster)) => Resolution::found(cluster),
///             Ok(None) => Resolution::absent(),
///             // `absent` would make clients delete the cluster.
///             Err(_) => Resolution::failed(ResourceFailure::unavailable("the catalog is down")),
///         }
///     }
/// }
///
/// /// `base` contains the group's listeners, routes and fixed clusters. `portolan::TokioClock` is a clock.
/// async fn resolve_clusters(base: Snapshot, clock: impl Clock) {
///     let cache = OnDemandCache::new(SnapshotCache::new(NodeCluster::default()), [CLUSTER]);
///     let (writer, reader, resolutions) = cache.split();
///     let _ = writer.set(&"edge".to_owned(), base);
///     // Pass `reader` to a server.
///     resolutions.run(Catalog, clock).await;
/// }
/// ```
///
/// A name is resolved once, so call [`OnDemandCacheWriter::resolve_again`] when the source of the resolver changes.
///
/// # Published and resolved resources
///
/// The snapshot that you publish for a group is its *base*. The resolver gets the subscribed names that the base lacks, and the
/// client receives a response for a name when its lookup ends. After the last client of the group unsubscribes, the cache cancels
/// the lookup or removes the result.
///
/// A wildcard covers the base, except for [on-demand](portolan_core::Resource::on_demand) resources. It never covers a result.
///
/// # Failed lookups
///
/// Only the resolver decides that a name does not exist. A lookup that panics or exceeds a [limit](OnDemandLimits) counts as
/// [unavailable](super::Resolution::failed): clients keep their resources, and the cache tries again.
#[derive(Debug)]
#[must_use]
pub struct OnDemandCache<H: NodeHash> {
    snapshots: SnapshotCache<H>,
    types: BTreeSet<TypeUrl>,
    base: Option<Snapshot>,
    limits: OnDemandLimits,
}

impl<H: NodeHash> OnDemandCache<H> {
    /// Creates a cache that resolves names of these types. It uses the node hash, observers and delivery sinks of
    /// `snapshots`.
    pub fn new(snapshots: SnapshotCache<H>, types: impl IntoIterator<Item = TypeUrl>) -> Self {
        Self {
            snapshots,
            types: types.into_iter().collect(),
            base: None,
            limits: OnDemandLimits::default(),
        }
    }

    /// Sets the base of groups without a snapshot of their own. Default: none, so these groups receive no response
    /// until a snapshot is published.
    ///
    /// **An empty base makes a reconnecting Envoy delete its listeners and clusters.** Use one only if another source
    /// provides those resources, as with `ControlPlaneBuilder::with_fallback_source`.
    pub fn with_base(mut self, base: Snapshot) -> Self {
        self.base = Some(base);
        self
    }

    /// Sets the limits for resolving names that clients request. Default: [`OnDemandLimits::default`].
    pub fn with_limits(mut self, limits: OnDemandLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Returns the writer for publishers, the reader for servers, and the names to resolve.
    #[must_use]
    pub fn split(
        self,
    ) -> (
        OnDemandCacheWriter<H::Key>,
        OnDemandCacheReader<H>,
        Resolutions<H::Key>,
    ) {
        let (published, reader) = self.snapshots.split();
        let store = Arc::new(OnDemandStore::new(
            published,
            self.types,
            self.base,
            self.limits,
        ));
        let reader = OnDemandCacheReader::new(reader, Arc::clone(&store));
        let writer = OnDemandCacheWriter::new(Arc::clone(&store));
        (writer, reader, Resolutions::new(store))
    }
}
