use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

/// A client's description of itself: the `node` of its bootstrap, with an id, a cluster and metadata.
///
/// A [`NodeHash`](crate::NodeHash) reads the node to choose the client's group:
///
/// ```
/// use portolan_core::StreamError;
/// use portolan_core::node_hash::from_fn;
///
/// let by_role = from_fn(|node, _peer| {
///     let role = node.metadata().get("role").and_then(|value| value.as_str());
///     role.map(str::to_owned).ok_or_else(|| StreamError::invalid("set node.metadata.role"))
/// });
/// ```
///
/// A client can claim any node. If the node hash reads the node, a client certificate alone therefore grants no secrets. Choose the
/// group by the [`Peer`](crate::Peer) instead, or verify the node in an admission check.
///
/// The server reads the node from the first request of a stream. Later requests cannot change it.
#[derive(Clone, Default)]
pub struct Node {
    /// Each method that reveals a field must use [`claims`](Self::claims), so that `reads` misses nothing.
    claims: Claims,
    reads: Option<NodeReads>,
}

#[derive(Clone, Default, PartialEq)]
struct Claims {
    id: String,
    cluster: String,
    locality: Locality,
    metadata: BTreeMap<String, MetadataValue>,
    user_agent_name: String,
    user_agent_version: String,
    client_features: Vec<String>,
    raw: Bytes,
}

impl Node {
    /// Creates a node with this id and no other fields.
    #[must_use]
    pub fn new(id: impl Into<String>) -> Self {
        let mut node = Self::default();
        node.claims.id = id.into();
        node
    }

    /// Sets the cluster, which is the name of the proxy fleet that the node belongs to.
    #[must_use]
    pub fn with_cluster(mut self, cluster: impl Into<String>) -> Self {
        self.claims.cluster = cluster.into();
        self
    }

    /// Sets the locality.
    #[must_use]
    pub fn with_locality(mut self, locality: Locality) -> Self {
        self.claims.locality = locality;
        self
    }

    /// Sets one metadata entry.
    #[must_use]
    pub fn with_metadata(
        mut self,
        key: impl Into<String>,
        value: impl Into<MetadataValue>,
    ) -> Self {
        self.claims.metadata.insert(key.into(), value.into());
        self
    }

    /// Sets the name and version of the client program, for example `envoy` and `1.36.0`.
    #[must_use]
    pub fn with_user_agent(mut self, name: impl Into<String>, version: impl Into<String>) -> Self {
        self.claims.user_agent_name = name.into();
        self.claims.user_agent_version = version.into();
        self
    }

    /// Adds a feature that the client supports.
    #[must_use]
    pub fn with_client_feature(mut self, feature: impl Into<String>) -> Self {
        self.claims.client_features.push(feature.into());
        self
    }

    /// Sets the encoded message that the other fields were read from.
    #[doc(hidden)]
    #[must_use]
    pub fn with_raw(mut self, raw: impl Into<Bytes>) -> Self {
        self.claims.raw = raw.into();
        self
    }

    /// The id. It is empty if the client did not send one.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.claims().id
    }

    /// The cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.claims().cluster
    }

    /// The locality.
    #[must_use]
    pub fn locality(&self) -> &Locality {
        &self.claims().locality
    }

    /// The metadata, by key.
    #[must_use]
    pub fn metadata(&self) -> &BTreeMap<String, MetadataValue> {
        &self.claims().metadata
    }

    /// Name of the client program.
    #[must_use]
    pub fn user_agent_name(&self) -> &str {
        &self.claims().user_agent_name
    }

    /// Version of the client program.
    #[must_use]
    pub fn user_agent_version(&self) -> &str {
        &self.claims().user_agent_version
    }

    /// The features that the client supports. Unknown features have no effect.
    #[must_use]
    pub fn client_features(&self) -> &[String] {
        &self.claims().client_features
    }

    /// The encoded `envoy.config.core.v3.Node`, including extensions.
    ///
    /// It is only available during admission and while the group is chosen. The server drops it afterwards, because the
    /// node of an Envoy has about 60 kB.
    #[must_use]
    pub fn raw(&self) -> &Bytes {
        &self.claims().raw
    }

    /// Removes [`raw`](Self::raw) from the node.
    #[doc(hidden)]
    #[must_use]
    pub fn without_raw(mut self) -> Self {
        self.claims.raw = Bytes::new();
        self
    }

    /// A copy that records in `reads` whether any field of it, or of one of its clones, is read.
    #[doc(hidden)]
    #[must_use]
    pub fn recording_reads(&self, reads: &NodeReads) -> Self {
        Self {
            claims: self.claims().clone(),
            reads: Some(reads.clone()),
        }
    }

    /// The node for a purpose that cannot change its group, such as its status. Reads of the result are not recorded.
    #[doc(hidden)]
    #[must_use]
    pub fn unrecorded(self: &Arc<Self>) -> Arc<Self> {
        if self.reads.is_none() {
            return Arc::clone(self);
        }
        Arc::new(Self {
            claims: self.claims.clone(),
            reads: None,
        })
    }

    fn claims(&self) -> &Claims {
        if let Some(reads) = &self.reads {
            reads.0.store(true, Ordering::Release);
        }
        &self.claims
    }
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.claims() == other.claims()
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let claims = self.claims();
        f.debug_struct("Node")
            .field("id", &claims.id)
            .field("cluster", &claims.cluster)
            .field("locality", &claims.locality)
            .field("metadata", &claims.metadata)
            .field("user_agent_name", &claims.user_agent_name)
            .field("user_agent_version", &claims.user_agent_version)
            .field("client_features", &claims.client_features)
            .field("raw", &claims.raw)
            .finish()
    }
}

/// Records whether a [`Node`] was read. If a source never reads the node, the client's claims cannot choose its resources.
#[derive(Clone, Debug, Default)]
pub struct NodeReads(Arc<AtomicBool>);

impl NodeReads {
    /// Whether any field was read so far.
    #[must_use]
    pub fn any(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// The location of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Locality {
    region: String,
    zone: String,
    sub_zone: String,
}

impl Locality {
    /// Creates a locality. Each part may be empty.
    #[must_use]
    pub fn new(
        region: impl Into<String>,
        zone: impl Into<String>,
        sub_zone: impl Into<String>,
    ) -> Self {
        Self {
            region: region.into(),
            zone: zone.into(),
            sub_zone: sub_zone.into(),
        }
    }

    /// The region.
    #[must_use]
    pub fn region(&self) -> &str {
        &self.region
    }

    /// The zone.
    #[must_use]
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// The sub-zone.
    #[must_use]
    pub fn sub_zone(&self) -> &str {
        &self.sub_zone
    }
}

/// A metadata value, with the same types as in JSON.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum MetadataValue {
    /// No value.
    Null,
    /// A boolean.
    Bool(bool),
    /// A number.
    Number(f64),
    /// A string.
    String(String),
    /// A list.
    List(Vec<Self>),
    /// Values with their keys.
    Struct(BTreeMap<String, Self>),
}

impl MetadataValue {
    /// The string, if the value is one.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }
}

impl From<&str> for MetadataValue {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl From<String> for MetadataValue {
    fn from(text: String) -> Self {
        Self::String(text)
    }
}

impl From<bool> for MetadataValue {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<f64> for MetadataValue {
    fn from(value: f64) -> Self {
        Self::Number(value)
    }
}
