//! Finds the removed clusters that kept referrers use, directly or through aggregate clusters.
//!
//! A kept route configuration can name thousands of clusters, of which one is removed. So the search goes upwards from the removed
//! clusters. A reference of a previous version is either in the index of the publication, or the change dropped it. Each kind of
//! reference counts, also a mirror and the weight 0.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use portolan_core::{Name, TypeUrl};

use super::changes::TypeChange;
use super::context::{Context, Key};

/// The referrers of one type that keep their previous state.
pub(super) struct KeptOfType<'a> {
    pub(super) change: &'a TypeChange<'a>,
    /// Sorted.
    pub(super) names: Vec<Name>,
}

impl KeptOfType<'_> {
    fn contains(&self, url: &TypeUrl, name: &Name) -> bool {
        self.change.url() == url && self.names.binary_search(name).is_ok()
    }
}

/// The removed clusters to which the previous versions of the `kept` referrers lead. A reference does not count if `is_deleted` holds
/// for its referrer and its cluster.
pub(super) fn used_removed_clusters(
    cx: &Context<'_>,
    clusters: &TypeChange<'_>,
    kept: &[KeptOfType<'_>],
    is_deleted: impl Fn(&Key, &Name) -> bool,
) -> BTreeSet<Name> {
    if kept.is_empty() {
        return BTreeSet::new();
    }
    // The references that the change has dropped are not in the index of the publication.
    let mut named_directly = Vec::new();
    for of_type in kept {
        for_each_dropped_cluster(cx, of_type.change, |referrer, cluster| {
            if of_type.names.binary_search(referrer).is_ok()
                && !is_deleted(&of_type.change.key(referrer), cluster)
            {
                named_directly.push(cluster.clone());
            }
        });
    }
    let mut former_aggregates = BTreeMap::<Name, Vec<Name>>::new();
    for_each_dropped_cluster(cx, clusters, |aggregate, member| {
        former_aggregates
            .entry(member.clone())
            .or_default()
            .push(aggregate.clone());
    });

    // The members through which each aggregate cluster leads to a removed one.
    let mut members = BTreeMap::<Name, Vec<Name>>::new();
    let mut unvisited = clusters.diff.removals().to_vec();
    while let Some(cluster) = unvisited.pop() {
        let mut aggregates = former_aggregates.remove(&cluster).unwrap_or_default();
        for referrer in cx.referrers_of(clusters.url(), &cluster) {
            let url = referrer.type_url();
            let name = referrer.name();
            if url == clusters.url() && named_before(cx, clusters, name, &cluster) {
                aggregates.push(name.clone());
            } else if let Some(of_type) = kept.iter().find(|of_type| of_type.contains(url, name))
                && named_before(cx, of_type.change, name, &cluster)
            {
                named_directly.push(cluster.clone());
            }
        }
        for aggregate in aggregates {
            let was_queued = members.contains_key(&aggregate) || clusters.removes(&aggregate);
            if !was_queued {
                unvisited.push(aggregate.clone());
            }
            members.entry(aggregate).or_default().push(cluster.clone());
        }
    }

    // Down again, from the clusters that kept referrers name to the removed ones.
    let mut used = BTreeSet::new();
    let mut reached = named_directly;
    while let Some(cluster) = reached.pop() {
        reached.extend(members.remove(&cluster).unwrap_or_default());
        if clusters.removes(&cluster) {
            used.insert(cluster);
        }
    }
    used
}

/// Visits each referrer with each cluster that only its previous version names.
fn for_each_dropped_cluster(
    cx: &Context<'_>,
    change: &TypeChange<'_>,
    mut visit: impl FnMut(&Name, &Name),
) {
    change
        .to
        .for_each_dropped_reference(&change.from, cx.config.references(), |dropped| {
            if dropped.target() == cx.cluster_type.url() {
                visit(dropped.referrer(), dropped.name());
            }
        });
}

/// Whether the previous version of a referrer names a cluster.
fn named_before(
    cx: &Context<'_>,
    change: &TypeChange<'_>,
    referrer: &Name,
    cluster: &Name,
) -> bool {
    let Some(previous) = change.from.get(referrer) else {
        return false;
    };
    let mut references = cx
        .facts(previous)
        .references_named(cx.cluster_type.url(), cluster);
    references.next().is_some()
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::sync::Arc;
    use core::time::Duration;

    use bytes::Bytes;
    use fastrand::Rng;
    use portolan_core::well_known::{CLUSTER, ROUTE};
    use portolan_core::{Facts, ReadyWhen, Reference, References, Resource, Snapshot};

    use super::*;
    use crate::SessionConfig;
    use crate::client::TypeState;

    const NAMES: u8 = 8;

    /// Each byte of a body selects a cluster and a kind of reference.
    #[derive(Debug)]
    struct Numbers;

    impl References for Numbers {
        fn facts(&self, _: &TypeUrl, body: &Bytes) -> Facts {
            let references = body.iter().map(|byte| {
                Reference::new(CLUSTER, (byte % NAMES).to_string(), "")
                    .with_mirror(byte % 3 == 0)
                    .with_zero_weight(byte % 3 == 1)
            });
            Facts::new(Vec::from_iter(references), ReadyWhen::Acked)
        }
    }

    fn edited(snapshot: &Snapshot, edits: usize, rng: &mut Rng) -> Snapshot {
        let mut edit = snapshot.edit();
        for _ in 0..edits {
            let url = if rng.bool() { CLUSTER } else { ROUTE };
            let name = rng.u8(..NAMES).to_string();
            let body = Vec::from_iter((0..rng.u8(..3)).map(|_| rng.u8(..)));
            if rng.u8(..3) == 0 {
                edit.remove(&url, name.as_str());
            } else {
                edit.upsert(Resource::builder(url, name, body)).unwrap();
            }
        }
        edit.build()
    }

    #[test]
    fn the_search_upwards_finds_the_same_clusters_as_a_walk_downwards() {
        let config = SessionConfig::default().with_references(Arc::new(Numbers));
        let client: [TypeState; 0] = [];
        let mut found = 0;
        for seed in 0..500 {
            let rng = &mut Rng::with_seed(seed);
            let old = edited(&Snapshot::empty(), 30, rng);
            let new = edited(&old, rng.usize(..30), rng);
            let cx = &Context::new(&config, &client, &new, Duration::ZERO).unwrap();
            let [clusters, routes] = [CLUSTER, ROUTE]
                .map(|url| TypeChange::new(cx, &url, old.set(&url).unwrap().clone()).unwrap());
            let numbers = (0..NAMES).filter(|_| rng.bool());
            let names = Vec::from_iter(numbers.map(|number| Name::from(number.to_string())));

            let mut expected = BTreeSet::new();
            let mut unvisited =
                Vec::from_iter(names.iter().filter_map(|name| routes.from.get(name)));
            while let Some(resource) = unvisited.pop() {
                for cluster in cx.facts(resource).references_to(&CLUSTER) {
                    if expected.insert(cluster.clone()) {
                        unvisited.extend(clusters.from.get(cluster));
                    }
                }
            }
            expected.retain(|cluster| clusters.removes(cluster));
            found += expected.len();
            let kept = [KeptOfType {
                change: &routes,
                names,
            }];
            assert_eq!(
                used_removed_clusters(cx, &clusters, &kept, |_, _| false),
                expected,
                "seed {seed}"
            );
        }
        assert!(found > 100, "only {found} removed clusters were in use");
    }
}
