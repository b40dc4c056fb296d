//! Recognises the clusters of a SotW client that another replica served during a transition.
//!
//! The client has a published set, plus the clusters that the publications before it removed. This server may never have
//! built that set, but versions depend only on the content. If this server missed some of the publications, the subscribed
//! endpoints show which of the other clusters the client has.
//!
//! Suppose the history has `{v1}`, `{v2}` and `{v3}`. The search starts from `{v3}`, and tries `{v2, v3}` and `{v1, v2, v3}`. It then
//! starts from `{v2}`, and tries `{v1, v2}`.
//!
//! `resumed_resources` tries that search first. If it fails and there are [`removed_clusters`], `Resume::infer_clusters` waits
//! [`RESUME_TIME`](crate::transition::times::RESUME_TIME) for a late publication with the version, and then uses [`by_endpoints`].

use alloc::vec::Vec;

use portolan_core::{Resource, ResourceSet, View};

use crate::transition::client_state::ClientState;
use crate::transition::context::Context;

/// The number of consecutive publications whose removals one attempt combines.
const MAX_PUBLICATIONS: usize = 16;
/// The number of clusters that one search adds in all. A client can invent a version, and each attempt hashes a set.
const MAX_ADDED: usize = 512;
/// The number of removed clusters that [`removed_clusters`] reads of each publication in the history.
const MAX_REMOVED: usize = 512;

/// Searches the set with this version. `published` starts with the newest set.
pub(in crate::transition) fn with_delayed_removals<'a>(
    published: impl Iterator<Item = &'a ResourceSet>,
    version: &str,
) -> Option<ResourceSet> {
    let published: Vec<_> = published.collect();
    let mut budget = MAX_ADDED;
    for (at, &newest) in published.iter().enumerate() {
        let mut candidate = newest.clone();
        for pair in published[at..].windows(2).take(MAX_PUBLICATIONS) {
            let after = pair[0];
            let before = pair[1];
            let diff = after.diff_from(before);
            if diff.removals().len() > budget {
                break;
            }
            budget -= diff.removals().len();
            let mut edit = candidate.edit();
            for name in diff.removals() {
                if !candidate.contains(name)
                    && let Some(cluster) = before.get(name)
                {
                    edit.upsert(cluster.clone());
                }
            }
            candidate = edit.finish();
            if *candidate.version() == version {
                return Some(candidate);
            }
        }
    }
    None
}

/// The clusters that recent publications removed, newest first, if a subscription to their endpoints identifies them.
pub(in crate::transition) fn removed_clusters(cx: &Context<'_>, view: &dyn View) -> Vec<Resource> {
    let mut removed = Vec::new();
    let Some(published) = cx.published_clusters() else {
        return removed;
    };
    let history = view.history(cx.cluster_type.url());
    let mut after = published;
    for before in &history {
        let diff = after.diff_from(before);
        let still_removed = diff
            .removals()
            .iter()
            .filter(|name| !published.contains(name));
        for name in still_removed.take(MAX_REMOVED) {
            if let Some(cluster) = before.get(name)
                && has_own_endpoints(cx, published, cluster)
            {
                removed.push(cluster.clone());
            }
        }
        after = before;
    }
    removed
}

/// Whether a removed cluster has a load assignment that no `published` cluster refers to.
fn has_own_endpoints(cx: &Context<'_>, published: &ResourceSet, cluster: &Resource) -> bool {
    let mut assignments = cx.facts(cluster).references_to(cx.endpoint_type);
    assignments.any(|name| !published.refers_to(cx.config.references(), cx.endpoint_type, name))
}

/// The published and `removed` clusters whose endpoints the client subscribes to, unless none of them was removed.
///
/// The planner takes the result as the clusters that the client has and that are active. With `None`, it steps aside. A surplus
/// cluster could let a route overtake it, whereas a lacking published one only counts as new. A cluster therefore needs evidence,
/// which those without EDS never have. Any subscription on this stream is evidence, whatever the `ConfigSource` of the reference.
pub(in crate::transition) fn by_endpoints(
    cx: &Context<'_>,
    removed: Vec<Resource>,
) -> Option<ResourceSet> {
    let published = cx.published_clusters()?;
    let endpoints = cx.endpoints()?;
    if !removed
        .iter()
        .any(|cluster| has_subscribed_endpoints(cx, endpoints, cluster))
    {
        return None;
    }
    let mut clusters = published.edit();
    for cluster in published.iter() {
        if !has_subscribed_endpoints(cx, endpoints, cluster) {
            clusters.remove(cluster.name());
        }
    }
    // Oldest first, so that the newest version of a cluster that was removed twice wins.
    for cluster in removed.into_iter().rev() {
        if has_subscribed_endpoints(cx, endpoints, &cluster) {
            clusters.upsert(cluster);
        }
    }
    Some(clusters.finish())
}

fn has_subscribed_endpoints(
    cx: &Context<'_>,
    endpoints: &dyn ClientState,
    cluster: &Resource,
) -> bool {
    let mut assignments = cx.facts(cluster).references_to(cx.endpoint_type);
    assignments.any(|name| endpoints.subscription().names_name(name))
}
