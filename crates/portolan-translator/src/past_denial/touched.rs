//! Finds the clusters whose meaning a denied snapshot may have changed.

use std::collections::BTreeSet;

use portolan_core::internal::protobuf;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, LOCALITY_ENDPOINT, ROUTE, SECRET,
    VIRTUAL_HOST,
};
use portolan_core::{Name, Reference, References as _, Resource, ResourceSet, Snapshot, TypeUrl};
use portolan_references::EnvoyReferences;

use super::references_of;
use crate::Proposal;

/// `RouteConfiguration.virtual_hosts`.
const VIRTUAL_HOSTS: &[u32] = &[2];
/// `Listener.filter_chains` and `Listener.default_filter_chain`.
const FILTER_CHAINS: &[u32] = &[3, 25];
/// `VirtualHost.domains`.
const DOMAINS: u32 = 2;
/// `FilterChain.filter_chain_match`.
const CHAIN_MATCH: u32 = 1;

/// An encoded piece of a resource, see [`parts`].
type Part = Vec<u8>;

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

/// The clusters that the snapshot changes, and those that requests reach through a part that it changes.
///
/// A model can move a cluster to a private backend and add the filter that protects it. The filter can be anywhere on the way of
/// a request, so the search follows the references of a changed part down to the clusters.
fn clusters<G>(previous: &Snapshot, denied: &Proposal<'_, G>) -> BTreeSet<Name> {
    let (mut clusters, mut unvisited) = (BTreeSet::new(), Vec::new());
    for difference in denied.differences() {
        let url = &difference.type_url;
        if [&ENDPOINT, &LOCALITY_ENDPOINT, &SECRET].contains(&url) {
            continue;
        }
        let changed = difference.upserts().map(Resource::name);
        let changed: BTreeSet<_> = changed.chain(difference.lost()).collect();
        if *url == CLUSTER {
            clusters.extend(changed.into_iter().cloned());
            continue;
        }
        if *url == EXTENSION_CONFIG {
            unvisited.extend(beside_filters(previous, &changed));
        }
        for name in changed {
            let [before, after] = [previous, denied.next()].map(|side| {
                let resource = side.lookup(url, name).present();
                resource.map(parts).unwrap_or_default()
            });
            let changed = before.symmetric_difference(&after);
            for part in changed.chain(overshadowed(url, &before, &after)) {
                unvisited.extend(references_in(url, part));
            }
            // The settings of a route configuration, such as an access rule, apply to all its virtual hosts.
            let mut changed = before.symmetric_difference(&after);
            if *url == ROUTE && changed.any(|part| nested(url, part).is_none()) {
                unvisited.extend(below(previous, url, name));
            }
        }
    }
    let mut visited = BTreeSet::new();
    while let Some(to) = unvisited.pop() {
        let (url, name) = (to.target(), to.name());
        if *url == CLUSTER {
            clusters.insert(name.clone());
        } else if visited.insert((url.clone(), name.clone())) {
            unvisited.extend(below(previous, url, name));
        }
    }
    clusters
}

/// The references of the published resources that a name selects, and of the discovered virtual hosts of a route configuration.
fn below(previous: &Snapshot, url: &TypeUrl, name: &Name) -> Vec<Reference> {
    let all = |url: &TypeUrl| previous.set(url).into_iter().flat_map(ResourceSet::iter);
    let mut resources: Vec<_> = match name.as_str() {
        "*" => all(url).collect(),
        _ => previous.lookup(url, name).present().into_iter().collect(),
    };
    if *url == ROUTE {
        let prefix = format!("{name}/");
        resources
            .extend(all(&VIRTUAL_HOST).filter(|host| host.name().as_str().starts_with(&prefix)));
    }
    resources.into_iter().flat_map(references_of).collect()
}

/// The references of the published filter chains that use one of these extension configurations (ECDS).
fn beside_filters(previous: &Snapshot, filters: &BTreeSet<&Name>) -> Vec<Reference> {
    let is_filter =
        |to: &Reference| *to.target() == EXTENSION_CONFIG && filters.contains(to.name());
    let sets = [LISTENER, FILTER_CHAIN].map(|url| previous.set(&url));
    let mut found = Vec::new();
    for resource in sets.into_iter().flatten().flat_map(ResourceSet::iter) {
        for part in parts(resource) {
            let references = references_in(resource.type_url(), &part);
            if references.iter().any(is_filter) {
                found.extend(references);
            }
        }
    }
    found
}

/// The published catch-alls from which a new domain or a new match of a filter chain takes requests.
fn overshadowed<'a>(
    url: &TypeUrl,
    before: &'a BTreeSet<Part>,
    after: &BTreeSet<Part>,
) -> Vec<&'a Part> {
    let number = if *url == ROUTE { DOMAINS } else { CHAIN_MATCH };
    let selectors = |part: &Part| -> Vec<Vec<u8>> {
        let fields = nested(url, part)
            .into_iter()
            .flat_map(|message| protobuf::repeated(message, number));
        fields
            .filter(|field| !field.is_empty())
            .map(<[u8]>::to_vec)
            .collect()
    };
    let known: BTreeSet<_> = before.iter().flat_map(selectors).collect();
    if after
        .iter()
        .flat_map(selectors)
        .all(|selector| known.contains(&selector))
    {
        return Vec::new();
    }
    let is_catch_all = |part: &&Part| {
        let selectors = selectors(part);
        nested(url, part).is_some()
            && (selectors.is_empty() || selectors.iter().any(|selector| selector.contains(&b'*')))
    };
    before.iter().filter(is_catch_all).collect()
}

fn references_in(url: &TypeUrl, part: &Part) -> Vec<Reference> {
    let facts = EnvoyReferences::default().facts(url, &part.clone().into());
    facts.references().to_vec()
}

/// The virtual host or filter chain in a part, unless the part is the rest of its resource.
fn nested<'a>(url: &TypeUrl, part: &'a Part) -> Option<&'a [u8]> {
    let mut messages = part_fields(url)
        .iter()
        .flat_map(|number| protobuf::repeated(part, *number));
    messages.next()
}

/// The fields of which each one is a part of its own.
fn part_fields(url: &TypeUrl) -> &'static [u32] {
    match url {
        url if *url == ROUTE => VIRTUAL_HOSTS,
        url if *url == LISTENER => FILTER_CHAINS,
        _ => &[],
    }
}

/// Splits a resource into its virtual hosts or filter chains, and the rest. Each part is a valid message of the
/// resource's type, so it has references like a resource. Other and malformed resources are a single part.
fn parts(resource: &Resource) -> BTreeSet<Part> {
    let (body, numbers) = (resource.body(), part_fields(resource.type_url()));
    let (mut parts, mut rest) = (BTreeSet::new(), Vec::new());
    for field in protobuf::fields(&body).encoded() {
        match field {
            Ok((number, _, encoded)) if numbers.contains(&number) => {
                parts.insert(encoded.to_vec());
            }
            Ok((_, _, encoded)) => rest.extend(encoded),
            Err(_) => return BTreeSet::from([body.to_vec()]),
        }
    }
    parts.insert(rest);
    parts
}
