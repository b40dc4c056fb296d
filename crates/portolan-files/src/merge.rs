use std::collections::BTreeMap;

use portolan_core::well_known::CLUSTER;
use portolan_core::{Name, Resource, Snapshot, TypeUrl};
use portolan_resources::EnvoyReferences;

use crate::{Content, Place, Problem};

/// A snapshot of the resources of several files.
#[derive(Clone, Debug)]
pub struct Merged {
    snapshot: Snapshot,
    places: BTreeMap<(TypeUrl, Name), Place>,
    conflicts: Vec<Problem>,
}

/// Merges the resources of files into one snapshot, as one node would receive them.
///
/// Equal resources are one. Of different resources with one name, the first is in the snapshot, and each other one is a
/// [conflict](Merged::conflicts).
#[must_use]
pub fn merge(files: &[Content]) -> Merged {
    let mut places: BTreeMap<(TypeUrl, Name), Place> = BTreeMap::new();
    let mut conflicts = Vec::new();
    let mut snapshot = Snapshot::builder();
    for (place, resource) in files.iter().flat_map(Content::resources) {
        let key = (resource.type_url().clone(), resource.name().clone());
        let conflict = match places.get(&key) {
            Some(_)
                if snapshot
                    .get(&key.0, &key.1)
                    .is_some_and(|first| is_repetition(first, resource)) =>
            {
                continue;
            }
            Some(first) => {
                let kind = key.0.message_name().rsplit('.').next().unwrap_or_default();
                Some(format!(
                    "{kind} {:?} is already defined differently at {first}",
                    key.1
                ))
            }
            None => snapshot
                .insert_shared(resource.clone())
                .err()
                .map(|error| error.to_string()),
        };
        match conflict {
            Some(text) => conflicts.push(Problem::new(place.clone(), text)),
            None => {
                places.insert(key, place.clone());
            }
        }
    }
    Merged {
        snapshot: snapshot.build(),
        places,
        conflicts,
    }
}

/// Whether two definitions of one name are equal, so that it does not matter which one is served.
#[must_use]
pub fn is_repetition(one: &Resource, other: &Resource) -> bool {
    (one.body(), one.ttl(), one.aliases()) == (other.body(), other.ttl(), other.aliases())
}

impl Merged {
    /// The snapshot.
    #[must_use]
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The place of a resource.
    #[must_use]
    pub fn place(&self, type_url: &TypeUrl, name: &Name) -> Option<&Place> {
        self.places.get(&(type_url.clone(), name.clone()))
    }

    /// The types that resources refer to and that no file has, with the number of references.
    ///
    /// Clients wait for these resources, so that other files can have them. Declare the types as
    /// `Checks::with_external_type` to check a part of a configuration. Clusters are never among them, since clients
    /// reject a route to a missing cluster.
    #[must_use]
    pub fn absent_types(&self) -> BTreeMap<TypeUrl, usize> {
        let references = EnvoyReferences::default();
        let sets = self.snapshot.sets().flat_map(|(_, set)| set.iter());
        let is_absent = |url: &TypeUrl| self.snapshot.set(url).is_none_or(|set| set.is_empty());
        let mut absent = BTreeMap::new();
        for resource in sets {
            for reference in resource.facts(&references).references() {
                let url = reference.target();
                if *url != CLUSTER && !reference.is_on_own_stream() && is_absent(url) {
                    *absent.entry(url.clone()).or_default() += 1;
                }
            }
        }
        absent
    }

    /// The resources that are not in the snapshot, since another one has their name.
    #[must_use]
    pub fn conflicts(&self) -> &[Problem] {
        &self.conflicts
    }
}
