//! Moves of requests between clusters, and the leases of assignments.

use std::time::Duration;

use portolan_core::Resource;

use super::*;
use crate::changes::moves::Moves;

fn resource(type_url: &TypeUrl, text: &str) -> Resource {
    Resource::builder(type_url, "r", body(type_url, text))
        .build()
        .unwrap()
}

fn between(type_url: &TypeUrl, before: &str, after: &str) -> Moves {
    Moves::between(
        &resource(type_url, before),
        &resource(type_url, after),
        &EnvoyReferences,
    )
}

/// The shifts as `losing > gaining`, and then `other` if anything else differs.
fn moves(type_url: &TypeUrl, before: &str, after: &str) -> Vec<String> {
    let moves = between(type_url, before, after);
    let text = |names: &[portolan_core::Name]| {
        Vec::from_iter(names.iter().map(ToString::to_string)).join(" ")
    };
    let mut found = Vec::new();
    for shift in &moves.shifts {
        found.push(format!(
            "{} > {}",
            text(&shift.losing),
            text(&shift.gaining)
        ));
    }
    if moves.has_other_change {
        found.push("other".to_owned());
    }
    found
}

fn route(prefix: &str, action: &str) -> String {
    format!(r#"routes {{ match {{ prefix: "{prefix}" }} route {{ {action} }} }}"#)
}

fn host(name: &str, routes: &[&str]) -> String {
    format!(r#"virtual_hosts {{ name: "{name}" {} }}"#, routes.join(" "))
}

fn split(old: u32, new: u32) -> String {
    format!(
        r#"weighted_clusters {{ clusters {{ name: "old" weight {{ value: {old} }} }} clusters {{ name: "new" weight {{ value: {new} }} }} }}"#
    )
}

fn tcp_chain(selector: &str, action: &str) -> String {
    format!(
        "filter_chains {{ {selector} filters {{ typed_config {{ [@network.tcp_proxy.v3.TcpProxy] {{ {action} }} }} }} }}"
    )
}

const OLD: &str = r#"cluster: "old""#;
const NEW: &str = r#"cluster: "new""#;
const NOTHING: [&str; 0] = [];

#[test]
fn only_a_rising_share_is_a_shift() {
    let compare = |old: &str, new: &str| moves(&VIRTUAL_HOST, &route("/", old), &route("/", new));
    assert_eq!(compare(OLD, NEW), ["old > new"]);
    assert_eq!(compare(OLD, &split(95, 5)), ["old > new"]);
    assert_eq!(compare(&split(100, 0), &split(100, 1)), ["old > new"]);
    assert_eq!(compare(&split(50, 50), &split(60, 40)), ["new > old"]);
    assert_eq!(compare(OLD, &split(100, 0)), NOTHING);
    assert_eq!(compare(&split(95, 5), &split(19, 1)), NOTHING);
}

#[test]
fn a_route_with_the_same_match_is_a_move_wherever_it_stands() {
    let other = route("/other", r#"cluster: "other""#);
    let before = host("h", &[&route("/", OLD)]);
    let after = host("first", &[&other]) + &host("h", &[&other, &route("/", NEW)]);
    assert_eq!(moves(&ROUTE, &before, &after), ["old > new", "other"]);
}

#[test]
fn a_new_route_or_virtual_host_is_no_move() {
    let before = host("h", &[&route("/", OLD)]);
    let new_route = host("h", &[&route("/beta", NEW), &route("/", OLD)]);
    let new_match = host("h", &[&route("/beta", NEW)]);
    let new_host = host("beta", &[&route("/", NEW)]) + &before;
    for after in [new_route, new_match, new_host] {
        assert_eq!(moves(&ROUTE, &before, &after), ["other"], "{after}");
    }
}

#[test]
fn the_timeout_of_another_route_a_block_or_the_order_of_routes_is_another_change() {
    let admin = route("/admin", OLD);
    let before = host("h", &[&admin, &route("/", OLD)]);
    let canary = route("/", &split(95, 5));
    let timeout = route("/admin", &format!("{OLD} timeout {{ seconds: 1 }}"));
    let block = r#"routes { match { prefix: "/admin" } direct_response { status: 403 } }"#;
    let changes: [&[&str]; 4] = [
        &[&timeout, &canary],
        &[block, &canary],
        &[&canary, &admin],
        &[&canary],
    ];
    for routes in changes {
        let after = host("h", routes);
        assert_eq!(
            moves(&ROUTE, &before, &after),
            ["old > new", "other"],
            "{after}"
        );
    }
}

/// Compares a route to `old` with one that has these further fields in its action, and beside it.
fn with_fields(target: &str, (in_action, beside): (&str, &str)) -> Vec<String> {
    let after = format!(
        r#"routes {{ match {{ prefix: "/" }} route {{ {target} {in_action} }} {beside} }}"#
    );
    moves(&VIRTUAL_HOST, &route("/", OLD), &after)
}

#[test]
fn a_detail_is_another_change_only_without_a_shift_of_its_route() {
    for detail in [
        ("timeout { seconds: 1 }", ""),
        (r#"host_rewrite_literal: "new""#, ""),
        (r#"request_mirror_policies { cluster: "shadow" }"#, ""),
        ("", r#"decorator { operation: "new" }"#),
        ("", r#"name: "new" stat_prefix: "new""#),
    ] {
        assert_eq!(with_fields(NEW, detail), ["old > new"], "{detail:?}");
        assert_eq!(with_fields(OLD, detail), ["other"], "{detail:?}");
    }
    let proxy = |action| tcp_chain("", &format!(r#"{action} stat_prefix: "new""#));
    let before = tcp_chain("", OLD);
    assert_eq!(moves(&LISTENER, &before, &proxy(NEW)), ["old > new"]);
    assert_eq!(moves(&LISTENER, &before, &proxy(OLD)), ["other"]);
}

#[test]
fn the_filter_settings_of_a_shifting_route_are_another_change() {
    for setting in [
        ("rate_limits {}", ""),
        ("", r#"typed_per_filter_config { key: "rbac" value {} }"#),
        ("", r#"metadata { filter_metadata { key: "lua" } }"#),
    ] {
        assert_eq!(
            with_fields(NEW, setting),
            ["old > new", "other"],
            "{setting:?}"
        );
    }
}

#[test]
fn the_host_rewrite_of_a_weighted_cluster_is_a_detail() {
    let rewritten =
        |old, new| split(old, new).replace("weight {", r#"host_rewrite_literal: "x" weight {"#);
    assert_eq!(with_fields(&rewritten(95, 5), ("", "")), ["old > new"]);
    assert_eq!(with_fields(&rewritten(100, 0), ("", "")), ["old > old"]);
}

#[test]
fn a_shift_between_entries_with_different_filter_overrides_is_another_change() {
    let guarded = split(0, 100).replace(
        r#"name: "new""#,
        r#"name: "new" typed_per_filter_config { key: "rbac" value {} }"#,
    );
    assert_eq!(
        moves(&VIRTUAL_HOST, &route("/", OLD), &route("/", &guarded)),
        ["old > new", "other"]
    );
}

#[test]
fn only_callers_with_the_same_versions_share_their_moves() {
    let [old, new] = [OLD, NEW].map(|action| resource(&ROUTE, &host("h", &[&route("/", action)])));
    let [old_set, new_set] =
        [&old, &new].map(|routes| portolan_core::ResourceSet::new([routes.clone()]).unwrap());
    let moves_from = |old| Moves::shared(&new_set.diff_from(&old_set), old, &new, &EnvoyReferences);
    assert_eq!(moves_from(&old).shifts.len(), 1);
    assert!(std::sync::Arc::ptr_eq(&moves_from(&old), &moves_from(&old)));
    assert_eq!(moves_from(&new).shifts.len(), 0);
}

#[test]
fn the_order_of_virtual_hosts_is_no_change() {
    let other = host("other", &[&route("/", OLD)]);
    let before = host("h", &[&route("/", OLD)]) + &other;
    let after = other + &host("h", &[&route("/", NEW)]);
    assert_eq!(moves(&ROUTE, &before, &after), ["old > new"]);
}

#[test]
fn a_shift_between_subsets_of_one_cluster_is_a_shift() {
    let subsets = |first: u32, second: u32| {
        let entry = |subset: &str, weight: u32| {
            format!(
                r#"clusters {{ name: "old" weight {{ value: {weight} }} metadata_match {{ filter_metadata {{ key: "{subset}" }} }} }}"#
            )
        };
        let entries = entry("v1", first) + &entry("v2", second);
        route("/", &format!("weighted_clusters {{ {entries} }}"))
    };
    assert_eq!(
        moves(&VIRTUAL_HOST, &subsets(9, 1), &subsets(5, 5)),
        ["old > old"]
    );
}

#[test]
fn filter_chains_are_compared_by_their_match_or_else_by_their_name() {
    let weighted = r#"weighted_clusters { clusters { name: "old" weight: 9 } clusters { name: "new" weight: 1 } }"#;
    let matches =
        ["a", "b"].map(|name| format!(r#"filter_chain_match {{ server_names: "{name}" }}"#));
    let names = ["a", "b"].map(|name| format!(r#"name: "{name}""#));
    for [first, second] in [matches, names] {
        let before = tcp_chain(&first, OLD);
        let canary = tcp_chain(&first, weighted);
        let tenant = tcp_chain(&second, NEW);
        assert_eq!(moves(&LISTENER, &before, &canary), ["old > new"]);
        assert_eq!(moves(&LISTENER, &before, &tenant), ["other"]);
        assert_eq!(
            moves(&LISTENER, &before, &(tenant + &canary)),
            ["old > new", "other"]
        );
    }
}

#[test]
fn the_routes_inside_a_listener_are_compared_by_their_match() {
    let listener = |routes: &[&str]| {
        let host = host("h", routes);
        format!(
            "filter_chains {{ filters {{ typed_config {{ [@network.http_connection_manager.v3.HttpConnectionManager] {{ route_config {{ {host} }} }} }} }} }}"
        )
    };
    let before = listener(&[&route("/", OLD)]);
    let canary = listener(&[&route("/", &split(95, 5))]);
    let replaced = listener(&[&route("/beta", NEW)]);
    assert_eq!(moves(&LISTENER, &before, &canary), ["old > new"]);
    assert_eq!(moves(&LISTENER, &before, &replaced), ["other"]);
}

#[test]
fn a_cluster_gets_no_requests_only_if_it_has_the_weight_zero_in_each_route() {
    let gets_requests = |routes: &[&str]| {
        let facts = facts(&ROUTE, &host("h", routes));
        let mut references = facts.references().iter();
        let new = references.find(|reference| reference.name().as_str() == "new");
        let new = new.expect("it stays a reference");
        assert!(new.is_needed());
        new.gets_requests()
    };
    let idle = route("/", &split(100, 0));
    let used = route("/beta", NEW);
    assert!(!gets_requests(&[&idle]));
    assert!(gets_requests(&[&idle, &used]));
    assert!(gets_requests(&[&used, &idle]));
    assert!(gets_requests(&[&route("/", &split(99, 1))]));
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

fn priority_groups(clusters: &[&str], rest: &str) -> String {
    let group = |name| {
        format!(
            r#"priority_groups {{ name: "{name}" clusters {{ cluster_name: "{name}" weight {{ value: 1 }} }} }}"#
        )
    };
    let groups = String::from_iter(clusters.iter().map(group));
    let specifier = "envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroupClusterSpecifier";
    let action = format!(
        "inline_cluster_specifier_plugin {{ extension {{ typed_config {{ [type.googleapis.com/{specifier}] {{ {groups} {rest} }} }} }} }}"
    );
    host("a", &[&route("/", &action)])
}

#[test]
fn a_change_of_priority_groups_is_a_move() {
    let plain = host("a", &[&route("/", r#"cluster: "pool""#)]);
    let both = priority_groups(&["pool", "old"], "");
    for (before, after, expected) in [
        (&plain, priority_groups(&["pool", "new"], ""), "pool > new"),
        (&both, priority_groups(&["pool", "new"], ""), "old > new"),
        (&both, priority_groups(&["new", "old"], ""), "pool > new"),
    ] {
        assert_eq!(moves(&ROUTE, before, &after), [expected]);
        assert!(between(&ROUTE, before, &after).shifts[0].is_move);
    }
    let swapped = priority_groups(&["old", "pool"], "");
    assert_eq!(moves(&ROUTE, &both, &swapped), ["old pool > old pool"]);
    let by_header = priority_groups(&["pool", "old"], r#"header_name: "x-seed""#);
    assert_eq!(moves(&ROUTE, &both, &by_header), ["other"]);
}
