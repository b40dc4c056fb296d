//! Reads references with or without storing them in the resources.

use std::borrow::Cow;
use std::collections::BTreeMap;

use portolan_core::{Reference, References, Resource, Snapshot};

use super::{NEW, Piece, Pieces};
use crate::EnvoyReferences;

/// How [`Pieces`] reads references. A resource stores the result of its first reader, and the server later uses that result.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum ReadMode<'a> {
    /// The server's reader, whose results the resources can store.
    Stored(&'a dyn References),
    /// [`EnvoyReferences`], for a caller that does not know the server's reader. [`Pieces`] stores no result, and reads the
    /// whole snapshot instead of using its index.
    Unstored,
}

/// The references of a snapshot with their referrers, by their targets.
pub(super) type Index<'a> = BTreeMap<Piece, Vec<(&'a Resource, Reference)>>;

impl<'a> Pieces<'a> {
    /// Like [`new`](Self::new), for a caller that may not know the server's reader.
    #[must_use]
    pub fn in_mode(old: &'a Snapshot, new: &'a Snapshot, mode: ReadMode<'a>) -> Self {
        match mode {
            ReadMode::Stored(references) => Self::new(old, new, references),
            ReadMode::Unstored => Self {
                is_unstored: true,
                ..Self::new(old, new, &EnvoyReferences)
            },
        }
    }

    /// The references of a resource. Use it instead of [`Resource::facts`] if the mode can be [`ReadMode::Unstored`].
    #[must_use]
    pub fn references<'r>(&self, resource: &'r Resource) -> Cow<'r, [Reference]> {
        if !self.is_unstored || !resource.is_resource() {
            return resource.facts(self.references).references().into();
        }
        let facts = self.references.facts_of(resource);
        facts.references().to_vec().into()
    }

    /// Visits the referrers of a resource in the new version, with the name that they use for it.
    pub(super) fn for_each_referrer(
        &self,
        used: &Piece,
        mut visit: impl FnMut(&Piece, &Resource, &Reference),
    ) {
        for target in self.identifiers(used) {
            if self.is_unstored {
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
}
