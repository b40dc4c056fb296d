//! Finds the clusters without endpoints. The server reports all of them, and delays only a move away from a working backend: an empty
//! assignment can be a service whose pods are starting, but also one that was scaled to zero.

use alloc::collections::BTreeSet;

use portolan_core::{Name, References, Resource, Selection, Snapshot, TypeUrl};
use portolan_references::former_clusters;

use super::ClientState;
use super::changes::TypeChange;
use super::context::Context;
use crate::{EmptyClusterReason, Event};

/// Reports the client's clusters that new or changed load assignments leave without endpoints.
pub(super) fn emptied(
    clusters: &dyn ClientState,
    assignments: &Selection,
    snapshot: &Snapshot,
    references: &dyn References,
) -> Option<Event> {
    let mut names = BTreeSet::new();
    for empty in assignments
        .iter_referring_or_empty(references)
        .filter(|r| r.facts(references).is_empty())
    {
        let users = snapshot.referrers(references, empty.type_url(), empty.name());
        let users = users.filter(|r| r.type_url() == clusters.url() && clusters.has(r.name()));
        names.extend(users.map(|cluster| cluster.name().clone()));
    }
    event(clusters.url(), names, EmptyClusterReason::EndpointsRemoved)
}

/// Reports clusters without endpoints to which resources newly refer, except for the delayed ones in `kept`.
pub(super) fn referenced(
    cx: &Context<'_>,
    change: &TypeChange<'_>,
    kept: &[Name],
) -> Option<Event> {
    let url = cx.clusters()?.url();
    let clusters = cx.target.set(url)?;
    let mut names = BTreeSet::new();
    change.new_references(cx, |reference| {
        if reference.target() == url
            && kept.binary_search(reference.referrer()).is_err()
            && change.is_subscribed(reference.referrer())
            && clusters
                .get(reference.name())
                .is_some_and(|cluster| is_empty(cx, cluster))
        {
            names.insert(reference.name().clone());
        }
    });
    event(url, names, EmptyClusterReason::NewlyReferenced)
}

/// Whether the published load assignment of a cluster has no endpoints.
pub(super) fn is_empty(cx: &Context<'_>, cluster: &Resource) -> bool {
    let names = cx.facts(cluster).references_to(cx.endpoint_type);
    let mut assignments = names.filter_map(|name| cx.target.set(cx.endpoint_type)?.get(name));
    assignments.any(|assignment| cx.facts(assignment).is_empty())
}

/// Whether the change of a referrer from `old` to `new` takes requests from a working backend to a cluster that
/// [lacks endpoints](lacks_endpoints).
pub(super) fn leaves_working_backend(
    cx: &Context<'_>,
    clusters: &TypeChange<'_>,
    old: &Resource,
    new: &Resource,
    cluster: &Name,
) -> bool {
    let works = |name: &Name| match clusters.to.get(name).or_else(|| clusters.from.get(name)) {
        Some(former) => !lacks_endpoints(cx, former),
        // A reconnected client can have a removed cluster whose content the server does not know.
        None => clusters.from.is_pending(name),
    };
    former_clusters(old, new, cluster, cx.config.references())
        .iter()
        .any(works)
}

/// Whether the published load assignment of a cluster is empty, or the client's is because the newer one is not sent yet.
pub(super) fn lacks_endpoints(cx: &Context<'_>, cluster: &Resource) -> bool {
    if is_empty(cx, cluster) {
        return true;
    }
    let Some(client) = cx.endpoints() else {
        return false;
    };
    let names = cx.facts(cluster).references_to(cx.endpoint_type);
    let mut sent = names.filter_map(|name| client.delivered().base()?.get(name));
    sent.any(|assignment| {
        cx.facts(assignment).is_empty()
            && client.delivered().holds(assignment, client.subscription())
    })
}

fn event(url: &TypeUrl, names: BTreeSet<Name>, reason: EmptyClusterReason) -> Option<Event> {
    if names.is_empty() {
        return None;
    }
    Some(Event::EmptyClusters {
        type_url: url.clone(),
        names: names.into_iter().collect(),
        reason,
    })
}
