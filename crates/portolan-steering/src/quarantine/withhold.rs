use std::collections::BTreeMap;

use portolan_core::{References, Resource, ResourceSetEdit, Snapshot};

use super::part::{Part, Split};
use super::units::Units;
use crate::compose::add_missing;
use crate::config::{STEERED, set_of};

/// Returns `target` with the [units](Units) of these parts as in `fallback`, or without the parts that `fallback` does not have. The
/// resources that the old parts refer to are not removed.
pub(crate) fn withhold(
    target: &Snapshot,
    fallback: &Snapshot,
    parts: Vec<Part>,
    references: &dyn References,
) -> Snapshot {
    let parts: Vec<_> = Units::new(target, fallback, references)
        .changed_members(parts)
        .into_iter()
        .collect();
    let mut sets = BTreeMap::<_, ResourceSetEdit>::new();
    let mut reverted = Vec::new();
    for parts in parts.chunk_by(|a, b| a.type_url == b.type_url && a.name == b.name) {
        let first = &parts[0];
        let set = sets
            .entry(first.url())
            .or_insert_with_key(|url| set_of(target, url).edit());
        // An entry can also be the name of a resource that a store left out.
        let old = set_of(fallback, &first.url()).held(&first.name).cloned();
        match revert(first.resource(target), old, parts) {
            Some(resource) => {
                reverted.push(resource.clone());
                set.upsert(resource)
            }
            None => set.remove(&first.name),
        };
    }
    let snapshot = target.with_sets(sets.into_iter().map(|(url, set)| (url, set.finish())));
    add_missing(&snapshot, reverted, &[fallback], references, |reference| {
        STEERED.contains(reference.target())
    })
}

/// Reverts some parts of one resource. The parts are sorted, so the whole resource comes first.
fn revert(new: Option<&Resource>, old: Option<Resource>, parts: &[Part]) -> Option<Resource> {
    if parts[0].host.is_none() || old.as_ref().is_some_and(Resource::is_pending) {
        return old;
    }
    let (mut split, before) = (Split::of(new), Split::of(old.as_ref()));
    for name in parts.iter().flat_map(|part| &part.host) {
        split.hosts.remove(name);
        split.hosts.extend(
            before
                .hosts
                .get(name)
                .map(|host| (name.clone(), host.clone())),
        );
    }
    match split.rest == before.rest && split.hosts == before.hosts {
        true => old,
        false => split.join(new?),
    }
}
