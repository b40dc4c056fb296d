//! A resource as the stores have it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

use bytes::Bytes;
use portolan_core::{Resource, ResourceError, ResourceFailure, TypeUrl};
use prost::Message;

#[derive(Clone, Message)]
pub(super) struct StoredResource {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) version: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) body: Bytes,
    #[prost(string, repeated, tag = "4")]
    aliases: Vec<String>,
    #[prost(uint64, optional, tag = "5")]
    ttl_nanos: Option<u64>,
    #[prost(bool, tag = "6")]
    on_demand: bool,
    #[prost(int32, tag = "7")]
    failure_code: i32,
    #[prost(string, optional, tag = "8")]
    failure: Option<String>,
    /// Only set for a large route configuration in a disk store, see [`Resource::is_plain_with_hash`]. Earlier releases ignore it, and
    /// hash the body again.
    #[prost(bool, tag = "9")]
    pub(super) is_plain_with_hash: bool,
}

/// The first restored resource with each name and version. Archives that are decoded with the same value share their equal resources,
/// as the groups of a running process do.
#[derive(Debug, Default)]
pub(crate) struct RestoredResources(HashMap<(String, String), Resource>);

impl StoredResource {
    pub(super) fn of(resource: &Resource) -> Self {
        Self {
            body: resource.body(),
            ..Self::without_body(resource)
        }
    }

    pub(super) fn without_body(resource: &Resource) -> Self {
        let failure = resource.failure();
        Self {
            name: resource.name().to_string(),
            version: resource.version().to_string(),
            body: Bytes::new(),
            aliases: resource.aliases().iter().map(ToString::to_string).collect(),
            ttl_nanos: resource.ttl().map(nanos),
            on_demand: resource.on_demand(),
            failure_code: failure.map_or(0, |failure| failure.code().number().into()),
            failure: failure.map(|failure| failure.message().to_owned()),
            is_plain_with_hash: false,
        }
    }

    pub(super) fn restore(
        self,
        url: &TypeUrl,
        known: Option<&mut RestoredResources>,
    ) -> Result<Resource, ResourceError> {
        if let Some(message) = self.failure {
            let failure = ResourceFailure::from_code(self.failure_code, message)?;
            return Resource::failed(url, self.name, failure);
        }
        let mut builder = Resource::builder(url, self.name.as_str(), self.body)
            .version(self.version.as_str())
            .on_demand(self.on_demand);
        for alias in self.aliases {
            builder = builder.alias(alias);
        }
        if let Some(ttl) = self.ttl_nanos {
            builder = builder.ttl(Duration::from_nanos(ttl));
        }
        let Some(known) = known else {
            return builder.build();
        };
        match known.0.entry((self.name, self.version)) {
            Entry::Occupied(entry) => builder.build_onto(Some(entry.get())),
            Entry::Vacant(entry) => Ok(entry.insert(builder.build()?).clone()),
        }
    }
}

pub(super) fn nanos(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}
