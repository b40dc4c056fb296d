//! The types that files can contain.

use std::sync::LazyLock;

use prost_reflect::{DescriptorError, DescriptorPool, MessageDescriptor};

use crate::partial_schema;

/// The type of the xDS APIs that a type URL names.
pub(crate) fn message_type(type_url: &str) -> Option<MessageDescriptor> {
    Schema::default().find(type_url.rsplit('/').next()?)
}

/// Message types by name: those of the xDS APIs, and those of the user.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schema {
    /// Each set is a pool of its own, since the files of two sets can have equal names and different content.
    added: Vec<DescriptorPool>,
    /// Whether the pool of a found type may lack other types of the xDS APIs.
    is_partial: bool,
}

/// The newest Envoy release all of whose fields the schema has.
pub(crate) const ENVOY_VERSION: &str = "1.40";

static XDS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET)
        .expect("the committed schema decodes")
});

impl Schema {
    /// The types of the xDS APIs, of which only the found ones are decoded. That suffices to encode a message, but not to print one.
    pub(crate) fn partial() -> Self {
        Self {
            added: Vec::new(),
            is_partial: true,
        }
    }

    pub(crate) fn add(&mut self, set: &[u8]) -> Result<(), InvalidDescriptors> {
        self.added.push(DescriptorPool::decode(set)?);
        Ok(())
    }

    /// A message type by its full name. An added set has priority, since it can have a newer version of a type.
    pub(crate) fn find(&self, name: &str) -> Option<MessageDescriptor> {
        if self.is_partial
            && LazyLock::get(&XDS).is_none()
            && let Some(message) = partial_schema::find(name)
        {
            return Some(message);
        }
        self.pools().find_map(|pool| pool.get_message_by_name(name))
    }

    pub(crate) fn pools(&self) -> impl Iterator<Item = &DescriptorPool> {
        self.added.iter().rev().chain([&*XDS])
    }

    pub(crate) fn has_package(&self, name: &str) -> bool {
        let mut files = self.pools().flat_map(DescriptorPool::files);
        files.any(|file| file.package_name() == name)
    }

    /// A message type by its type URL, its full name, or the name of a resource type without its package.
    pub(crate) fn find_given(&self, given: &str) -> Result<MessageDescriptor, UnknownType> {
        let name = given.rsplit('/').next().unwrap_or(given);
        let types = portolan_core::ResourceTypes::well_known();
        let mut names = types.iter().map(|known| known.url().message_name());
        let full = names.find(|full| full.rsplit('.').next() == Some(name));
        let found = self.find(full.unwrap_or(name));
        found.ok_or_else(|| UnknownType(given.to_owned()))
    }

    /// The types of the xDS APIs.
    pub(crate) fn pool() -> &'static DescriptorPool {
        &XDS
    }

    /// A message type that each schema has.
    pub(crate) fn known(name: &'static str) -> MessageDescriptor {
        let message = XDS.get_message_by_name(name);
        message.expect("the committed schema has the types that this crate names")
    }
}

/// The bytes are not a valid `google.protobuf.FileDescriptorSet` with all imports.
#[derive(Debug, thiserror::Error)]
#[error("not a descriptor set with all its imports")]
pub struct InvalidDescriptors(#[from] DescriptorError);

/// The schema has no type of this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown type {0:?}; use a name such as Cluster or envoy.config.cluster.v3.Cluster")]
pub struct UnknownType(pub(crate) String);
