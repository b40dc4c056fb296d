//! The clusters of one group that get requests, and have no endpoints.
//!
//! The search reads the whole group, so only the route of that group runs it.

use std::collections::BTreeSet;
use std::time::SystemTime;

use portolan_cache::PastPublication;
use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Name, References, Resource, Snapshot};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::cluster::{ClusterDiscoveryType, DiscoveryType};
use prost::Message as _;

use super::{Diagnosis, DiagnosisKind, Origins};

const MAX_NAMED: usize = 5;

/// Takes the publications oldest first.
pub(crate) fn diagnosis(
    origins: &Origins,
    group: &str,
    publications: &[PastPublication],
) -> Option<Diagnosis> {
    let newest = publications.last()?.snapshot();
    let references = origins.xds.references();
    let mut empty = Vec::new();
    for configuration in assigned(origins, group, newest) {
        for name in used_clusters(&configuration, references) {
            if let Some(cluster) = configuration.lookup(&CLUSTER, name).present()
                && is_empty(cluster, newest, references)
            {
                empty.push(cluster.clone());
            }
        }
    }
    let first = empty.first()?;
    let was_empty = |past: &&PastPublication| {
        let cluster = past.snapshot().lookup(&CLUSTER, first.name()).present();
        cluster.is_some_and(|cluster| is_empty(cluster, past.snapshot(), references))
    };
    let oldest = publications.iter().rev().take_while(was_empty).last();
    let since = oldest.or_else(|| publications.last())?.published();
    let names = BTreeSet::from_iter(empty.iter().map(|cluster| cluster.name().as_str()));
    let named = Vec::from_iter(names.iter().take(MAX_NAMED).map(|name| format!("{name:?}")));
    let mut list = named.join(", ");
    if names.len() > MAX_NAMED {
        list += &format!(" and {} more", names.len() - MAX_NAMED);
    }
    let reason = match names.len() {
        1 => format!("the cluster {list} is in use, and has no endpoints"),
        _ => format!("the clusters {list} are in use, and have no endpoints"),
    };
    let since = since.unwrap_or_else(SystemTime::now);
    let diagnosis = Diagnosis::new(DiagnosisKind::NoEndpoints, "no_endpoints", &reason, since);
    Some(diagnosis.in_group(group))
}

/// During a rollback or a rollout, nodes have other routes and clusters than the newest snapshot, but its endpoints.
fn assigned(origins: &Origins, group: &str, newest: &Snapshot) -> Vec<Snapshot> {
    let mut configurations = Vec::new();
    if let Some(steering) = &origins.steering
        && let Some(placement) = steering.placement(group)
    {
        for id in placement.canaries.into_iter().chain([placement.served]) {
            configurations.extend(steering.configuration(group, id));
        }
    }
    if configurations.is_empty() {
        configurations.push(newest.clone());
    }
    configurations
}

/// Leaves out the members of aggregate clusters, which fail over to each other.
fn used_clusters<'a>(
    configuration: &'a Snapshot,
    references: &dyn References,
) -> BTreeSet<&'a Name> {
    let mut used = BTreeSet::new();
    for (url, set) in configuration.sets() {
        if *url == CLUSTER {
            continue;
        }
        for resource in set.iter() {
            for reference in resource.facts(references).references() {
                if *reference.target() == CLUSTER && reference.gets_requests() {
                    used.insert(reference.name());
                }
            }
        }
    }
    used
}

fn is_empty(cluster: &Resource, endpoints: &Snapshot, references: &dyn References) -> bool {
    if let Some(name) = cluster.facts(references).references_to(&ENDPOINT).next() {
        let assignment = endpoints.lookup(&ENDPOINT, name).present();
        return assignment.is_some_and(|assignment| assignment.facts(references).is_empty());
    }
    let Ok(cluster) = Cluster::decode(cluster.body()) else {
        return false;
    };
    let lists_endpoints = match cluster.cluster_discovery_type {
        None => true,
        Some(ClusterDiscoveryType::Type(kind)) => {
            kind == DiscoveryType::Static as i32 || kind == DiscoveryType::StrictDns as i32
        }
        Some(_) => false,
    };
    let mut localities = cluster
        .load_assignment
        .iter()
        .flat_map(|all| &all.endpoints);
    lists_endpoints && localities.all(|locality| locality.lb_endpoints.is_empty())
}
