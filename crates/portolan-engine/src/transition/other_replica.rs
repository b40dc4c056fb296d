//! Recognises the clusters of a SotW client that another replica served during a transition.
//!
//! The client has a published set, plus the clusters that the publications before it removed. This server may never have
//! built that set, but versions depend only on the content. If this server missed some of the publications, the subscribed
//! endpoints show which of the other clusters the client has.

use alloc::vec::Vec;

use portolan_core::{Resource, ResourceSet, View};

use super::context::Context;

/// The number of consecutive publications whose removals can be delayed together.
const MAX_PUBLICATIONS: usize = 16;
/// The number of clusters that one search adds in all. A client can invent a version, and each attempt hashes a set.
const MAX_ADDED: usize = 512;

/// Searches the set with this version. `published` starts with the newest set.
pub(super) fn with_delayed_removals<'a>(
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
            let Some(rest) = budget.checked_sub(diff.removals().len()) else {
                break;
            };
            budget = rest;
            let mut edit = candidate.edit();
            let removed = diff
                .removals()
                .iter()
                .filter(|name| !candidate.contains(name));
            for cluster in removed.filter_map(|name| before.get(name)) {
                edit.upsert(cluster.clone());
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
pub(super) fn removed_clusters(cx: &Context<'_>, view: &dyn View) -> Vec<Resource> {
    let Some(to) = cx.target.set(cx.cluster_type.url()) else {
        return Vec::new();
    };
    let has_own_endpoints = |cluster: &&Resource| {
        let mut names = cx.facts(cluster).references_to(cx.endpoint_type);
        names.any(|name| !to.refers_to(cx.config.references(), cx.endpoint_type, name))
    };
    let earlier = view.history(cx.cluster_type.url());
    let mut removed = Vec::new();
    for (after, before) in [to].into_iter().chain(&earlier).zip(&earlier) {
        let diff = after.diff_from(before);
        let names = diff.removals().iter().filter(|name| !to.contains(name));
        let clusters = names.take(MAX_ADDED).filter_map(|name| before.get(name));
        removed.extend(clusters.filter(has_own_endpoints).cloned());
    }
    removed
}

/// The published and `removed` clusters whose endpoints the client subscribes to, unless none of them was removed.
pub(super) fn by_endpoints(cx: &Context<'_>, removed: Vec<Resource>) -> Option<ResourceSet> {
    let to = cx.target.set(cx.cluster_type.url())?;
    let endpoints = cx.endpoints()?;
    let is_used = |cluster: &Resource| {
        let mut names = cx.facts(cluster).references_to(cx.endpoint_type);
        names.any(|name| endpoints.subscription().names_name(name))
    };
    if !removed.iter().any(is_used) {
        return None;
    }
    let mut had = to.edit();
    for cluster in to.iter().filter(|cluster| !is_used(cluster)) {
        had.remove(cluster.name());
    }
    for cluster in removed.into_iter().rev().filter(is_used) {
        had.upsert(cluster);
    }
    Some(had.finish())
}
