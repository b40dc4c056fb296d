//! The health of clusters and subsets, and the subsets that a change leaves.

use portolan_core::{Resource, Snapshot};

use super::*;
use crate::pieces::Pieces;
use crate::{Subset, has_only_unhealthy};

const SELECTOR: &str = "lb_subset_config { subset_selectors { keys: 'version' } }";
const NO_PANIC: &str = "common_lb_config { healthy_panic_threshold { value: 0 } }";
const FAIL_ON_PANIC: &str = "zone_aware_lb_config { fail_traffic_on_panic: true }";

fn labels(version: &str) -> String {
    format!(
        "{{ filter_metadata {{ key: 'envoy.lb' value {{ fields {{ key: 'version' value {{ string_value: '{version}' }} }} }} }} }}"
    )
}

/// Each endpoint has a version and a health status.
fn assignment(endpoints: &[(&str, &str)]) -> Bytes {
    let mut text = String::new();
    for (version, status) in endpoints {
        let labels = labels(version);
        text += &format!("lb_endpoints {{ health_status: {status} metadata {labels} }}");
    }
    body(&ENDPOINT, &format!("endpoints {{ {text} }}"))
}

/// A `LoadBalancingPolicy`.
fn policy(name: &str, fields: &str) -> String {
    let url = format!("type.googleapis.com/envoy.extensions.load_balancing_policies.{name}");
    format!(
        "{{ policies {{ typed_extension_config {{ typed_config {{ [{url}] {{ {fields} }} }} }} }} }}"
    )
}

fn to_subset(version: &str) -> String {
    format!("cluster: 'web' metadata_match {}", labels(version))
}

/// The subsets that a change leaves. Each action is that of one route.
fn left(old: &[String], new: &[String]) -> Vec<Subset> {
    let [old, new] = [old, new].map(|actions| {
        let mut routes = String::new();
        for (position, action) in actions.iter().enumerate() {
            routes +=
                &format!("routes {{ match {{ prefix: '/{position}' }} route {{ {action} }} }}");
        }
        let text =
            format!("virtual_hosts {{ name: 'other' }} virtual_hosts {{ name: 'www' {routes} }}");
        let mut builder = Snapshot::builder();
        let resource = Resource::builder(&ROUTE, "r", body(&ROUTE, &text));
        builder.insert(resource).unwrap();
        builder.build()
    });
    let left = Pieces::new(&old, &new, &EnvoyReferences).left_subsets(&ROUTE);
    left.values().flatten().cloned().collect()
}

fn v1() -> Subset {
    left(&[to_subset("v1")], &[]).pop().unwrap()
}

#[test]
fn draining_endpoints_are_unhealthy_only_without_panic_routing() {
    let locality = format!("locality_lb_config {{ {FAIL_ON_PANIC} }}");
    let typed = |name, fields: &str| format!("load_balancing_policy {}", policy(name, fields));
    let below_subsets = format!("subset_lb_policy {}", policy("random.v3.Random", &locality));
    for (cluster, fails) in [
        (String::new(), false),
        (NO_PANIC.to_owned(), true),
        (NO_PANIC.replace("value: 0", "value: 0.99"), true),
        (NO_PANIC.replace("value: 0", "value: 1"), false),
        (NO_PANIC.replace("value: 0", "value: 10"), false),
        (format!("common_lb_config {{ {FAIL_ON_PANIC} }}"), true),
        (
            "common_lb_config { zone_aware_lb_config {} }".to_owned(),
            false,
        ),
        (
            format!("lb_policy: RANDOM common_lb_config {{ {FAIL_ON_PANIC} }}"),
            true,
        ),
        (
            format!("lb_policy: MAGLEV common_lb_config {{ {FAIL_ON_PANIC} }}"),
            false,
        ),
        (typed("round_robin.v3.RoundRobin", ""), false),
        (typed("round_robin.v3.RoundRobin", &locality), true),
        (typed("least_request.v3.LeastRequest", &locality), true),
        (typed("subset.v3.Subset", &below_subsets), true),
    ] {
        let encoded = body(&CLUSTER, &cluster);
        let is_failing = |status| {
            let assignment = assignment(&[("v1", "DRAINING"), ("v1", status)]);
            has_only_unhealthy(&encoded, &assignment, None)
        };
        assert_eq!(is_failing("UNHEALTHY"), fails, "{cluster}");
        assert!(!is_failing("HEALTHY"), "{cluster}");
    }
}

#[test]
fn the_health_of_a_subset_depends_only_on_its_endpoints() {
    let without_panic = format!("{SELECTOR} {NO_PANIC}");
    for (cluster, endpoints, fails) in [
        (SELECTOR, [("v1", "UNHEALTHY"), ("v2", "HEALTHY")], true),
        (SELECTOR, [("v1", "HEALTHY"), ("v2", "UNHEALTHY")], false),
        (SELECTOR, [("v1", "UNHEALTHY"), ("v1", "HEALTHY")], false),
        (SELECTOR, [("v1", "DRAINING"), ("v2", "HEALTHY")], false),
        (
            without_panic.as_str(),
            [("v1", "DRAINING"), ("v2", "HEALTHY")],
            true,
        ),
        // Envoy ignores the labels of a route if the cluster has no selector.
        (NO_PANIC, [("v1", "UNHEALTHY"), ("v2", "HEALTHY")], false),
    ] {
        let found = has_only_unhealthy(
            &body(&CLUSTER, cluster),
            &assignment(&endpoints),
            Some(&v1()),
        );
        assert_eq!(found, fails, "{cluster}: {endpoints:?}");
    }
}

#[test]
fn a_route_leaves_a_subset_when_it_stops_sending_requests_there() {
    let split = |v1_weight: u32| {
        let entry = |version, weight| {
            let labels = labels(version);
            format!(
                "clusters {{ name: 'web' weight {{ value: {weight} }} metadata_match {labels} }}"
            )
        };
        format!(
            "weighted_clusters {{ {} {} }}",
            entry("v1", v1_weight),
            entry("v2", 100)
        )
    };
    let [first, second] = ["v1", "v2"].map(to_subset);
    let with_timeout = format!("{first} timeout {{ seconds: 1 }}");
    for (old, new, leaves) in [
        (vec![first.clone()], vec![second.clone()], true),
        (vec![first.clone(); 2], vec![first.clone(), second], true),
        (vec![split(100)], vec![split(0)], true),
        (vec![split(100)], vec![split(1)], false),
        (vec![first.clone()], vec![with_timeout], false),
        (
            vec![first.clone(), "cluster: 'a'".into()],
            vec![first, "cluster: 'b'".into()],
            false,
        ),
    ] {
        let expected = Vec::from_iter(leaves.then(v1));
        assert_eq!(left(&old, &new), expected, "{old:?} to {new:?}");
    }
}
