//! Resources from encoded messages whose maps have a random order.

mod error;
mod schema;
mod sort;

use std::sync::{Arc, LazyLock};

use portolan_core::{Name, Resource, ResourceBuilder, TypeUrl};
use portolan_types::FILE_DESCRIPTOR_SET;

pub use self::error::MapSortError;
use self::schema::MapSchema;

static XDS: LazyLock<Arc<MapSchema>> = LazyLock::new(|| {
    let mut schema = MapSchema::default();
    let added = schema.add(FILE_DESCRIPTOR_SET);
    added.expect("the committed schema decodes, and has its imports");
    Arc::new(schema)
});

/// Turns encoded messages into resources whose versions do not depend on the order of their maps.
///
/// The version of a resource is a hash of its bytes. `prost-build` generates a `HashMap` for each map, so equal messages have
/// different bytes, and clients would receive them again after each publication. The sorter takes the bytes from any version of
/// prost or from another protobuf library, and sorts the entries of all maps by key. That includes nested messages, a
/// `google.protobuf.Struct`, and the content of an `Any`.
///
/// ```
/// use portolan_core::{Snapshot, well_known};
/// use portolan_resources::MapSorter;
/// # use prost::Message as _;
/// # let cluster = portolan_resources::build::eds_cluster("web");
///
/// // `cluster` is a message of your own generated code.
/// let resource = MapSorter::new().resource(well_known::CLUSTER, &*cluster.name, cluster.encode_to_vec())?;
/// Snapshot::builder().insert(resource)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Limits
/// The sorter changes nothing but the order of map entries, so no field is lost. A field or the content of an `Any` that its
/// descriptors lack remains as it is, and so does a message in a `bytes` field. A map in such a place still changes the version.
///
/// The descriptors of Envoy's API add 0.7 MB to a program that uses a sorter. Clones share all descriptors.
#[derive(Clone, Debug)]
pub struct MapSorter {
    schema: Arc<MapSchema>,
}

impl MapSorter {
    /// A sorter for all messages of `portolan-types`, whichever features are on, and for the well-known types that they use.
    #[must_use]
    pub fn new() -> Self {
        Self {
            schema: Arc::clone(&XDS),
        }
    }

    /// Adds the types of an encoded `FileDescriptorSet`. They replace types of the same name, so the set can have a newer version
    /// of Envoy's API.
    ///
    /// `protoc --include_imports --descriptor_set_out` writes such a set, and so does `file_descriptor_set_path` of `prost-build`.
    /// This call copies the known types, so keep the sorter instead of building one for each resource.
    ///
    /// # Errors
    /// [`MapSortError::Descriptors`] if the bytes are no descriptor set, or if a field has a type that is neither in the set
    /// nor known already.
    pub fn with_descriptors(mut self, set: &[u8]) -> Result<Self, MapSortError> {
        Arc::make_mut(&mut self.schema).add(set)?;
        Ok(self)
    }

    /// Like [`Resource::builder`], but sorts the maps in `body`, which is an encoded message of this type.
    ///
    /// # Errors
    /// [`MapSortError::UnknownType`] if the sorter has no descriptor for `type_url`. [`MapSortError::Malformed`] if the body or a
    /// message in it breaks the wire format, or if messages are nested more than 100 levels deep. The values of fields are not
    /// checked.
    pub fn resource(
        &self,
        type_url: impl Into<TypeUrl>,
        name: impl Into<Name>,
        body: impl Into<Vec<u8>>,
    ) -> Result<ResourceBuilder, MapSortError> {
        let type_url = type_url.into();
        let name = name.into();
        let mut body = body.into();
        self.sort(&type_url, &name, &mut body)?;
        Ok(Resource::builder(type_url, name, body))
    }

    /// After an error, the messages beside the malformed one are sorted all the same.
    pub(crate) fn sort(
        &self,
        type_url: &TypeUrl,
        name: &str,
        body: &mut [u8],
    ) -> Result<(), MapSortError> {
        let message = self.schema.find(type_url.message_name());
        let message = message.ok_or_else(|| MapSortError::UnknownType {
            type_url: type_url.clone(),
        })?;
        sort::maps(&self.schema, message, body).map_err(|reason| MapSortError::Malformed {
            name: name.to_owned(),
            reason,
        })
    }
}

impl Default for MapSorter {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests;
