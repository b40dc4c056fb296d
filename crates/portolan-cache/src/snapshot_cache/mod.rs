//! One snapshot for each node group.

mod changes;
mod group;
mod groups;
mod lifecycle;
mod publications;
mod reader;
mod selective_waking;
mod store;
mod subscribers;
#[cfg(test)]
mod tests;
mod view;
mod view_subscriptions;
mod wake_order;
mod writer;

use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::{DeliverySink, GroupObserver, NodeHash};

use self::groups::Groups;
pub use self::publications::PastPublication;
use self::publications::{Kept, Stored};
pub use self::reader::SnapshotCacheReader;
use self::store::SnapshotStore;
pub use self::writer::SnapshotCacheWriter;

/// This cache has one snapshot for each node group. [`split`](Self::split) returns a writer for your program, and a reader for the server.
///
/// The [`NodeHash`] determines the group of each node. Groups need no declaration: a group exists while it has a snapshot or open
/// streams. Until a group has a snapshot, its clients get no response, and keep the resources that they have.
///
/// To build snapshots only for the groups that have nodes, add an observer:
///
/// ```
/// use std::sync::Arc;
///
/// use portolan_cache::SnapshotCache;
/// use portolan_core::{GroupObserver, Node, NodeId, Peer};
///
/// #[derive(Debug)]
/// struct Fleet;
///
/// impl GroupObserver<String> for Fleet {
///     fn first_node(&self, group: &String, node: &Node, _: &Peer) {
///         println!("{group} runs {}", node.user_agent_version());
///     }
///
///     fn last_node_left(&self, group: &String) {
///         println!("{group} has no nodes");
///     }
/// }
///
/// let (writer, reader) = SnapshotCache::new(NodeId::default()).with_observer(Arc::new(Fleet)).split();
/// # drop((writer, reader));
/// ```
#[derive(Debug)]
#[must_use]
pub struct SnapshotCache<H: NodeHash> {
    node_hash: H,
    delivery_sinks: Vec<Arc<dyn DeliverySink<H::Key>>>,
    observers: Vec<Arc<dyn GroupObserver<H::Key>>>,
    stored: Stored,
    max_groups: Option<usize>,
    is_selective: bool,
    group_name: fn(&H::Key) -> String,
}

impl<H: NodeHash> SnapshotCache<H> {
    /// Creates an empty cache that assigns nodes to groups with `node_hash`.
    pub fn new(node_hash: H) -> Self {
        Self {
            node_hash,
            delivery_sinks: Vec::new(),
            observers: Vec::new(),
            max_groups: None,
            is_selective: true,
            group_name: portolan_core::node_hash::group_name,
            stored: Stored {
                sets: 8,
                publications: Kept::default(),
            },
        }
    }

    /// Adds a sink, which receives the progress of each stream. Default: none.
    ///
    /// With a sink, each publication wakes all streams of its group, unless the sink [needs only the affected
    /// streams](DeliverySink::needs_every_settlement).
    pub fn with_delivery_sink(mut self, sink: Arc<dyn DeliverySink<H::Key>>) -> Self {
        self.delivery_sinks.push(sink);
        self
    }

    /// Adds an observer, which is notified when a group gets its first node and loses its last one. Default: none.
    ///
    /// For each group, calls of `first_node` and `last_node_left` alternate and never overlap. If streams open or close
    /// during a call, the task that makes this call sends the next notification afterwards. If nodes come and go several times
    /// during one call, the observer gets only the final state.
    pub fn with_observer(mut self, observer: Arc<dyn GroupObserver<H::Key>>) -> Self {
        self.observers.push(observer);
        self
    }

    /// Makes each publication wake all streams of its group. Otherwise, a stream sleeps through a publication that changes none of
    /// its resources, so its callbacks get no `turn` call and no `Settled` event. Use this method if your callbacks wait for these.
    /// Waits for ACKs and the status do not need it.
    pub fn without_selective_waking(mut self) -> Self {
        self.is_selective = false;
        self
    }

    /// Limits the groups that clients can create. Default: no limit.
    ///
    /// If this many groups have a snapshot or a stream, the stream of a further group gets the status `RESOURCE_EXHAUSTED`.
    /// Streams that open at the same moment can exceed the limit by one group per thread. Writers are not limited.
    pub fn with_max_groups(mut self, max: usize) -> Self {
        self.max_groups = Some(max);
        self
    }

    /// Sets the name of a group on the fleet page, in commands and in stores. Different keys must have different names.
    /// Default: [`group_name`](portolan_core::node_hash::group_name).
    ///
    /// A client cannot create a group whose name has more than 16 KiB: its stream gets the status `INVALID_ARGUMENT`. Writers
    /// are not limited.
    pub fn with_group_names(mut self, name: fn(&H::Key) -> String) -> Self {
        self.group_name = name;
        self
    }

    /// Sets how many earlier sets of each type a group stores. Default: 8. With 0, there is no history.
    ///
    /// The history makes transitions safe for clients that reconnect after a change. A SotW client only sends the
    /// version of its resources, so the server needs the set with this version. For a delta client, the server needs
    /// the earlier resources to find their references.
    ///
    /// A stored set uses memory for the resources that were replaced since, up to 2 KiB for each of their chunks of at
    /// most 128 resources, and 8 bytes for each chunk. Types without references, such as endpoints and secrets, are
    /// not stored.
    pub fn with_history(mut self, sets: usize) -> Self {
        self.stored.sets = sets;
        self
    }

    /// Sets how many publications a group stores, including the current one, and the clock for their times. Default: 1,
    /// without a time, or 8 with their times in a `ControlPlane`. You can compare them or publish one again, see
    /// [`SnapshotCacheWriter::publications`].
    ///
    /// With more than 1, a group also stores as many of the last publications that changed its clusters, listeners, routes or
    /// extensions. Changes of endpoints therefore do not push them out of the history on the fleet page.
    ///
    /// A stored publication uses memory for all resources that were replaced since, and about 1 KiB.
    pub fn with_publications(mut self, max: usize, clock: fn() -> SystemTime) -> Self {
        let clock = Some(clock);
        self.stored.publications = Kept { max, clock };
        self
    }

    /// Returns the writer for publishers and the reader for servers.
    #[must_use]
    pub fn split(self) -> (SnapshotCacheWriter<H::Key>, SnapshotCacheReader<H>) {
        let mut sinks = self.delivery_sinks.iter();
        let is_selective = self.is_selective && !sinks.any(|sink| sink.needs_every_settlement());
        let store = Arc::new(SnapshotStore::new(
            self.delivery_sinks,
            self.observers,
            Groups::new(self.stored, self.group_name),
            is_selective,
        ));
        let writer = SnapshotCacheWriter::new(Arc::clone(&store));
        (
            writer,
            SnapshotCacheReader::new(self.node_hash, store, self.max_groups),
        )
    }
}
