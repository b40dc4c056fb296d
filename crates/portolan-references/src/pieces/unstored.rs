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

impl Pieces<'_> {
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
        let own = self.is_unstored().then(|| {
            self.index.get_or_init(|| {
                let mut index = Index::new();
                for resource in self.sides[NEW].sets().flat_map(|(_, set)| set.iter()) {
                    for to in self.references(resource).into_owned() {
                        index
                            .entry(Piece::target_of(&to))
                            .or_default()
                            .push((resource, to));
                    }
                }
                index
            })
        });
        for target in self.identifiers(used) {
            match own {
                Some(own) => {
                    let referrers = own.get(&target).into_iter().flatten();
                    referrers.for_each(|(referrer, to)| visit(&target, referrer, to));
                }
                None => self.sides[NEW]
                    .referrers(self.references, &target.type_url, &target.name)
                    .for_each(|it| visit(&target, it.resource(), it.reference())),
            }
        }
    }

    fn is_unstored(&self) -> bool {
        std::ptr::addr_eq(self.references, &UNSTORED)
    }
}
