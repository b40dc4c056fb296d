//! The changes of one edit are one entry of `edits`.

use portolan_core::Snapshot;
use portolan_explain::Evaluator;
use serde_json::{Value, json};

use crate::fixtures::*;

fn routes(count: usize) -> Vec<Value> {
    (0..count)
        .map(|at| to(["a", "b"][at % 2], &format!("/{at}/")))
        .collect()
}

/// The kind and the number of further routes.
fn edits(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let impact = json!(Evaluator::new(old).compare(&Evaluator::new(new)));
    let brief = |edit: &Value| {
        format!(
            "{} +{}",
            edit["kind"].as_str().unwrap(),
            edit["further_routes"]
        )
    };
    impact["edits"]
        .as_array()
        .unwrap()
        .iter()
        .map(brief)
        .collect()
}

#[test]
fn a_filter_is_one_edit_also_past_the_limit_of_changes() {
    let [open, guarded] = [&[][..], &[rbac("f")]].map(|filters| shop(filters, &routes(250)));
    assert_eq!(edits(&open, &guarded), ["filter_added +249"]);
    assert_eq!(edits(&guarded, &open), ["filter_lost +249"]);
}

#[test]
fn each_route_that_turns_a_guard_off_is_an_edit() {
    let mut edited = routes(5);
    for at in [0, 2] {
        edited[at]["typed_per_filter_config"] =
            json!({"f": typed("config.route.v3.FilterConfig", json!({"disabled": true}))});
    }
    let [old, new] = [routes(5), edited].map(|own| shop(&[rbac("f")], &own));
    assert_eq!(edits(&old, &new), ["filter_lost +0"; 2]);
}

#[test]
fn a_route_that_takes_requests_from_many_is_one_edit() {
    let mut canary = to("c", "/");
    canary["match"]["headers"] = json!([{"name": "x-canary"}]);
    let new = shop(&[], &[vec![canary], routes(5)].concat());
    assert_eq!(
        edits(&shop(&[], &routes(5)), &new),
        ["backend +4", "gained +0"]
    );
}

#[test]
fn routes_share_an_entry_only_if_their_settings_change_alike() {
    let mut edited = routes(5);
    for (at, timeout) in ["1s", "1s", "2s"].into_iter().enumerate() {
        edited[at]["route"]["timeout"] = timeout.into();
    }
    assert_eq!(
        edits(&shop(&[], &routes(5)), &shop(&[], &edited)),
        ["settings +1", "settings +0"]
    );
}

#[test]
fn a_removed_listener_counts_the_routes_of_all_its_hosts() {
    let table = table(
        "routes",
        &[host("shop", &routes(3)), host("blog", &routes(4))],
    );
    let old = snapshot(&[listener(&[chain("routes", &[])]), table.clone()]);
    assert_eq!(edits(&old, &snapshot(&[table]))[0], "lost +6");
}

#[test]
fn edits_that_meet_in_one_route_keep_their_own_entries() {
    let mut edited = routes(5);
    edited[0]["route"]["timeout"] = "1s".into();
    edited[1]["route"]["cluster"] = "c".into();
    let mut own = host("shop", &edited);
    own["retry_policy"] = json!({"retry_on": "5xx"});
    let new = snapshot(&[
        listener(&[chain("routes", &[rbac("f")])]),
        table("routes", &[own]),
    ]);
    let expected = [
        "backend +0",
        "filter_added +4",
        "settings +0",
        "settings +4",
    ];
    assert_eq!(edits(&shop(&[], &routes(5)), &new), expected);
}

#[test]
fn the_spellings_of_a_domain_are_one_edit() {
    let side =
        |strips: bool| shop_with_manager(&json!({"strip_any_host_port": strips}), &routes(3));
    assert_eq!(edits(&side(false), &side(true)), ["gained +2"]);
}

#[test]
fn a_lost_filter_does_not_hide_an_added_one() {
    let cors = filter("cors", "cors.v3.Cors", json!({}));
    let [old, new] = [rbac("f"), cors].map(|own| shop(&[own], &routes(3)));
    assert_eq!(edits(&old, &new), ["filter_lost +2", "filter_added +2"]);
}

#[test]
fn a_credential_in_a_rewrite_is_hidden() {
    let mut edited = routes(1);
    edited[0]["route"]["prefix_rewrite"] = "/a?api_key=madeUp&rest=".into();
    let [old, new] = [routes(1), edited].map(|own| Evaluator::new(&shop(&[], &own)));
    let json = json!(old.compare(&new)).to_string();
    assert!(
        json.contains("api_key=[redacted]") && !json.contains("madeUp"),
        "{json}"
    );
}

/// The URLs that the worst edit names, and the number of its further paths.
fn named_paths(old: &Snapshot, new: &Snapshot) -> (Vec<String>, u64) {
    let impact = json!(Evaluator::new(old).compare(&Evaluator::new(new)));
    let edit = &impact["edits"][0];
    let further = edit["further_requests"].as_array().into_iter().flatten();
    let requests = [&edit["request"]].into_iter().chain(further);
    let urls = requests.map(|request| request["url"].as_str().unwrap().to_owned());
    (
        urls.collect(),
        edit["omitted_requests"].as_u64().unwrap_or_default(),
    )
}

#[test]
fn each_exempted_path_is_named_also_within_one_route() {
    let jwt = |public: &[&str]| {
        let mut rules =
            Vec::from_iter(public.iter().map(|path| json!({"match": {"prefix": path}})));
        rules.push(json!({"match": {"prefix": "/"}, "requires": {"provider_name": "login"}}));
        filter(
            "jwt",
            "jwt_authn.v3.JwtAuthentication",
            json!({"rules": rules}),
        )
    };
    for routes in [
        vec![to("a", "/")],
        vec![to("a", "/docs"), to("a", "/admin"), to("a", "/")],
    ] {
        let old = shop(&[jwt(&["/health"])], &routes);
        let new = shop(&[jwt(&["/health", "/docs", "/admin"])], &routes);
        assert_eq!(
            named_paths(&old, &new).0,
            ["http://shop/docs", "http://shop/admin"]
        );
    }
}

#[test]
fn a_removed_denial_names_up_to_ten_opened_paths() {
    let denial = json!({"match": {"prefix": "/"}, "direct_response": {"status": 403}});
    for (count, expected) in [(1, (1, 0)), (10, (10, 0)), (11, (10, 1))] {
        let old = shop(&[], &[vec![denial.clone()], routes(count)].concat());
        let (urls, omitted) = named_paths(&old, &shop(&[], &routes(count)));
        assert_eq!((urls.len(), omitted), expected);
    }
}

#[test]
fn a_credential_in_a_further_path_is_hidden() {
    let mut routes = routes(2);
    routes[1]["match"]["query_parameters"] =
        json!([{"name": "api_key", "string_match": {"exact": "madeUp"}}]);
    let (urls, _) = named_paths(&shop(&[rbac("f")], &routes), &shop(&[], &routes));
    assert_eq!(
        urls,
        ["http://shop/0/", "http://shop/1/?api_key=[redacted]"]
    );
}

#[test]
fn a_renamed_routing_header_gives_three_entries_for_each_route() {
    let [old, new] = ["x-team", "x-owner"].map(|header| {
        let mut routes = routes(10);
        for (team, route) in routes.iter_mut().enumerate() {
            let matcher = json!({"name": header, "string_match": {"exact": team.to_string()}});
            route["match"] = json!({"prefix": "/", "headers": [matcher]});
        }
        shop(&[], &routes)
    });
    assert_eq!(
        edits(&old, &new),
        [["lost +0"; 10], ["backend +4"; 10], ["gained +0"; 10]].concat()
    );
}

#[test]
fn a_route_that_is_split_or_merged_has_an_entry_for_each_part() {
    let whole = shop(&[], &[to("c", "/")]);
    let parts = shop(&[], &routes(4));
    assert_eq!(edits(&whole, &parts)[1..], ["backend +0"; 4]);
    assert_eq!(edits(&parts, &whole)[..4], ["backend +0"; 4]);
}

#[test]
fn many_routes_of_one_path_do_not_hide_another_path_that_loses_its_guard() {
    let mut routes = Vec::new();
    for tenant in 0..11 {
        let mut route = to("a", "/api");
        route["match"]["headers"] =
            json!([{"name": "x-tenant", "string_match": {"exact": tenant.to_string()}}]);
        routes.push(route);
    }
    routes.push(to("a", "/admin"));
    let (paths, _) = named_paths(&shop(&[rbac("f")], &routes), &shop(&[], &routes));
    assert!(
        paths.iter().any(|url| url == "http://shop/admin"),
        "{paths:?}"
    );
}
