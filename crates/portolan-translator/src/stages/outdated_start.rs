//! Finds out whether the last accepted model would give a new group something that the newer models have taken back.

use std::collections::BTreeSet;

use portolan_analysis::pieces::{Pieces, ReadMode};
use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT, SECRET};
use portolan_core::{Resource, ResourceSet, Snapshot};

use crate::TypeDiff;
use crate::deletion_guard::endpoint_loss;
use crate::resource_types::ENDPOINT_LIST;

/// The secrets of `start` that are not those of `newest`. Only these can be older than the ones that a running group has.
pub(super) fn kept_secrets<'a>(start: &'a Snapshot, newest: &Snapshot) -> Vec<&'a Resource> {
    let mut kept = Vec::new();
    for secret in start.set(&SECRET).into_iter().flat_map(ResourceSet::iter) {
        let current = newest.lookup(&SECRET, secret.name()).present();
        if current.is_none_or(|current| !current.same_content(secret)) {
            kept.push(secret);
        }
    }
    kept
}

/// Whether `later` has another version of a secret of `first`.
pub(super) fn replaces_secret(first: &Snapshot, later: &Snapshot, name: &str) -> bool {
    let [first, later] = [first, later].map(|side| side.lookup(&SECRET, name).present());
    later.is_some_and(|later| first.is_none_or(|first| !first.same_content(later)))
}

/// Whether a change has resources of a type that cannot pass a denial.
pub(super) fn edits_configuration(change: &[TypeDiff]) -> bool {
    let passing = [ENDPOINT, LOCALITY_ENDPOINT, ENDPOINT_LIST, SECRET];
    change.iter().any(|diff| !passing.contains(diff.type_url()))
}

/// Whether `newest` neither has nor uses a secret of `start`. The workload may have lost its right to that secret.
///
/// A secret that is still used is only missing, which can be the very mistake that the checks deny.
pub(super) fn has_revoked_secret(start: &Snapshot, newest: &Snapshot, mode: ReadMode<'_>) -> bool {
    let mut unused = BTreeSet::new();
    for secret in start.set(&SECRET).into_iter().flat_map(ResourceSet::iter) {
        let entry = newest.set(&SECRET).and_then(|set| set.held(secret.name()));
        if entry.is_none() {
            unused.insert(secret.name().clone());
        }
    }
    if unused.is_empty() {
        return false;
    }
    let change = Pieces::in_mode(start, newest, mode);
    for resource in newest.sets().flat_map(|(_, set)| set.iter()) {
        for reference in change.references(resource).iter() {
            if *reference.target() == SECRET {
                unused.remove(reference.name());
            }
        }
    }
    !unused.is_empty()
}

/// Whether an assignment of `start` differs from both the newest one and a peer's. That peer may have taken new endpoints from a
/// model in between, before a later change froze them.
///
/// `peers` is only called if an assignment differs from the newest one.
pub(super) fn has_abandoned_endpoints<Peers: Iterator<Item = Snapshot>>(
    start: &Snapshot,
    newest: &Snapshot,
    peers: impl FnOnce() -> Peers,
) -> bool {
    let (Some(own), Some(newest)) = (start.set(&ENDPOINT), newest.set(&ENDPOINT)) else {
        return false;
    };
    let frozen = Vec::from_iter(own.iter().filter(|kept| has_other_endpoints(newest, kept)));
    if frozen.is_empty() {
        return false;
    }
    // Most peers share one set.
    let mut compared = BTreeSet::new();
    for peer in peers() {
        if let Some(theirs) = peer.set(&ENDPOINT)
            && compared.insert(theirs.id())
            && frozen.iter().any(|kept| has_other_endpoints(theirs, kept))
        {
            return true;
        }
    }
    false
}

/// A missing or empty assignment does not count. One service that is deleted or scaled to zero must not stop all new pods.
fn has_other_endpoints(set: &ResourceSet, assignment: &Resource) -> bool {
    set.get(assignment.name())
        .is_some_and(|other| !other.same_content(assignment) && endpoint_loss::count(other) > 0)
}
