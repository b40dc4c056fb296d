//! Combines several sources into one.

mod builder;
mod clashes;
mod composite;
mod memo;
mod merged;
mod part_queue;
mod plan;
mod routes;
mod shared;
mod table;
#[cfg(test)]
mod tests;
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

/// This cache combines several [`Source`]s, its *parts*. Each resource type comes from one part, or from the union of several.
///
/// Start with [`builder`](Self::builder). A part can be the reader of a cache, a source of your own, or another `MuxCache`. You write
/// to the parts, since this cache stores no resources itself. Clones share the parts.
///
/// # Before the first write
///
/// Clients get no response for a type until its part has published that type, so they keep the resources that they have. A union
/// waits for all of its parts, because clients would otherwise delete the resources of the late part. Clients also keep their resources
/// if you clear a part later.
///
/// # Unions
///
/// If several parts have a resource with the same name, the first part takes precedence. If the contents differ, this
/// is a clash, which a [`ClashObserver`] can report. A union has a label if all of its parts have the same one.
///
/// # The order of writes
///
/// If you write endpoints to one part and then a cluster to another, no stream sees the cluster without its endpoints. This guarantee
/// does not hold while writes follow each other without a pause.
///
/// # For implementers of a source
///
/// The [`View`] of a part receives the subscriptions to its types. At the end of each turn, it receives its own snapshot and the NACKs of
/// those types. A stream *settles* only when its client has ACKed or NACKed all types, so one slow type delays the settlement of all parts.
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
