//! Combines several sources into one.

mod builder;
mod clashes;
mod composite;
mod memo;
mod merged;
mod part_generations;
mod part_queue;
mod plan;
mod routes;
mod shared;
mod table;
#[cfg(test)]
mod tests;
mod unions;
mod view;

use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use portolan_core::{Announced, Node, Peer, Source, StreamError, View};

pub use self::builder::MuxCacheBuilder;
pub use self::clashes::{Clash, ClashObserver};
pub use self::plan::PartId;
use self::shared::Shared;
use self::view::MuxView;

/// Combines several [`Source`]s. Each type comes from one source or from the union of several. These sources are its *parts*.
/// Publishers write to the parts, since this cache stores no data of its own. Clones share the parts.
///
/// Any source can be a part: a cache of this crate, your own source, or another `MuxCache`.
///
/// ```
/// use std::sync::Arc;
/// use std::task::Waker;
///
/// use portolan_cache::{LinearCache, MuxCache, SnapshotCache};
/// use portolan_core::well_known::{CLUSTER, ENDPOINT, SECRET};
/// use portolan_core::{Node, NodeId, Peer, Resource, Snapshot, Source};
///
/// let (config, config_reader) = SnapshotCache::new(NodeId::default()).split();
/// let (endpoints, endpoints_reader) = LinearCache::new(ENDPOINT).split();
///
/// let mut mux = MuxCache::builder();
/// let by_group = mux.part("config", Arc::new(config_reader));
/// let by_name = mux.part("endpoints", Arc::new(endpoints_reader));
/// mux.otherwise([by_group]).route(ENDPOINT, [by_name]);
/// let mux = mux.build();
///
/// let view = mux.open(&Arc::new(Node::new("edge-1")), &Peer::unknown(), Waker::noop().clone())?;
/// endpoints.upsert(Resource::builder(ENDPOINT, "web", &b"10.0.0.1"[..]))?;
/// let publication = view.load().expect("a part has a publication");
/// assert_eq!(publication.snapshot().set(&ENDPOINT).map(|set| set.len()), Some(1));
/// assert!(publication.snapshot().set(&CLUSTER).is_none(), "no clusters are published");
/// # drop(config);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Types without data
///
/// Clients keep their resources of a type until its part has published a snapshot that contains the type. For a union,
/// all parts must have published one, because clients would otherwise delete the resources of the missing parts. The
/// same applies if the data of a part is deleted later. [`View::load`] returns `None` if no part has a publication.
///
/// # Unions
///
/// If several parts have a resource with the same name, the first part takes precedence. If the contents differ, this
/// is a clash, which a [`ClashObserver`] can report. Streams that see the same data share one merged set, which is
/// updated incrementally.
///
/// The type has a label if all of its parts have the same one.
///
/// # Publications
///
/// Generations are specific to each stream. The generation increases when a part that the stream uses has a new
/// publication or was cleared. A stream reads a consistent state of all parts. If you write endpoints to one part and then a
/// cluster to another, no stream sees the cluster without its endpoints. This guarantee does not hold while writes follow each
/// other without a pause.
///
/// A part receives the events that concern it, with its own generations. Subscriptions and deliveries are passed to all
/// parts of the type, with the version of the response. Settlements are passed to all parts that the stream uses. A
/// stream only settles when all types are ACKed or NACKed, so one slow type delays the settlement for all parts. A NACK
/// is only reported to the parts of its type. Deliveries for a publication are dropped after more than 256 later ones
/// without a settlement.
#[derive(Clone)]
pub struct MuxCache {
    shared: Arc<Shared>,
}

impl MuxCache {
    /// Starts a cache without parts.
    pub fn builder() -> MuxCacheBuilder {
        MuxCacheBuilder::new()
    }
}

impl Source for MuxCache {
    /// Opens a view of each part that the node uses, and combines them.
    ///
    /// # Errors
    /// Returns the first error of a part.
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        let shared = &self.shared;
        let routes = shared.plan.routes(node, peer);
        let mut views: Vec<_> = shared.sources.iter().map(|_| None).collect();
        for part in routes.used() {
            let source = &shared.sources[*part];
            views[*part] = Some(source.open(node, peer, waker.clone())?);
        }
        Ok(Box::new(MuxView::new(Arc::clone(shared), routes, views)))
    }

    /// Shares the budget between the parts that may have outdated streams.
    fn announce(&self, budget: usize) -> Announced {
        self.shared.queue.announce(budget, &self.shared.sources)
    }

    fn register_announcer(&self, waker: Waker) {
        self.shared.queue.register(waker, &self.shared.sources);
    }
}

impl fmt::Debug for MuxCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.shared.names.iter().zip(&self.shared.sources);
        f.debug_map().entries(parts).finish()
    }
}
