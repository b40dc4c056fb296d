//! The changed resources that neither the search nor the list of changed clusters covers, such as secrets and runtime layers.

use std::collections::{BTreeSet, HashSet};

use portolan_core::Snapshot;
use portolan_core::well_known::{CLUSTER, ENDPOINT};

use super::ROUTING;
use super::clusters::assignment_of;
use super::reach::changed_names;
use super::unread::short;

/// For each type, so that many new clusters do not hide a changed secret.
const MAX_NAMED: usize = 20;

/// A line for each, such as `Secret callers: changed`.
pub(super) fn describe(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let types: BTreeSet<_> = old.sets().chain(new.sets()).map(|(url, _)| url).collect();
    let mut lines = Vec::new();
    for url in types.into_iter().filter(|url| !ROUTING.contains(url)) {
        let mut names = changed_names(old, new, url);
        names.sort_unstable();
        if *url == ENDPOINT && !names.is_empty() {
            // The line of a cluster stands for its endpoints.
            let sets = [old, new].into_iter().filter_map(|side| side.set(&CLUSTER));
            let of_clusters: HashSet<_> = sets
                .flat_map(|set| set.iter())
                .filter_map(assignment_of)
                .collect();
            names.retain(|name| !of_clusters.contains(name));
        }
        let kind = short(url.message_name());
        let mut count = 0;
        for name in names {
            let change = match [old, new].map(|side| side.lookup(url, &name).present()) {
                [None, Some(_)] => "added",
                [Some(_), None] => "removed",
                [Some(before), Some(after)] if *url != CLUSTER && before.body() != after.body() => {
                    "changed"
                }
                _ => continue,
            };
            count += 1;
            if count <= MAX_NAMED {
                lines.push(format!("{kind} {name}: {change}"));
            }
        }
        if count > MAX_NAMED {
            lines.push(format!("and {} more of the type {kind}", count - MAX_NAMED));
        }
    }
    lines
}
