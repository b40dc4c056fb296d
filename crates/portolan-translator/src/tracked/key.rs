use portolan_core::{Name, Resource, TypeUrl};

/// Identifies a resource in a snapshot.
pub(crate) type Key = (TypeUrl, Name);

pub(super) fn key_of(resource: &Resource) -> Key {
    (resource.type_url().clone(), resource.name().clone())
}
