//! Finds the clusters whose meaning a denied snapshot may have changed.

use std::collections::BTreeSet;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, LOCALITY_ENDPOINT, ROUTE, SECRET};
use portolan_core::{Name, References as _, Resource, Snapshot, TypeUrl};
use portolan_references::EnvoyReferences;

use super::references_of;
use crate::{Proposal, wire};

/// `RouteConfiguration.virtual_hosts`.
const VIRTUAL_HOSTS: &[u64] = &[2];
/// `Listener.filter_chains` and `Listener.default_filter_chain`.
const FILTER_CHAINS: &[u64] = &[3, 25];

/// The names of the assignments of each cluster that the snapshot changes, or to which a changed part refers.
pub(super) fn assignments<G>(previous: &Snapshot, denied: &Proposal<'_, G>) -> BTreeSet<Name> {
    let mut unvisited: Vec<_> = clusters(previous, denied).into_iter().collect();
    let (mut visited, mut assignments) = (BTreeSet::new(), BTreeSet::new());
    while let Some(cluster) = unvisited.pop() {
        if !visited.insert(cluster.clone()) {
            continue;
        }
        let sides = [previous, denied.next()].map(|side| side.lookup(&CLUSTER, &cluster).present());
        let references: Vec<_> = sides
            .into_iter()
            .flatten()
            .flat_map(references_of)
            .collect();
        let names = |target: TypeUrl| {
            let references = references.iter().filter(move |to| *to.target() == target);
            references.map(|to| to.name().clone())
        };
        // Requests for an aggregate cluster reach its members.
        unvisited.extend(names(CLUSTER));
        match names(ENDPOINT).next() {
            Some(_) => assignments.extend(names(ENDPOINT)),
            // A cluster from the bootstrap or from another source requests its own name by default.
            None => drop(assignments.insert(cluster)),
        }
    }
    assignments
}

fn clusters<G>(previous: &Snapshot, denied: &Proposal<'_, G>) -> BTreeSet<Name> {
    let mut clusters = BTreeSet::new();
    for difference in denied.differences() {
        let url = &difference.type_url;
        if [&ENDPOINT, &LOCALITY_ENDPOINT, &SECRET].contains(&url) {
            continue;
        }
        let changed = difference.upserts().map(Resource::name);
        for name in changed.chain(difference.lost()) {
            if *url == CLUSTER {
                clusters.insert(name.clone());
                continue;
            }
            let [before, after] = [previous, denied.next()].map(|side| {
                let resource = side.lookup(url, name).present();
                resource.map(parts).unwrap_or_default()
            });
            for part in before.symmetric_difference(&after) {
                let facts = EnvoyReferences::default().facts(url, &part.clone().into());
                clusters.extend(facts.references_to(&CLUSTER).cloned());
            }
        }
    }
    clusters
}

/// Splits a resource into its virtual hosts or filter chains, and the rest. Each part is a valid message of the
/// resource's type, so it has references like a resource. Other and malformed resources are a single part.
fn parts(resource: &Resource) -> BTreeSet<Vec<u8>> {
    let body = resource.body();
    let numbers = match resource.type_url() {
        url if *url == ROUTE => VIRTUAL_HOSTS,
        url if *url == LISTENER => FILTER_CHAINS,
        _ => &[],
    };
    let (mut parts, mut rest, mut read) = (BTreeSet::new(), Vec::new(), 0);
    for field in wire::fields(&body) {
        read += field.encoded.len();
        match numbers.contains(&field.number) {
            true => drop(parts.insert(field.encoded.to_vec())),
            false => rest.extend(field.encoded),
        }
    }
    if read < body.len() {
        return BTreeSet::from([body.to_vec()]);
    }
    parts.insert(rest);
    parts
}
