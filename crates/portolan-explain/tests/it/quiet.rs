//! `plan` reports nothing for the unchanged parts, and names the changed ones.

use portolan_core::Snapshot;
use portolan_core::well_known::CLUSTER;
use portolan_explain::{Evaluator, Impact};
use serde_json::{Value, json};

use crate::fixtures::*;

fn compare(old: &Snapshot, new: &Snapshot) -> Impact {
    Evaluator::new(old).compare(&Evaluator::new(new))
}

fn summaries(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    compare(old, new)
        .changes()
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[test]
fn a_renamed_filter_is_lost_only_if_its_configuration_differs() {
    let side = |filters: &[Value]| shop(filters, &[to("a", "/")]);
    assert_eq!(
        summaries(&side(&[rbac("old")]), &side(&[rbac("new")])),
        [""; 0]
    );
    let other = filter("new", "cors.v3.Cors", json!({}));
    assert_eq!(
        summaries(&side(&[rbac("old")]), &side(&[other]))[0],
        "forward to a, now without old"
    );
    assert_eq!(
        summaries(&side(&[rbac("one"), rbac("two")]), &side(&[rbac("new")]))[0],
        "forward to a, now without two"
    );
}

#[test]
fn a_listener_that_is_not_searched_is_a_gap_only_if_the_change_can_reach_it() {
    let side = |of_tcp: &str, of_udp: &str, udp_port: u16| {
        let mut udp = listener(&[chain("quic", &[])]);
        udp["name"] = "udp".into();
        udp["address"]["socket_address"] =
            json!({"address": "0.0.0.0", "port_value": udp_port, "protocol": "UDP"});
        snapshot(&[
            udp,
            listener(&[chain("routes", &[])]),
            table("routes", &[host("shop", &[to(of_tcp, "/")])]),
            table("quic", &[host("shop", &[to(of_udp, "/")])]),
        ])
    };
    let old = side("a", "c", 443);
    assert_eq!(compare(&old, &side("b", "c", 443)).gaps(), [""; 0]);
    let mut without_cluster = old.edit();
    without_cluster.remove(&CLUSTER, "c");
    for new in [
        side("a", "b", 443),
        side("a", "c", 444),
        without_cluster.build(),
    ] {
        assert_eq!(
            compare(&old, &new).gaps(),
            ["listener udp has no TCP port, and is not searched"]
        );
    }
}

#[test]
fn changed_settings_are_named() {
    let mut route = to("a", "/");
    route["route"]["timeout"] = "9s".into();
    let mut changed = host("shop", &[route]);
    changed["retry_policy"] = json!({"retry_on": "5xx"});
    let new = snapshot(&[
        listener(&[chain("routes", &[])]),
        table("routes", &[changed]),
    ]);
    assert_eq!(
        summaries(&shop(&[], &[to("a", "/")]), &new),
        ["forward to a, with other settings: timeout, retry_policy of the virtual host"]
    );
}

#[test]
fn changed_clusters_are_named() {
    let side = |timeout: &str, priority: u32| {
        let cluster = json!({"name": "web", "connect_timeout": timeout, "eds_cluster_config": {"service_name": "service"}});
        let assignment = json!({"cluster_name": "service", "endpoints": [{"priority": priority}]});
        snapshot(&[
            typed("config.cluster.v3.Cluster", cluster),
            typed("config.endpoint.v3.ClusterLoadAssignment", assignment),
        ])
    };
    let old = side("1s", 0);
    assert_eq!(compare(&old, &side("1s", 0)).changed_clusters(), [""; 0]);
    assert_eq!(
        compare(&old, &side("1s", 1)).changed_clusters(),
        ["web: endpoints"]
    );
    assert_eq!(
        compare(&old, &side("2s", 1)).changed_clusters(),
        ["web: connect_timeout, endpoints"]
    );
}
