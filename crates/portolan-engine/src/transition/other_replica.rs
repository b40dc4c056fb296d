//! Recognises the clusters of a SotW client that another replica served during a transition.
//!
//! The client has a published set, plus the clusters that the publications before it removed. This server may never have
//! built that set, but versions depend only on the content.

use alloc::vec::Vec;

use portolan_core::ResourceSet;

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
            let (after, before) = (pair[0], pair[1]);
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
