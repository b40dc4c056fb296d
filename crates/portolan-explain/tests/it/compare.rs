use portolan_core::Snapshot;
use portolan_explain::{Evaluator, Impact};
use serde_json::json;

use crate::fixtures::*;

fn compare(old: &Snapshot, new: &Snapshot) -> Impact {
    Evaluator::new(old).compare(&Evaluator::new(new))
}

fn lines(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let impact = compare(old, new);
    assert_eq!(impact.gaps(), [""; 0]);
    impact
        .changes()
        .iter()
        .map(|it| format!("{} {}", it.kind(), it.request()))
        .collect()
}

#[test]
fn the_worst_change_is_first() {
    let auth = [rbac("auth")];
    let (mut open, mut slow) = (to("a", "/open"), to("a", "/slow"));
    open["typed_per_filter_config"] =
        json!({"auth": typed("config.route.v3.FilterConfig", json!({"disabled": true}))});
    slow["route"]["timeout"] = "9s".into();
    let old = shop(
        &auth,
        &[
            to("a", "/slow"),
            to("a", "/move"),
            to("a", "/open"),
            to("a", "/drop"),
        ],
    );
    let new = shop(&auth, &[slow, to("a", "/new"), to("b", "/move"), open]);
    let kinds = [
        "lost drop",
        "filter_lost open",
        "backend move",
        "gained new",
        "settings slow",
    ];
    assert_eq!(
        lines(&old, &new),
        kinds.map(|it| it.replace(' ', " curl http://shop/"))
    );
}

#[test]
fn a_removed_route_exposes_each_route_behind_it() {
    let behind = [to("b", "/api/v2"), to("a", "/")];
    let old = shop(&[], &[&[to("a", "/api")], &behind[..]].concat());
    assert_eq!(
        lines(&old, &shop(&[], &behind)),
        ["backend curl http://shop/api/v2"]
    );
}

#[test]
fn other_rules_of_a_filter_and_other_weights_are_changes() {
    let rbac = |action| {
        [filter(
            "auth",
            "rbac.v3.RBAC",
            json!({"rules": {"action": action, "policies": {"all": {}}}}),
        )]
    };
    let routes = [to("a", "/")];
    assert_eq!(
        lines(
            &shop(&rbac("ALLOW"), &routes),
            &shop(&rbac("DENY"), &routes)
        ),
        ["filter_config curl http://shop/"]
    );
    let split = |a: u32, b: u32| {
        let clusters = json!([{"name": "a", "weight": a}, {"name": "b", "weight": b}]);
        shop(
            &[],
            &[
                json!({"match": {"prefix": "/"}, "route": {"weighted_clusters": {"clusters": clusters}}}),
            ],
        )
    };
    assert_eq!(
        lines(&split(1, 1), &split(9, 1)),
        ["weights curl http://shop/"]
    );
    assert_eq!(lines(&split(1, 1), &split(50, 50)), [""; 0]);
}

#[test]
fn a_removed_cluster_loses_the_requests_of_an_unchanged_route() {
    let old = shop(&[], &[to("b", "/b"), to("a", "/")]);
    let mut new = old.edit();
    new.remove(&portolan_core::well_known::CLUSTER, "b");
    assert_eq!(lines(&old, &new.build()), ["lost curl http://shop/b"]);
}

#[test]
fn a_change_behind_a_script_is_found_and_marked_as_uncertain() {
    let lua = [script("lua")];
    let mut moved = to("a", "/");
    moved["route"]["cluster"] = "b".into();
    let impact = compare(&shop(&lua, &[to("a", "/")]), &shop(&lua, &[moved]));
    let expected = "forward to a → forward to b; not certain, because the filter lua can change the route; \
                    if you know that the way stays the same, add --harmless-filter lua";
    assert_eq!(impact.changes()[0].to_string(), expected);
}

#[test]
fn a_chain_that_the_search_cannot_reach_is_a_gap() {
    let side = |cluster| {
        let mut internal = chain("internal", &[]);
        internal["filter_chain_match"] = json!({"source_ports": [7]});
        let tables = [
            table("routes", &[]),
            table("internal", &[host("shop", &[to(cluster, "/")])]),
        ];
        snapshot(&[&[listener(&[chain("routes", &[]), internal])], &tables[..]].concat())
    };
    let gap = "the search has found no connection for filter chain filter_chains[1] of listener in";
    assert_eq!(compare(&side("a"), &side("b")).gaps(), [gap]);
    assert_eq!(compare(&side("a"), &side("a")).gaps(), [""; 0]);
}

#[test]
fn a_regex_with_exponentially_many_states_is_a_gap() {
    let side = |regex: &str| shop(&[], &[route("r", json!({"safe_regex": {"regex": regex}}))]);
    // The limit of the search also counts the length of its texts, so a long prefix reaches it much sooner.
    let prefix = if portolan_cases::is_full_run() {
        String::new()
    } else {
        "a".repeat(2000)
    };
    let with_exponent = |exponent: u32| {
        let old = format!("/{prefix}[ab]*a[ab]{{{exponent}}}");
        let new = format!("/{prefix}[ab]*a[ab]{{{}}}[ab]", exponent - 1);
        compare(&side(&old), &side(&new))
    };
    assert!(with_exponent(3).gaps().is_empty());
    let impact = with_exponent(40);
    assert!(impact.gaps()[0].contains("too complex"), "{impact:?}");
}

#[test]
fn only_200_changes_are_listed() {
    let side = |cluster| {
        shop(
            &[],
            &Vec::from_iter((0..230).map(|n| to(cluster, &format!("/{n}/")))),
        )
    };
    let impact = compare(&side("a"), &side("b"));
    assert_eq!((impact.changes().len(), impact.omitted()), (200, 30));
}

#[test]
fn a_removed_virtual_host_is_one_change() {
    let new = snapshot(&[listener(&[chain("routes", &[])]), table("routes", &[])]);
    assert_eq!(
        lines(&shop(&[], &[to("a", "/a"), to("b", "/b")]), &new),
        ["lost curl http://shop/a"]
    );
}
