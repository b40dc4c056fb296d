use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use portolan_core::well_known::VIRTUAL_HOST;
use portolan_core::{References, Resource, ResourceSetEdit, Snapshot, Strength};

use super::part::{Part, Split};
use crate::compose::add_missing;
use crate::config::{STEERED, set_of};

/// Returns `target` with these parts as in `fallback`, or without them if `fallback` does not have them.
///
/// Requests must not fail because of the combination. Parts that depend on a withheld change are therefore withheld too, and
/// the resources that the old parts refer to are not removed.
pub(crate) fn withhold(
    target: &Snapshot,
    fallback: &Snapshot,
    parts: Vec<Part>,
    references: &dyn References,
) -> Snapshot {
    let parts: Vec<_> = with_dependents(target, fallback, parts, references)
        .into_iter()
        .collect();
    let mut sets = BTreeMap::<_, ResourceSetEdit>::new();
    let mut reverted = Vec::new();
    for parts in parts.chunk_by(|a, b| a.type_url == b.type_url && a.name == b.name) {
        let first = &parts[0];
        let set = sets
            .entry(first.url())
            .or_insert_with_key(|url| set_of(target, url).edit());
        match revert(first.resource(target), first.resource(fallback), parts) {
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

/// Reverts some parts of one resource.
fn revert(new: Option<&Resource>, old: Option<&Resource>, parts: &[Part]) -> Option<Resource> {
    let (mut split, before) = (Split::of(new), Split::of(old));
    for part in parts {
        match &part.host {
            None => split.rest.clone_from(&before.rest),
            Some(name) => {
                split.hosts.remove(name);
                split.hosts.extend(
                    before
                        .hosts
                        .get(name)
                        .map(|host| (name.clone(), host.clone())),
                );
            }
        }
    }
    match split.rest == before.rest && split.hosts == before.hosts {
        true => old.cloned(),
        false => split.join(new?),
    }
}

fn with_dependents(
    target: &Snapshot,
    fallback: &Snapshot,
    mut open: Vec<Part>,
    references: &dyn References,
) -> BTreeSet<Part> {
    let mut parts = BTreeSet::new();
    let mut moves = BTreeMap::new();
    let mut new_references = BTreeMap::new();
    while let Some(part) = open.pop() {
        if !parts.insert(part.clone()) {
            continue;
        }
        let siblings = (part.url(), part.host.as_ref().map(|_| part.name.clone()));
        let moves = moves
            .entry(siblings)
            .or_insert_with(|| moved_claims(&part, target, fallback));
        open.extend(moves.remove(&part).unwrap_or_default());
        if part.host.is_some() || part.resource(fallback).is_some() {
            continue;
        }
        for referrer in target.referrers(references, &part.url(), &part.name) {
            if STEERED.contains(referrer.type_url())
                && referrer.reference().strength() == Strength::Hard
            {
                let whole = Part::new(referrer.resource(), None);
                let hosts = new_references
                    .entry(whole.clone())
                    .or_insert_with(|| hosts_by_reference(referrer.resource(), references));
                let referrers = hosts
                    .get(&part)
                    .cloned()
                    .unwrap_or_else(|| vec![whole.clone()]);
                // In a first configuration, a referrer with one broken reference is more useful than none.
                open.extend(
                    referrers
                        .into_iter()
                        .filter(|_| !set_of(fallback, &whole.url()).is_empty()),
                );
            }
        }
    }
    parts
}

/// For each sibling of `part`, the parts with which it exchanged a domain or an address. If only one of them were withheld, the
/// domain would have no virtual host or two.
fn moved_claims(part: &Part, target: &Snapshot, fallback: &Snapshot) -> BTreeMap<Part, Vec<Part>> {
    let (new, old) = (part.claims(target), part.claims(fallback));
    let mut given_up = BTreeMap::<&Bytes, &Part>::new();
    for (owner, claims) in &old {
        let is_lost = |claim: &&Bytes| new.get(owner).is_none_or(|claims| !claims.contains(*claim));
        given_up.extend(claims.iter().filter(is_lost).map(|claim| (claim, owner)));
    }
    let mut partners = BTreeMap::<Part, Vec<Part>>::new();
    for (owner, claims) in &new {
        for former in claims
            .iter()
            .filter_map(|claim| given_up.get(claim).copied())
        {
            partners
                .entry(owner.clone())
                .or_default()
                .push(former.clone());
            partners
                .entry(former.clone())
                .or_default()
                .push(owner.clone());
        }
    }
    partners
}

/// The virtual hosts of a resource, by the resources that they refer to.
fn hosts_by_reference(
    resource: &Resource,
    references: &dyn References,
) -> BTreeMap<Part, Vec<Part>> {
    let mut hosts = BTreeMap::<Part, Vec<Part>>::new();
    for (name, bodies) in &Split::of(Some(resource)).hosts {
        for facts in bodies
            .iter()
            .map(|body| references.facts(&VIRTUAL_HOST, body))
        {
            for reference in facts.references() {
                let target = Part {
                    type_url: reference.target().to_string(),
                    name: reference.name().to_string(),
                    host: None,
                };
                hosts
                    .entry(target)
                    .or_default()
                    .push(Part::new(resource, Some(name)));
            }
        }
    }
    hosts
}
