//! Successive checks: same findings as a full check, at the cost of the changes.

use std::sync::Arc;

use portolan_consistency::Checker;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Resource, ResourceFailure, Snapshot, TypeUrl};
use portolan_resources::{AddTyped, TypedResource, build};
use proptest::prelude::*;

use crate::world::{checks, keyed, resource};

/// Resources of one name that together can cause and resolve each kind of finding.
fn variants(name: &str) -> Vec<(TypeUrl, Resource)> {
    let eds = "type: EDS eds_cluster_config { eds_config @ADS";
    let aggregate = |members: &str| {
        format!(
            "cluster_type {{ typed_config {{ [@ext.clusters.aggregate.v3.ClusterConfig] {{ clusters: [{members}] }} }} }}"
        )
    };
    let alias = Resource::builder(CLUSTER, name, resource(&CLUSTER, name, "").body()).alias("a");
    let listener = |port: u16, route: &str| {
        format!(
        "address {{ socket_address {{ address: \"::\" port_value: {port} }} }}
        filter_chains {{ filters {{ typed_config {{ [@HCM] {{ rds {{ config_source @ADS route_config_name: {route:?} }} }} }} }} }}"
    )
    };
    let route = |cluster: &str| {
        format!("virtual_hosts {{ routes {{ route {{ cluster: {cluster:?} }} }} }}")
    };
    let all = vec![
        resource(&CLUSTER, name, ""),
        resource(&CLUSTER, name, &format!("{eds} }}")),
        resource(&CLUSTER, name, &format!("{eds} service_name: \"b\" }}")),
        resource(&CLUSTER, name, &aggregate("\"a\", \"b\"")),
        resource(&CLUSTER, name, &aggregate("\"c\"")),
        keyed(&CLUSTER, name, "name: \"b\""),
        alias.build().expect("it has a name"),
        resource(&ENDPOINT, name, ""),
        resource(&LISTENER, name, &listener(1, "a")),
        resource(&LISTENER, name, &listener(2, "b")),
        resource(&ROUTE, name, &route("a")),
        resource(&ROUTE, name, &route("c")),
    ];
    all.into_iter()
        .map(|resource| (resource.type_url().clone(), resource))
        .collect()
}

#[derive(Clone, Debug)]
enum Step {
    Put(usize, usize),
    Remove(usize, usize),
    Pending(usize, usize),
    Error(usize, usize),
    /// Changes the types that the snapshot covers. `None` covers all types.
    Only(Option<u8>),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..3_usize, 0..12_usize).prop_map(|(name, variant)| Step::Put(name, variant)),
        3 => (0..3_usize, 0..12_usize).prop_map(|(name, variant)| Step::Remove(name, variant)),
        2 => (0..3_usize, 0..12_usize).prop_map(|(name, variant)| Step::Pending(name, variant)),
        1 => (0..3_usize, 0..12_usize).prop_map(|(name, variant)| Step::Error(name, variant)),
        1 => prop::option::of(0..3_u8).prop_map(Step::Only),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(portolan_cases::count(256)))]

    #[test]
    fn successive_checks_find_the_same_as_a_full_check(steps in prop::collection::vec((step(), any::<bool>()), 1..40)) {
        let names = ["a", "b", "c"];
        let variants = names.map(variants);
        let checks = checks().with_external(CLUSTER, ["c"]);
        let mut checker = Checker::new(Arc::new(checks.clone()));
        let mut snapshot = Snapshot::empty();
        for (step, is_checked) in steps {
            let mut edit = snapshot.edit();
            match step {
                Step::Put(name, variant) => {
                    let (url, resource) = &variants[name][variant];
                    edit.remove(url, resource.name());
                    edit.insert_shared(resource.clone()).unwrap();
                }
                Step::Remove(name, variant) => {
                    edit.remove(&variants[name][variant].0, names[name]);
                }
                Step::Pending(name, variant) => {
                    edit.upsert_pending(&variants[name][variant].0, names[name]).unwrap();
                }
                Step::Error(name, variant) => {
                    let failure = ResourceFailure::unavailable("no source");
                    edit.upsert_failure(&variants[name][variant].0, names[name], failure).unwrap();
                }
                Step::Only(None) => {
                    let mut all = Snapshot::builder();
                    for resource in snapshot.sets().flat_map(|(_, set)| set.iter()) {
                        all.insert_shared(resource.clone()).unwrap();
                    }
                    edit = all;
                }
                Step::Only(Some(n)) => {
                    edit.cover_only([[CLUSTER], [ENDPOINT], [ROUTE]][usize::from(n)].clone());
                }
            }
            snapshot = edit.build();
            if is_checked {
                prop_assert_eq!(checker.check(&snapshot), checks.check(&snapshot));
            }
        }
    }
}

/// Counts the allocations of a check after one of `clusters` clusters changed. An earlier change has added a cluster, so the
/// checker searches the links.
fn cost(clusters: usize) -> u64 {
    let mut builder = Snapshot::builder();
    for n in 0..clusters {
        let cluster = build::eds_cluster(format!("c{n}"));
        builder.add(&cluster).expect("each is new");
        let endpoints = build::assignment(format!("c{n}"), []);
        builder.add(&endpoints).expect("each is new");
    }
    let mut checker = Checker::new(Arc::new(checks()));
    let first = builder.build();
    assert!(checker.check(&first).is_clean());
    let changed = |snapshot: &Snapshot, seconds: i64| {
        let mut cluster = build::eds_cluster("c7");
        cluster.connect_timeout = Some(portolan_types::prost_types::Duration { seconds, nanos: 0 });
        let mut edit = snapshot.edit();
        edit.upsert(cluster.to_resource()).expect("it has a name");
        edit.build()
    };
    let mut second = changed(&first, 2).edit();
    second
        .insert_shared(resource(&CLUSTER, "added", ""))
        .expect("it is new");
    let second = second.build();
    assert!(checker.check(&second).is_clean());
    let third = changed(&second, 3);
    let info = allocation_counter::measure(|| assert!(checker.check(&third).is_clean()));
    info.count_total
}

#[test]
fn the_cost_of_a_successive_check_does_not_depend_on_the_snapshot_size() {
    let (few, many) = (cost(500), cost(20_000));
    assert!(
        many * 2 <= few * 3,
        "{many} allocations with 20,000 clusters, {few} with 500"
    );
}
