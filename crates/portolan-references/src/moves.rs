//! Distinguishes the move of requests to another cluster from a new route to it.
//!
//! Say the route for `/search` changes from `search` to 95 % `search` and 5 % `canary`, and a route for `/beta` to `beta` is added.
//! The former clusters of `canary` are `search`. `beta` has none, because the old virtual host has no route with its match.

use std::collections::BTreeSet;

use portolan_core::well_known::{CLUSTER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Name, Reference, References, Resource};

use crate::schema::{HOST_NAME, INLINE_HOSTS, ROUTE_MATCH, ROUTES};
use crate::wire::{self, Malformed};

/// The clusters to which the `old` version of a resource sends the requests that its `new` version sends to `cluster`.
#[doc(hidden)]
#[must_use]
pub fn former_clusters(
    old: &Resource,
    new: &Resource,
    cluster: &Name,
    references: &dyn References,
) -> BTreeSet<Name> {
    let has_hosts = [ROUTE, VIRTUAL_HOST].contains(new.type_url());
    if has_hosts && let Ok(former) = by_match(old, new, cluster, references) {
        return former;
    }
    by_position(old, new, cluster, references)
}

/// Compares the routes with the same match in the virtual hosts with the same name.
fn by_match(
    old: &Resource,
    new: &Resource,
    cluster: &Name,
    references: &dyn References,
) -> Result<BTreeSet<Name>, Malformed> {
    let old_body = old.body();
    let new_body = new.body();
    let path_to_hosts: &[u32] = if *new.type_url() == ROUTE {
        &[INLINE_HOSTS.1]
    } else {
        &[]
    };
    let old_hosts = wire::at(&old_body, path_to_hosts)?;
    let mut former = BTreeSet::new();
    for new_host in wire::at(&new_body, path_to_hosts)? {
        // Most hosts do not mention the cluster, and need no search for their old version.
        if !mentions(new_host, cluster) {
            continue;
        }
        let Some(old_host) = with_same_field(&old_hosts, new_host, HOST_NAME.1)? else {
            continue;
        };
        let old_routes = wire::at(old_host, &[ROUTES.1])?;
        for new_route in wire::at(new_host, &[ROUTES.1])? {
            let uses_cluster = mentions(new_route, cluster)
                && clusters_of(new_route, references).contains(cluster);
            if uses_cluster
                && let Some(old_route) = with_same_field(&old_routes, new_route, ROUTE_MATCH.1)?
            {
                former.extend(clusters_of(old_route, references));
            }
        }
    }
    Ok(former)
}

fn mentions(message: &[u8], name: &str) -> bool {
    !name.is_empty()
        && message
            .windows(name.len())
            .any(|window| window == name.as_bytes())
}

/// The first of the `candidates` in which a field has the same bytes as in `message`.
fn with_same_field<'a>(
    candidates: &[&'a [u8]],
    message: &[u8],
    number: u32,
) -> Result<Option<&'a [u8]>, Malformed> {
    let wanted = wire::get_bytes(message, number)?;
    for &candidate in candidates {
        if wire::get_bytes(candidate, number)? == wanted {
            return Ok(Some(candidate));
        }
    }
    Ok(None)
}

/// The clusters that the requests of an encoded route need.
fn clusters_of(route: &[u8], references: &dyn References) -> Vec<Name> {
    let mut host = Vec::new();
    wire::put_bytes(ROUTES.1, route, &mut host);
    let facts = references.facts(&VIRTUAL_HOST, &host.into());
    let needed = facts
        .references()
        .iter()
        .filter(|reference| is_needed_cluster(reference));
    needed.map(|reference| reference.name().clone()).collect()
}

/// Compares the references at the same position, such as those of a TCP proxy or of a route inside a listener.
fn by_position(
    old: &Resource,
    new: &Resource,
    cluster: &Name,
    references: &dyn References,
) -> BTreeSet<Name> {
    let old = positions(old, references);
    let new = positions(new, references);
    let count = |clusters: &[(&str, &Name)]| {
        BTreeSet::from_iter(clusters.iter().map(|(position, _)| *position)).len()
    };
    let mut former = BTreeSet::new();
    if count(&new) > count(&old) {
        // A route or filter was added, and may have taken the position of another one.
        return former;
    }
    for &(position, name) in &old {
        if new.contains(&(position, cluster)) {
            former.insert(name.clone());
        }
    }
    former
}

/// The needed clusters of a resource, each with the path of the message that chooses it.
fn positions<'a>(resource: &'a Resource, references: &dyn References) -> Vec<(&'a str, &'a Name)> {
    let mut positions = Vec::new();
    for reference in resource.facts(references).references() {
        if is_needed_cluster(reference) {
            let path = reference.path();
            let end = path.find(".weighted_clusters").or_else(|| path.rfind('.'));
            positions.push((&path[..end.unwrap_or(0)], reference.name()));
        }
    }
    positions
}

fn is_needed_cluster(reference: &Reference) -> bool {
    *reference.target() == CLUSTER && reference.is_needed()
}
