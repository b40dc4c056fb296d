use std::collections::BTreeMap;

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
/// A client can claim any node. To decide who gets a secret, use the [`Peer`](crate::Peer) instead.
///
/// The server reads the node from the first request of a stream. Later requests cannot change it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Node {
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
        Self {
            id: id.into(),
            ..Self::default()
        }
    }

    /// Sets the cluster, which is the name of the proxy fleet that the node belongs to.
    #[must_use]
    pub fn with_cluster(mut self, cluster: impl Into<String>) -> Self {
        self.cluster = cluster.into();
        self
    }

    /// Sets the locality.
    #[must_use]
    pub fn with_locality(mut self, locality: Locality) -> Self {
        self.locality = locality;
        self
    }

    /// Sets one metadata entry.
    #[must_use]
    pub fn with_metadata(
        mut self,
        key: impl Into<String>,
        value: impl Into<MetadataValue>,
    ) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// Sets the name and version of the client program, for example `envoy` and `1.36.0`.
    #[must_use]
    pub fn with_user_agent(mut self, name: impl Into<String>, version: impl Into<String>) -> Self {
        self.user_agent_name = name.into();
        self.user_agent_version = version.into();
        self
    }

    /// Adds a feature that the client supports.
    #[must_use]
    pub fn with_client_feature(mut self, feature: impl Into<String>) -> Self {
        self.client_features.push(feature.into());
        self
    }

    /// Sets the encoded message that the other fields were read from.
    #[doc(hidden)]
    #[must_use]
    pub fn with_raw(mut self, raw: impl Into<Bytes>) -> Self {
        self.raw = raw.into();
        self
    }

    /// The id. It is empty if the client did not send one.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The locality.
    #[must_use]
    pub fn locality(&self) -> &Locality {
        &self.locality
    }

    /// The metadata, by key.
    #[must_use]
    pub fn metadata(&self) -> &BTreeMap<String, MetadataValue> {
        &self.metadata
    }

    /// Name of the client program.
    #[must_use]
    pub fn user_agent_name(&self) -> &str {
        &self.user_agent_name
    }

    /// Version of the client program.
    #[must_use]
    pub fn user_agent_version(&self) -> &str {
        &self.user_agent_version
    }

    /// The features that the client supports. Unknown features have no effect.
    #[must_use]
    pub fn client_features(&self) -> &[String] {
        &self.client_features
    }

    /// The encoded `envoy.config.core.v3.Node`, including extensions.
    ///
    /// It is only available during admission and while the group is chosen. The server drops it afterwards, because the
    /// node of an Envoy has about 60 kB.
    #[must_use]
    pub fn raw(&self) -> &Bytes {
        &self.raw
    }

    /// Removes [`raw`](Self::raw) from the node.
    #[doc(hidden)]
    #[must_use]
    pub fn without_raw(mut self) -> Self {
        self.raw = Bytes::new();
        self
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
