//! Reports clusters without endpoints. The server delays nothing because of them: a publication without endpoints counts as
//! intended.

use alloc::collections::BTreeSet;

use portolan_core::{Name, References, Resource, Selection, Snapshot, TypeUrl};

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
                .is_some_and(|of| is_empty(cx, of))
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

fn event(url: &TypeUrl, names: BTreeSet<Name>, reason: EmptyClusterReason) -> Option<Event> {
    (!names.is_empty()).then(|| Event::EmptyClusters {
        type_url: url.clone(),
        names: names.into_iter().collect(),
        reason,
    })
}
