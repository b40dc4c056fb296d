use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use portolan_core::{Announced, Node, NodeHash, Peer, Source, StreamError, StreamErrorKind, View};

use super::store::SnapshotStore;
use super::view::GroupView;

/// The maximum length of the name of a group that a client creates, in bytes. The cache, the status and the stores each keep the name
/// after the client has left. A name can combine several fields of a node, whose ID alone may have 2,048 bytes.
const MAX_GROUP_NAME: usize = 16 * 1024;

/// The reader of a [`SnapshotCache`](super::SnapshotCache), which implements [`Source`] for servers. Clones share the
/// cache.
pub struct SnapshotCacheReader<H: NodeHash> {
    node_hash: Arc<H>,
    store: Arc<SnapshotStore<H::Key>>,
    max_groups: Option<usize>,
}

impl<H: NodeHash> SnapshotCacheReader<H> {
    pub(super) fn new(
        node_hash: H,
        store: Arc<SnapshotStore<H::Key>>,
        max_groups: Option<usize>,
    ) -> Self {
        Self {
            node_hash: Arc::new(node_hash),
            store,
            max_groups,
        }
    }

    /// Opens a view, and returns it with its group.
    ///
    /// # Errors
    /// Returns the error of the [`NodeHash`].
    #[doc(hidden)]
    pub fn open_group(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<(H::Key, Box<dyn View>), StreamError> {
        let key = self.node_hash.key(node, peer)?;
        if self.store.groups().get(&key).is_none() {
            self.check_new_group(&key)?;
        }
        let (group, place) = self.store.join(&key, &node.unrecorded(), peer, waker);
        let view = GroupView::new(Arc::clone(&self.store), group, place, peer.stream_kind());
        Ok((key, Box::new(view)))
    }

    fn check_new_group(&self, key: &H::Key) -> Result<(), StreamError> {
        let groups = self.store.groups();
        if let Some(max) = self.max_groups
            && groups.len() >= max
        {
            let reason = format!("the server has reached its limit of {max} node groups");
            return Err(StreamError::new(StreamErrorKind::Exhausted, reason));
        }
        let len = groups.name(key).len();
        if len > MAX_GROUP_NAME {
            return Err(StreamError::invalid(format!(
                "the name of the node group has {len} bytes, which exceeds the limit of {MAX_GROUP_NAME}"
            )));
        }
        Ok(())
    }
}

impl<H: NodeHash> Source for SnapshotCacheReader<H> {
    /// Opens a view of the node's group. A node can have several streams.
    ///
    /// # Errors
    /// Returns the error of the [`NodeHash`], or one for [too many groups](super::SnapshotCache::with_max_groups) or for a
    /// [long group name](super::SnapshotCache::with_group_names).
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        let (_, view) = self.open_group(node, peer, waker)?;
        Ok(view)
    }

    fn announce(&self, budget: usize) -> Announced {
        self.store.announce(budget)
    }

    fn register_announcer(&self, waker: Waker) {
        self.store.register_announcer(waker);
    }
}

impl<H: NodeHash> Clone for SnapshotCacheReader<H> {
    fn clone(&self) -> Self {
        Self {
            node_hash: Arc::clone(&self.node_hash),
            store: Arc::clone(&self.store),
            max_groups: self.max_groups,
        }
    }
}

impl<H: NodeHash> fmt::Debug for SnapshotCacheReader<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotCacheReader")
            .field("node_hash", &self.node_hash)
            .field("groups", &self.store.groups().len())
            .field("streams", &self.store.streams())
            .finish()
    }
}
