//! The clusters that get requests, and have no endpoints.
//!
//! Each reading of the fleet runs this search. It reads only the sets that have changed, and follows the references of a group only if
//! one of its sets has a resource without endpoints.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use portolan_cache::PastPublication;
use portolan_core::internal::{ValueId, lock};
use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Name, References, Resource, ResourceSet, Snapshot};
use portolan_steering::Steering;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::cluster::{ClusterDiscoveryType, DiscoveryType};
use prost::Message as _;

use super::{Diagnosis, DiagnosisKind, Origins};

const MAX_NAMED: usize = 5;

type SharedNames = BTreeSet<Name>;

#[derive(Debug, Default)]
pub(super) struct EmptyClusters(Mutex<LastResults>);

/// The results of the last call.
#[derive(Debug, Default)]
struct LastResults {
    /// The assignments without endpoints, or the clusters whose inline assignment has none.
    by_set: HashMap<ValueId, Arc<SharedNames>>,
    /// Only the groups with such a resource.
    by_group: HashMap<String, Search>,
}

#[derive(Debug)]
struct Search {
    /// The snapshots that were searched. The result stays valid while the group has these.
    newest: ValueId,
    configurations: Vec<ValueId>,
    /// The clusters that get requests, and have no endpoints.
    clusters: SharedNames,
    /// `None` if there are no such clusters.
    diagnosis: Option<Diagnosis>,
}

impl EmptyClusters {
    /// `held` are the groups whose nodes can have another configuration than the newest one.
    pub(super) fn diagnoses(&self, origins: &Origins, held: &HashSet<&str>) -> Vec<Diagnosis> {
        let Some(store) = &origins.groups else {
            return Vec::new();
        };
        let references = origins.xds.references();
        let mut known = lock(&self.0);
        // Results move back from `earlier` when they are used, so those of replaced sets and deleted groups end with this call.
        let mut earlier = std::mem::take(&mut *known);
        let mut changed = HashSet::new();
        for (group, newest) in store.snapshots() {
            let mut empty_in = |set: Option<&ResourceSet>| {
                let set = set?;
                let names = known.by_set.entry(set.id()).or_insert_with(|| {
                    let names = earlier.by_set.remove(&set.id());
                    names.unwrap_or_else(|| Arc::new(without_endpoints(set, references)))
                });
                (!names.is_empty()).then(|| Arc::clone(names))
            };
            let configurations = assigned(origins, &group, &newest, held);
            let assignments = empty_in(newest.set(&ENDPOINT));
            let mut has_empty_resource = assignments.is_some();
            for configuration in &configurations {
                has_empty_resource |= empty_in(configuration.set(&CLUSTER)).is_some();
            }
            if !has_empty_resource {
                continue;
            }
            let ids = Vec::from_iter(configurations.iter().map(Snapshot::id));
            let last = earlier.by_group.get(&group);
            if last.is_some_and(|last| last.newest == newest.id() && last.configurations == ids) {
                known.by_group.extend(earlier.by_group.remove_entry(&group));
                continue;
            }
            let mut clusters = SharedNames::new();
            for configuration in &configurations {
                let inline = empty_in(configuration.set(&CLUSTER));
                let mut empty = inline.as_deref().cloned().unwrap_or_default();
                if let Some(assignments) = &assignments {
                    empty.extend(clusters_of(assignments, configuration, references));
                }
                clusters.extend(used_among(&empty, configuration, references));
            }
            if !clusters.is_empty() {
                changed.insert(group.clone());
            }
            let search = Search {
                newest: newest.id(),
                configurations: ids,
                clusters,
                diagnosis: None,
            };
            known.by_group.insert(group, search);
        }
        // The publications only show when the problem began, so only the groups with a new result need them.
        for (group, publications) in store.publications_of(&changed) {
            if let Some(search) = known.by_group.get_mut(&group) {
                let last = earlier.by_group.remove(&group);
                let mut diagnosis = diagnosis(&search.clusters, &publications, last, references);
                if diagnosis.publication.is_none()
                    && let Some(steering) = &origins.steering
                    && let Some(newest) = publications.last()
                {
                    let names = assignments_of(&search.clusters, newest.snapshot(), references);
                    let unchanged = unchanged_since(steering, &group, &names);
                    diagnosis.since = diagnosis.since.min(unchanged.unwrap_or(diagnosis.since));
                }
                search.diagnosis = Some(diagnosis.in_group(&group));
            }
        }
        let searches = known.by_group.values();
        let mut diagnoses = Vec::from_iter(searches.filter_map(|search| search.diagnosis.clone()));
        // The order is part of the fleet's `ETag`.
        diagnoses.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        diagnoses
    }
}

/// Takes the publications oldest first.
fn diagnosis(
    clusters: &SharedNames,
    publications: &[PastPublication],
    last: Option<Search>,
    references: &dyn References,
) -> Diagnosis {
    let onset = onset(clusters, publications, references);
    // Other endpoints soon push the onset out of the stored publications. The last search knows it, unless there is a gap in between.
    let is_continued = |last: &Search| {
        let mut snapshots = publications.iter().map(PastPublication::snapshot);
        last.clusters == *clusters && snapshots.any(|snapshot| snapshot.id() == last.newest)
    };
    if onset.is_none()
        && let Some(diagnosis) = last.filter(is_continued).and_then(|last| last.diagnosis)
    {
        return diagnosis;
    }
    let (publication, latest) = onset.unzip();
    // A service that was scaled to zero long ago must not hide the one that has just lost its endpoints.
    let mut names = Vec::from_iter(clusters);
    names.sort_by_key(|name| latest.as_ref().is_none_or(|latest| !latest.contains(*name)));
    let named = names.iter().take(MAX_NAMED);
    let mut list = Vec::from_iter(named.map(|name| format!("{:?}", name.as_str()))).join(", ");
    if names.len() > MAX_NAMED {
        list += &format!(" and {} more", names.len() - MAX_NAMED);
    }
    let reason = match names.len() {
        1 => format!("the cluster {list} is in use, but has no endpoints"),
        _ => format!("the clusters {list} are in use, but have no endpoints"),
    };
    let first = publication.or_else(|| publications.first());
    let since = first.and_then(PastPublication::published);
    let since = since.unwrap_or_else(SystemTime::now);
    Diagnosis {
        publication: publication.map(|past| past.generation().get()),
        ..Diagnosis::new(DiagnosisKind::NoEndpoints, "no_endpoints", &reason, since)
    }
}

/// A time since which neither these assignments nor the configuration has changed.
///
/// Steering's updates reach further back than the stored publications. They have no content, and old ones are merged, so the problem
/// can be older than this.
fn unchanged_since(
    steering: &Steering,
    group: &str,
    assignments: &SharedNames,
) -> Option<SystemTime> {
    let updates = steering.updates(group);
    let update = updates.iter().rfind(|update| {
        let is_named = update.names.iter().any(|name| assignments.contains(name));
        update.type_url == ENDPOINT && (is_named || update.more > 0)
    })?;
    let edited = steering.model_changes(group).last()?.at;
    let served = steering.served_periods(group).last()?.1;
    Some(update.last.max(edited).max(served))
}

fn assignments_of(
    clusters: &SharedNames,
    snapshot: &Snapshot,
    references: &dyn References,
) -> SharedNames {
    let mut assignments = SharedNames::new();
    for name in clusters {
        if let Some(cluster) = snapshot.lookup(&CLUSTER, name).present() {
            assignments.extend(cluster.facts(references).references_to(&ENDPOINT).cloned());
        }
    }
    assignments
}

/// The last publication that emptied some of these clusters, or began to send them requests. Also returns those clusters.
fn onset<'a>(
    clusters: &SharedNames,
    publications: &'a [PastPublication],
    references: &dyn References,
) -> Option<(&'a PastPublication, SharedNames)> {
    let mut newer = None::<(&PastPublication, SharedNames)>;
    let mut used = SharedNames::new();
    for past in publications.iter().rev() {
        let snapshot = past.snapshot();
        let has_same_users = |(newer, _): &(&PastPublication, SharedNames)| {
            let ids = users(snapshot).map(ResourceSet::id);
            ids.eq(users(newer.snapshot()).map(ResourceSet::id))
        };
        if !newer.as_ref().is_some_and(has_same_users) {
            used = used_among(clusters, snapshot, references);
        }
        let mut failing = used.clone();
        failing.retain(|name| is_empty(name, snapshot, references));
        if let Some((publication, failing_later)) = newer
            && !failing_later.is_subset(&failing)
        {
            return Some((publication, &failing_later - &failing));
        }
        newer = Some((past, failing));
    }
    None
}

/// During a rollback or a rollout, nodes have other routes and clusters than the newest snapshot, but its endpoints.
fn assigned(
    origins: &Origins,
    group: &str,
    newest: &Snapshot,
    held: &HashSet<&str>,
) -> Vec<Snapshot> {
    let mut configurations = Vec::new();
    if held.contains(group)
        && let Some(steering) = &origins.steering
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

/// The sets that can send requests to a cluster. Aggregate clusters do not count, because their members fail over to each other.
fn users(configuration: &Snapshot) -> impl Iterator<Item = &ResourceSet> {
    let sets = configuration.sets();
    sets.filter(|(url, _)| **url != CLUSTER && **url != ENDPOINT)
        .map(|(_, set)| set)
}

fn used_among(
    clusters: &SharedNames,
    configuration: &Snapshot,
    references: &dyn References,
) -> SharedNames {
    let mut used = SharedNames::new();
    for resource in users(configuration).flat_map(ResourceSet::iter) {
        if used.len() == clusters.len() {
            break;
        }
        for reference in resource.facts(references).references() {
            let is_use = *reference.target() == CLUSTER && reference.gets_requests();
            if is_use && clusters.contains(reference.name()) {
                used.insert(reference.name().clone());
            }
        }
    }
    used
}

/// The EDS clusters that have these assignments.
fn clusters_of(
    assignments: &SharedNames,
    configuration: &Snapshot,
    references: &dyn References,
) -> SharedNames {
    let mut clusters = SharedNames::new();
    let set = configuration.set(&CLUSTER);
    for cluster in set.into_iter().flat_map(ResourceSet::iter) {
        let facts = cluster.facts(references);
        let is_listed = |name| assignments.contains::<Name>(name);
        if facts.references_to(&ENDPOINT).any(is_listed) {
            clusters.insert(cluster.name().clone());
        }
    }
    clusters
}

fn without_endpoints(set: &ResourceSet, references: &dyn References) -> SharedNames {
    let empty = set
        .iter()
        .filter(|resource| lists_no_endpoints(resource, references));
    empty.map(|resource| resource.name().clone()).collect()
}

fn is_empty(name: &Name, snapshot: &Snapshot, references: &dyn References) -> bool {
    let Some(cluster) = snapshot.lookup(&CLUSTER, name).present() else {
        return false;
    };
    let listing = match cluster.facts(references).references_to(&ENDPOINT).next() {
        Some(assignment) => snapshot.lookup(&ENDPOINT, assignment).present(),
        None => Some(cluster),
    };
    listing.is_some_and(|resource| lists_no_endpoints(resource, references))
}

/// Whether an assignment has no endpoints, or a cluster has such an assignment inline. A static cluster without any assignment is the
/// usual way to drop traffic on purpose.
fn lists_no_endpoints(resource: &Resource, references: &dyn References) -> bool {
    let facts = resource.facts(references);
    if *resource.type_url() == ENDPOINT {
        return facts.is_empty();
    }
    if facts.references_to(&ENDPOINT).next().is_some() {
        return false;
    }
    let Ok(cluster) = Cluster::decode(resource.body()) else {
        return false;
    };
    let uses_inline_endpoints = match cluster.cluster_discovery_type {
        None => true,
        Some(ClusterDiscoveryType::Type(kind)) => {
            kind == DiscoveryType::Static as i32 || kind == DiscoveryType::StrictDns as i32
        }
        Some(_) => false,
    };
    uses_inline_endpoints
        && cluster.load_assignment.is_some_and(|assignment| {
            let mut localities = assignment.endpoints.iter();
            localities.all(|locality| locality.lb_endpoints.is_empty())
        })
}
