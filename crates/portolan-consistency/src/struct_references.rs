//! The references inside a `TypedStruct` of a known type. The reader of references does not see them, so transitions
//! ignore them. A missing target is only a warning, because a newer field of the struct can make it unnecessary.

use std::collections::BTreeMap;

use portolan_core::{Name, Reference, References, Resource, TypeUrl};
use portolan_resources::reflect::with_typed_structs_converted;

/// A resource with such references, by its type and name.
pub(crate) type Referrer = (TypeUrl, Name);

/// Few resources have any, so a search goes through all of them.
#[derive(Debug, Default)]
pub(crate) struct StructReferences(BTreeMap<Referrer, Vec<Reference>>);

impl StructReferences {
    /// Returns whether the resource has any.
    pub(crate) fn add(&mut self, resource: &Resource, reader: &dyn References) -> bool {
        let Some(converted) = with_typed_structs_converted(resource) else {
            return false;
        };
        let plain = resource.facts(reader).references();
        let is_new = |reference: &&Reference| {
            let key = (reference.target(), reference.name());
            plain.iter().all(|own| (own.target(), own.name()) != key)
        };
        let all = converted.facts(reader).references().iter();
        let found: Vec<_> = all.filter(is_new).cloned().collect();
        if found.is_empty() {
            return false;
        }
        let referrer = (resource.type_url().clone(), resource.name().clone());
        self.0.insert(referrer, found);
        true
    }

    pub(crate) fn remove(&mut self, type_url: &TypeUrl, name: &Name) -> Vec<Reference> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let removed = self.0.remove(&(type_url.clone(), name.clone()));
        removed.unwrap_or_default()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (&Referrer, &Reference)> {
        let all = self.0.iter();
        all.flat_map(|(referrer, references)| references.iter().map(move |own| (referrer, own)))
    }

    pub(crate) fn have_target(&self, type_url: &TypeUrl, name: &Name) -> bool {
        self.all()
            .any(|(_, reference)| reference.target() == type_url && reference.name() == name)
    }
}
