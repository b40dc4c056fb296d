use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use portolan_core::{Announced, Node, NodeHash, Peer, Source, StreamError, View};

use super::store::OnDemandStore;
use super::view::OnDemandView;
use crate::SnapshotCacheReader;

/// The reader of an [`OnDemandCache`](super::OnDemandCache), which implements [`Source`] for servers. Clones share the
/// cache.
pub struct OnDemandCacheReader<H: NodeHash> {
    snapshots: SnapshotCacheReader<H>,
    store: Arc<OnDemandStore<H::Key>>,
}

impl<H: NodeHash> OnDemandCacheReader<H> {
    pub(super) fn new(
        snapshots: SnapshotCacheReader<H>,
        store: Arc<OnDemandStore<H::Key>>,
    ) -> Self {
        Self { snapshots, store }
    }
}

impl<H: NodeHash> Source for OnDemandCacheReader<H> {
    /// Opens a view of the node's group.
    ///
    /// # Errors
    /// Returns the error of the [`NodeHash`].
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        let (group, view) = self.snapshots.open_group(node, peer, waker)?;
        Ok(Box::new(OnDemandView::new(
            Arc::clone(&self.store),
            group,
            view,
        )))
    }

    fn announce(&self, budget: usize) -> Announced {
        self.snapshots.announce(budget)
    }

    fn register_announcer(&self, waker: Waker) {
        self.snapshots.register_announcer(waker);
    }
}

impl<H: NodeHash> Clone for OnDemandCacheReader<H> {
    fn clone(&self) -> Self {
        Self {
            snapshots: self.snapshots.clone(),
            store: Arc::clone(&self.store),
        }
    }
}

impl<H: NodeHash> fmt::Debug for OnDemandCacheReader<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OnDemandCacheReader")
            .field("snapshots", &self.snapshots)
            .finish_non_exhaustive()
    }
}
