use std::fmt::Debug;

use crate::{GroupKey, Node, Peer};

/// *For implementers:* Is notified when a group gets its first node and when it loses the last one. The calls run in the task of a stream
/// and must not block.
pub trait GroupObserver<K: GroupKey>: Debug + Send + Sync {
    /// `node` opened the first stream of the group, on a connection from `peer`.
    fn first_node(&self, group: &K, node: &Node, peer: &Peer);

    /// The last stream of the group ended.
    fn last_node_left(&self, group: &K);
}
