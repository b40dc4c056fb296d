//! Assigns nodes to groups: the trait [`NodeHash`] and ready-made implementations.
//!
//! | node hash | group key |
//! |---|---|
//! | [`NodeId`] | the node's id, so each node has its own group |
//! | [`NodeCluster`] | the node's cluster |
//! | [`NodeLocality`] | the node's region, zone or sub-zone |
//! | [`NodeMetadata`] | a string in the node's metadata |
//! | [`PeerIdentity`] | the authenticated identity of the connection |
//! | [`Constant`] | the same key for all nodes |
//! | [`from_fn`] | the result of a closure |
//!
//! You can combine them: [`map`](NodeHash::map) converts a key, [`or`](NodeHash::or) adds a fallback for nodes without
//! the required field, and a pair of node hashes returns a pair of keys.
//!
//! ```
//! use portolan_core::node_hash::{Constant, NodeCluster, NodeLocality, NodeMetadata};
//! use portolan_core::{Locality, Node, NodeHash, Peer};
//!
//! // By the role in the metadata, or else by the cluster. Each zone has its own groups.
//! let role = NodeMetadata::new("role").or(NodeCluster::default());
//! let hash = (role, NodeLocality::zone());
//!
//! let node = Node::new("n1").with_cluster("edge").with_locality(Locality::new("eu", "eu-a", "rack-3"));
//! let key = hash.key(&node, &Peer::unknown())?;
//! assert_eq!(key, ("edge".to_owned(), Locality::new("eu", "eu-a", "")));
//!
//! // If no part has a key, the error names the remedies.
//! let error = hash.key(&Node::new("n2"), &Peer::unknown()).unwrap_err();
//! assert!(error.reason().contains("node.metadata[\"role\"]"), "{error}");
//! assert!(error.reason().contains("node.cluster"), "{error}");
//! # Ok::<(), portolan_core::StreamError>(())
//! ```

mod by_node;
mod by_peer;
mod combine;
mod from_fn;
mod metadata;

use std::any::Any;
use std::fmt::Debug;
use std::hash::Hash;

use crate::{Node, Peer, StreamError};

pub use by_node::{NodeCluster, NodeId, NodeLocality};
pub use by_peer::PeerIdentity;
pub use combine::{Constant, Map, Or};
pub use from_fn::{FromFn, from_fn};
pub use metadata::NodeMetadata;

/// Identifies a node group. Every type that can be a key of a map implements it.
pub trait GroupKey: Clone + Debug + Eq + Hash + Ord + Send + Sync + 'static {}

impl<T: Clone + Debug + Eq + Hash + Ord + Send + Sync + 'static> GroupKey for T {}

/// The name of a group for people and tools: its key if that is a `String`, or else the key's `Debug` output.
#[must_use]
pub fn group_name<K: GroupKey>(key: &K) -> String {
    let text = (key as &dyn Any).downcast_ref::<String>();
    text.map_or_else(|| format!("{key:?}"), Clone::clone)
}

/// Assigns each node to a group. All nodes of a group receive the same snapshot.
///
/// A node hash is the first argument of `ControlPlane::builder` and of `SnapshotCache::new`. Most programs pass [`NodeCluster`],
/// [`NodeId`], or another one of the [module](crate::node_hash). To group nodes by a rule of your own, implement the trait:
///
/// ```
/// use portolan_core::{Node, NodeHash, Peer, StreamError};
///
/// /// All proxies of one release form a group.
/// #[derive(Debug)]
/// struct ByRelease;
///
/// impl NodeHash for ByRelease {
///     type Key = String;
///
///     fn key(&self, node: &Node, _: &Peer) -> Result<String, StreamError> {
///         match node.user_agent_version() {
///             "" => Err(StreamError::invalid("the node has no version; use a client that sends it")),
///             version => Ok(version.to_owned()),
///         }
///     }
/// }
/// ```
///
/// The server calls the node hash once per stream. The node is the client's own claim, while the transport has verified the peer.
/// Without an admission check, a client certificate therefore grants secrets only if the node hash does not read the node.
pub trait NodeHash: Debug + Send + Sync + 'static {
    /// The type that identifies a group.
    type Key: GroupKey;

    /// Returns the group of a node.
    ///
    /// # Errors
    /// An error ends the stream. The client receives the message, which should describe how the operator can solve the
    /// problem.
    fn key(&self, node: &Node, peer: &Peer) -> Result<Self::Key, StreamError>;

    /// Converts each key with a function, for example into a type of your own. Several keys may have the same result.
    ///
    /// ```
    /// use portolan_core::node_hash::{NodeCluster, NodeMetadata};
    /// use portolan_core::{Node, NodeHash, Peer};
    ///
    /// #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    /// struct Fleet {
    ///     team: String,
    ///     canary: bool,
    /// }
    ///
    /// let hash = (NodeCluster::default(), NodeMetadata::new("track"))
    ///     .map(|(team, track)| Fleet { team, canary: track == "canary" });
    ///
    /// let node = Node::new("n1").with_cluster("shop").with_metadata("track", "stable");
    /// let fleet = hash.key(&node, &Peer::unknown())?;
    /// assert_eq!(fleet, Fleet { team: "shop".to_owned(), canary: false });
    /// # Ok::<(), portolan_core::StreamError>(())
    /// ```
    fn map<K, F>(self, f: F) -> Map<Self, F>
    where
        Self: Sized,
        K: GroupKey,
        F: Fn(Self::Key) -> K + Send + Sync + 'static,
    {
        Map::new(self, f)
    }

    /// Uses another node hash if this one returns an error of kind [`StreamErrorKind::Invalid`], which means that the node
    /// lacks the required field. Other errors are final: a client cannot avoid a missing permission or identity by a
    /// claim.
    ///
    /// [`StreamErrorKind::Invalid`]: crate::StreamErrorKind::Invalid
    ///
    /// ```
    /// use portolan_core::node_hash::{Constant, NodeMetadata};
    /// use portolan_core::{Node, NodeHash, Peer};
    ///
    /// let hash = NodeMetadata::new("role").or(Constant::new("default".to_owned()));
    /// assert_eq!(hash.key(&Node::new("n1"), &Peer::unknown())?, "default");
    /// # Ok::<(), portolan_core::StreamError>(())
    /// ```
    fn or<H>(self, other: H) -> Or<Self, H>
    where
        Self: Sized,
        H: NodeHash<Key = Self::Key>,
    {
        Or::new(self, other)
    }
}
