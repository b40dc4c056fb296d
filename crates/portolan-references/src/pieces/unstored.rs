//! Reads references with or without storing them in the resources.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use portolan_core::{Facts, Reference, References, Resource, TypeUrl};

use super::{NEW, Piece, Pieces};
use crate::EnvoyReferences;

/// The reader for a caller that does not know the server's. A resource stores the result of its first reader, so [`Pieces`]
/// stores no result of this one, and reads the whole snapshot instead of using its index.
pub static UNSTORED: Unstored = Unstored(0);

/// The type of [`UNSTORED`]. The byte gives it an address of its own.
#[derive(Debug)]
pub struct Unstored(#[expect(dead_code, reason = "only its size counts")] u8);

/// The references of a snapshot with their referrers, by their targets.
pub(super) type Index<'a> = BTreeMap<Piece, Vec<(&'a Resource, Reference)>>;

impl References for Unstored {
    fn facts(&self, type_url: &TypeUrl, body: &Bytes) -> Facts {
        EnvoyReferences.facts(type_url, body)
    }

    fn addresses(&self, type_url: &TypeUrl, body: &Bytes) -> Option<Vec<String>> {
        EnvoyReferences.addresses(type_url, body)
    }
}

impl<'a> Pieces<'a> {
    /// The references of a resource. Use it instead of [`Resource::facts`] if the reader can be [`UNSTORED`].
    #[must_use]
    pub fn references<'r>(&self, resource: &'r Resource) -> Cow<'r, [Reference]> {
        if !self.is_unstored() || !resource.is_resource() {
            return resource.facts(self.references).references().into();
        }
        let facts = self.references.facts(resource.type_url(), &resource.body());
        facts.references().to_vec().into()
    }

    /// Visits the referrers of a resource in the new version, with the name that they use for it.
    pub(super) fn for_each_referrer(
        &self,
        used: &Piece,
        mut visit: impl FnMut(&Piece, &Resource, &Reference),
    ) {
        for target in self.identifiers(used) {
            if self.is_unstored() {
                // The snapshot's index would store the references in the resources.
                let index = self.index.get_or_init(|| self.build_index());
                for (referrer, reference) in index.get(&target).into_iter().flatten() {
                    visit(&target, referrer, reference);
                }
            } else {
                for referrer in
                    self.sides[NEW].referrers(self.references, &target.type_url, &target.name)
                {
                    visit(&target, referrer.resource(), referrer.reference());
                }
            }
        }
    }

    fn build_index(&self) -> Index<'a> {
        let mut index = Index::new();
        for (_, set) in self.sides[NEW].sets() {
            for resource in set.iter() {
                for reference in self.references(resource).into_owned() {
                    let referrers = index.entry(Piece::target_of(&reference)).or_default();
                    referrers.push((resource, reference));
                }
            }
        }
        index
    }

    pub(super) fn is_unstored(&self) -> bool {
        std::ptr::addr_eq(self.references, &UNSTORED)
    }
}
