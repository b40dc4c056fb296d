//! The rules for links between resources: which targets must exist, and which resources must be referenced.

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, SCOPED_ROUTE, SECRET, VIRTUAL_HOST,
};
use portolan_core::{Lookup, Name, Reference, Resource, Snapshot, TypeUrl};

use crate::Checks;
use crate::finding::{short, steps};

/// The types whose resources should be referenced, with the types that can refer to them.
///
/// Clusters are not here, since a route can choose a cluster by a header. Virtual hosts, scoped routes and locality
/// endpoints are not here, since references to them name a whole collection.
const REFERENCED_BY: &[(TypeUrl, &[TypeUrl])] = &[
    (ENDPOINT, &[CLUSTER]),
    (ROUTE, &[LISTENER, SCOPED_ROUTE]),
    (SECRET, &[CLUSTER, EXTENSION_CONFIG, LISTENER]),
    (EXTENSION_CONFIG, &[CLUSTER, LISTENER]),
];

/// Whether the snapshot should have the target of a reference, and lacks it.
pub(crate) fn is_missing(
    referrer: &Name,
    reference: &Reference,
    snapshot: &Snapshot,
    checks: &Checks,
) -> bool {
    let target = reference.target();
    let name = reference.name();
    matches!(snapshot.lookup(target, name), Lookup::Absent)
        && !reference.is_on_own_stream()
        && !names_many(target, name)
        && !is_no_service_name(referrer, reference)
        && !checks.is_external(target, name)
        && identified_by(snapshot, target, name).is_empty()
}

/// The problem of a reference at `path` whose target is missing.
pub(crate) fn missing_reason(target: &TypeUrl, path: &str) -> String {
    let mut reason = format!("there is no such {}", short(target));
    // The user has not written the names of a failover's clusters, and may not know that they exist.
    if steps(path).any(|step| step == "priority_group_cluster_specifier") {
        reason += "; if the route is from `build::failover`, also add `Failover::clusters`";
    }
    reason
}

/// Whether the resources of a type should be referenced. This is only known if the snapshot has all possible referrers.
pub(crate) fn expects_referrers(type_url: &TypeUrl, snapshot: &Snapshot, checks: &Checks) -> bool {
    let Some((_, referring_types)) = REFERENCED_BY.iter().find(|(url, _)| url == type_url) else {
        return false;
    };
    referring_types
        .iter()
        .all(|url| snapshot.set(url).is_some() && !checks.external_types.contains(url))
}

/// The resources with this name or alias, the one with the name first. Empty for a glob.
pub(crate) fn identified_by<'a>(
    snapshot: &'a Snapshot,
    type_url: &TypeUrl,
    name: &'a Name,
) -> Vec<&'a Resource> {
    let Some(set) = snapshot.set(type_url).filter(|_| !name.is_glob()) else {
        return Vec::new();
    };
    let mut all: Vec<&Resource> = Vec::new();
    for resource in set.identified_by(name).filter(|r| r.is_resource()) {
        if all.iter().all(|known| known.name() != resource.name()) {
            all.push(resource);
        }
    }
    all
}

/// Whether a name refers to several resources: a wildcard, a glob collection, or the virtual hosts of a route
/// configuration.
fn names_many(target: &TypeUrl, name: &Name) -> bool {
    **name == *"*" || name.is_glob() || (*target == VIRTUAL_HOST && name.ends_with('/'))
}

/// Whether an `xdstp:` cluster requests endpoints by its own name. Endpoints cannot have this name, since it has the
/// type of a cluster (C-354).
pub(crate) fn is_no_service_name(name: &Name, reference: &Reference) -> bool {
    *reference.target() == ENDPOINT && reference.name() == name && name.is_url()
}
