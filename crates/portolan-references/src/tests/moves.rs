//! Moves of requests between clusters, and the leases of assignments.

use std::time::Duration;

use portolan_core::Resource;

use super::*;
use crate::former_clusters;

/// The clusters whose requests go to the cluster `new` after the change.
fn former(type_url: &TypeUrl, before: &str, after: &str) -> Vec<String> {
    let [before, after] = [before, after].map(|text| {
        Resource::builder(type_url, "r", body(type_url, text))
            .build()
            .unwrap()
    });
    let names = former_clusters(&before, &after, &"new".into(), &EnvoyReferences);
    names.iter().map(ToString::to_string).collect()
}

fn route(prefix: &str, action: &str) -> String {
    format!(r#"routes {{ match {{ prefix: "{prefix}" }} route {{ {action} }} }}"#)
}

fn host(name: &str, routes: &[&str]) -> String {
    format!(r#"virtual_hosts {{ name: "{name}" {} }}"#, routes.join(" "))
}

const OLD: &str = r#"cluster: "old""#;
const NEW: &str = r#"cluster: "new""#;
const SPLIT: &str = r#"weighted_clusters { clusters { name: "old" } clusters { name: "new" } }"#;

#[test]
fn a_route_with_the_same_match_is_a_move_wherever_it_stands() {
    let other = route("/other", r#"cluster: "other""#);
    let before = host("h", &[&route("/", OLD)]);
    for action in [NEW, SPLIT] {
        let after = host("first", &[&other]) + &host("h", &[&other, &route("/", action)]);
        assert_eq!(former(&ROUTE, &before, &after), ["old"]);
        assert_eq!(
            former(&VIRTUAL_HOST, &route("/", OLD), &route("/", action)),
            ["old"]
        );
    }
}

#[test]
fn a_new_route_or_virtual_host_is_no_move() {
    let before = host("h", &[&route("/", OLD)]);
    let new_route = host("h", &[&route("/beta", NEW), &route("/", OLD)]);
    let new_host = host("beta", &[&route("/", NEW)]) + &before;
    for after in [new_route, new_host] {
        assert!(former(&ROUTE, &before, &after).is_empty(), "{after}");
    }
}

#[test]
fn a_tcp_proxy_moves_unless_a_chain_was_added() {
    let chain = |action: &str| {
        format!(
            "filter_chains {{ filters {{ typed_config {{ [@network.tcp_proxy.v3.TcpProxy] {{ {action} }} }} }} }}"
        )
    };
    assert_eq!(former(&LISTENER, &chain(OLD), &chain(SPLIT)), ["old"]);
    assert!(former(&LISTENER, &chain(OLD), &(chain(NEW) + &chain(OLD))).is_empty());
}

#[test]
fn endpoint_stale_after_is_the_lease_of_an_assignment() {
    let lease = |text| facts(&ENDPOINT, text).lease();
    let policy = "policy { endpoint_stale_after { seconds: 4 nanos: 500000000 } }";
    assert_eq!(lease(policy), Some(Duration::from_millis(4_500)));
    assert_eq!(
        lease("policy { overprovisioning_factor { value: 140 } }"),
        None
    );
}
