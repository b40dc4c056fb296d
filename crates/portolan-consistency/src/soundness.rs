//! Proves that a snapshot is *sound*: it has no missing or unreferenced resource, no duplicate name and no cycle.
//!
//! The search for these findings builds an index of referrers, and makes several lookups for each reference. Most snapshots
//! have no such finding, and a merge of sorted names shows that at a fraction of the cost. A proof may fail for a sound
//! snapshot, because the search then decides. It must never succeed for another one.

use portolan_core::well_known::CLUSTER;
use portolan_core::{Name, Reference, Resource, ResourceSet, Snapshot, TypeUrl};

use crate::Checks;
use crate::change::EntryChange;
use crate::cycles::is_member;
use crate::links::{expects_referrers, is_missing};

/// A proof reads the whole snapshot, so it only follows a change of at least one in this many resources or references.
const PROOF_RATIO: usize = 8;

/// A reference, with the resource that has it.
struct Link<'a> {
    referrer: &'a Resource,
    reference: &'a Reference,
}

/// The links to the resources of one type, sorted by the name of the target.
struct LinksToType<'a> {
    target: &'a TypeUrl,
    links: Vec<Link<'a>>,
}

/// Proves a whole snapshot sound. Gives up at aliases and aggregate clusters, which duplicate names and cycles need.
pub(crate) fn proves_sound(snapshot: &Snapshot, checks: &Checks) -> bool {
    if snapshot.sets().any(|(_, set)| set.has_aliases()) {
        return false;
    }
    let by_target = links_by_target(snapshot, checks);
    let links_to = |type_url: &TypeUrl| {
        let found = by_target.iter().find(|group| group.target == type_url);
        found.map_or(&[][..], |group| &group.links)
    };
    let has_aggregate = links_to(&CLUSTER)
        .iter()
        .any(|link| *link.referrer.type_url() == CLUSTER && is_member(link.reference));
    if has_aggregate {
        return false;
    }
    let has_targets = by_target
        .iter()
        .all(|group| has_all_targets(group, snapshot, checks));
    has_targets
        && snapshot
            .sets()
            .filter(|(url, _)| expects_referrers(url, snapshot, checks))
            .all(|(url, set)| are_all_referenced(set, links_to(url), checks))
}

/// Whether a sound snapshot stays sound after this change, because the resource has the same names and references as before.
pub(crate) fn keeps_soundness(change: &EntryChange, checks: &Checks) -> bool {
    let (Some(old), Some(new)) = (&change.old, &change.new) else {
        return false;
    };
    let reader = &*checks.references;
    old.aliases() == new.aliases()
        && old.facts(reader).references() == new.facts(reader).references()
}

/// Whether the changes are so large that a new proof costs no more than a search for their effects.
pub(crate) fn is_worth_a_proof(
    changes: &[EntryChange],
    snapshot: &Snapshot,
    checks: &Checks,
) -> bool {
    let mut size = changes.len();
    for resource in changes.iter().filter_map(|change| change.new.as_ref()) {
        size += resource.facts(&*checks.references).references().len();
    }
    size * PROOF_RATIO >= snapshot.len()
}

fn links_by_target<'a>(snapshot: &'a Snapshot, checks: &Checks) -> Vec<LinksToType<'a>> {
    let mut by_target: Vec<LinksToType<'a>> = Vec::new();
    for referrer in snapshot.sets().flat_map(|(_, set)| set.iter()) {
        for reference in referrer.facts(&*checks.references).references() {
            let target = reference.target();
            let link = Link {
                referrer,
                reference,
            };
            match by_target.iter_mut().find(|group| group.target == target) {
                Some(group) => group.links.push(link),
                None => by_target.push(LinksToType {
                    target,
                    links: vec![link],
                }),
            }
        }
    }
    for group in &mut by_target {
        group.links.sort_by_key(|link| link.reference.name());
    }
    by_target
}

fn has_all_targets(group: &LinksToType<'_>, snapshot: &Snapshot, checks: &Checks) -> bool {
    let Some(set) = snapshot.set(group.target) else {
        return true;
    };
    let mut is_present = ascending_search(set.iter().map(Resource::name));
    group.links.iter().all(|link| {
        is_present(link.reference.name())
            || !is_missing(link.referrer.name(), link.reference, snapshot, checks)
    })
}

fn are_all_referenced(set: &ResourceSet, links: &[Link<'_>], checks: &Checks) -> bool {
    let mut is_referenced = ascending_search(links.iter().map(|link| link.reference.name()));
    set.iter().all(|resource| {
        is_referenced(resource.name()) || checks.is_external(resource.type_url(), resource.name())
    })
}

/// Returns a function that tells whether `sorted` has a name. It must be called with ascending names.
fn ascending_search<'a>(sorted: impl Iterator<Item = &'a Name>) -> impl FnMut(&Name) -> bool {
    let mut ahead = sorted.peekable();
    move |wanted| {
        while ahead.next_if(|name| *name < wanted).is_some() {}
        ahead.peek() == Some(&wanted)
    }
}
