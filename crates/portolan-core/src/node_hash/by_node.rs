//! Node hashes that use the id, cluster or locality of a node.

use super::NodeHash;
use crate::{Locality, Node, Peer, StreamError};

/// This node hash uses `node.id` as the key of the group, so each node has a group of its own. It denies a node without an id.
///
/// A client can claim any id. Remote clients therefore receive secrets only with an admission check, which should compare the id
/// with the [`Peer`].
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct NodeId;

impl NodeHash for NodeId {
    type Key = String;

    fn key(&self, node: &Node, _: &Peer) -> Result<String, StreamError> {
        match node.id() {
            "" => Err(StreamError::invalid(
                "the node has no id; set node.id in the client's bootstrap (Envoy: or --service-node)",
            )),
            id => Ok(id.to_owned()),
        }
    }
}

/// This node hash uses `node.cluster` of the client's bootstrap as the key of the group. It denies a node without a cluster.
///
/// ```
/// use portolan_core::node_hash::NodeCluster;
/// use portolan_core::{Node, NodeHash, Peer};
///
/// let hash = NodeCluster::default();
/// let node = Node::new("n1").with_cluster("edge");
/// assert_eq!(hash.key(&node, &Peer::unknown())?, "edge");
/// # Ok::<(), portolan_core::StreamError>(())
/// ```
///
/// A client can claim any cluster. Remote clients therefore receive secrets only with an admission check, which should compare the
/// cluster with the [`Peer`].
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct NodeCluster;

impl NodeHash for NodeCluster {
    type Key = String;

    fn key(&self, node: &Node, _: &Peer) -> Result<String, StreamError> {
        match node.cluster() {
            "" => Err(StreamError::invalid(
                "the node has no cluster; set node.cluster in the client's bootstrap (Envoy: or --service-cluster)",
            )),
            cluster => Ok(cluster.to_owned()),
        }
    }
}

/// The nodes of a locality form a group. The key is the locality.
///
/// A node must have the part that determines its group, for example the zone. Broader parts may be empty. Narrower
/// parts are not in the key.
///
/// ```
/// use portolan_core::node_hash::NodeLocality;
/// use portolan_core::{Locality, Node, NodeHash, Peer};
///
/// let node = Node::new("n1").with_locality(Locality::new("eu", "eu-a", "rack-3"));
/// let zone = NodeLocality::zone().key(&node, &Peer::unknown())?;
/// assert_eq!(zone, Locality::new("eu", "eu-a", ""));
///
/// // As a string, to combine it with other strings:
/// let region = NodeLocality::region().map(|place| place.region().to_owned());
/// assert_eq!(region.key(&node, &Peer::unknown())?, "eu");
/// # Ok::<(), portolan_core::StreamError>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct NodeLocality(Granularity);

#[derive(Clone, Copy, Debug)]
enum Granularity {
    Region,
    Zone,
    SubZone,
}

impl NodeLocality {
    /// Each region is a group.
    #[must_use]
    pub const fn region() -> Self {
        Self(Granularity::Region)
    }

    /// Each zone of each region is a group.
    #[must_use]
    pub const fn zone() -> Self {
        Self(Granularity::Zone)
    }

    /// Each sub-zone of each zone is a group.
    #[must_use]
    pub const fn sub_zone() -> Self {
        Self(Granularity::SubZone)
    }
}

impl NodeHash for NodeLocality {
    type Key = Locality;

    fn key(&self, node: &Node, _: &Peer) -> Result<Locality, StreamError> {
        let place = node.locality();
        let (region, zone, sub_zone) = (place.region(), place.zone(), place.sub_zone());
        match self.0 {
            Granularity::Region if region.is_empty() => Err(StreamError::invalid(
                "the node has no region; set node.locality.region in the client's bootstrap",
            )),
            Granularity::Zone if zone.is_empty() => Err(StreamError::invalid(
                "the node has no zone; set node.locality.zone in the client's bootstrap (Envoy: or --service-zone)",
            )),
            Granularity::SubZone if sub_zone.is_empty() => Err(StreamError::invalid(
                "the node has no sub-zone; set node.locality.sub_zone in the client's bootstrap",
            )),
            Granularity::Region => Ok(Locality::new(region, "", "")),
            Granularity::Zone => Ok(Locality::new(region, zone, "")),
            Granularity::SubZone => Ok(place.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StreamErrorKind;

    fn error<H: NodeHash>(hash: &H) -> StreamError {
        hash.key(&Node::default(), &Peer::unknown()).unwrap_err()
    }

    #[test]
    fn an_error_names_the_missing_field() {
        let refusals = [
            (error(&NodeId::default()), "node.id"),
            (error(&NodeCluster::default()), "node.cluster"),
            (error(&NodeLocality::region()), "node.locality.region"),
            (error(&NodeLocality::zone()), "node.locality.zone"),
            (error(&NodeLocality::sub_zone()), "node.locality.sub_zone"),
        ];
        for (error, field) in refusals {
            assert_eq!(error.kind(), StreamErrorKind::Invalid);
            let remedy = format!("set {field} in the client's bootstrap");
            assert!(error.reason().contains(&remedy), "{error}");
        }
    }

    #[test]
    fn a_key_has_no_narrower_parts() {
        let key = |hash: NodeLocality, place: [&str; 3]| {
            let [region, zone, sub_zone] = place;
            let node = Node::default().with_locality(Locality::new(region, zone, sub_zone));
            hash.key(&node, &Peer::unknown()).ok()
        };
        let place = |region, zone, sub_zone| Some(Locality::new(region, zone, sub_zone));
        let full = ["r", "z", "s"];
        assert_eq!(key(NodeLocality::region(), full), place("r", "", ""));
        assert_eq!(key(NodeLocality::zone(), full), place("r", "z", ""));
        assert_eq!(key(NodeLocality::sub_zone(), full), place("r", "z", "s"));

        assert_eq!(
            key(NodeLocality::zone(), ["", "z", "s"]),
            place("", "z", "")
        );
        assert_eq!(key(NodeLocality::zone(), ["r", "", "s"]), None);
        // Zones with the same name in two regions are different groups.
        assert_ne!(
            key(NodeLocality::zone(), ["r1", "z", ""]),
            key(NodeLocality::zone(), ["r2", "z", ""])
        );
    }
}
