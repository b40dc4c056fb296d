//! Changes that can open a path, although the first request of a route takes the same way as before.

use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Resource, Snapshot};
use portolan_explain::{Evaluator, RequestOutcome};
use serde_json::{Value, json};

use crate::fixtures::*;

/// The kind and the summary of each change, and then the gaps.
fn report(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let impact = Evaluator::new(old).compare(&Evaluator::new(new));
    let changes = impact.changes().iter();
    let changes = changes.map(|change| format!("{}: {change}", change.kind()));
    changes.chain(impact.gaps().iter().cloned()).collect()
}

fn behind(filters: &[Value]) -> Snapshot {
    shop(filters, &[to("a", "/")])
}

fn shadow_rules(prefix: &str) -> Value {
    let permission = json!({"url_path": {"path": {"prefix": prefix}}});
    json!({"shadow_rules": {"action": "DENY", "policies": {"login": {"permissions": [permission]}}}})
}

fn switch(namespace: &str) -> Value {
    json!({"filter_enabled_metadata": {"filter": namespace, "value": {"string_match": {"exact": "login"}}}})
}

fn selector(prefix: &str) -> Value {
    filter("select", "rbac.v3.RBAC", shadow_rules(prefix))
}

fn selected_authz() -> Value {
    filter(
        "authz",
        "ext_authz.v3.ExtAuthz",
        switch("envoy.filters.http.rbac"),
    )
}

const PERHAPS_OPEN: &str =
    "unknown: forward to a, perhaps now without authz, since the rule that enables it has changed";

#[test]
fn a_change_of_the_rule_that_enables_a_guard_is_unknown() {
    let old = behind(&[selector("/admin"), selected_authz()]);
    assert_eq!(
        report(&old, &behind(&[selector("/amdin"), selected_authz()])),
        [PERHAPS_OPEN]
    );
    let authz = |fields| {
        behind(&[
            selector("/admin"),
            filter("authz", "ext_authz.v3.ExtAuthz", fields),
        ])
    };
    assert_eq!(report(&authz(json!({})), &old), [PERHAPS_OPEN]);
    let half = json!({"filter_enabled": {"default_value": {"numerator": 50}}});
    assert_eq!(report(&authz(json!({})), &authz(half)), [PERHAPS_OPEN]);
}

#[test]
fn a_guard_that_nothing_can_enable_is_lost() {
    let old = behind(&[selector("/admin"), selected_authz()]);
    let cors = filter("select", "cors.v3.Cors", json!({}));
    for filters in [
        vec![selected_authz()],
        vec![selected_authz(), selector("/admin")],
        vec![cors, selected_authz()],
    ] {
        assert_eq!(
            report(&old, &behind(&filters))[0],
            "filter_lost: forward to a, now without authz"
        );
    }
    let mut inverted = selected_authz();
    inverted["typed_config"]["filter_enabled_metadata"]["invert"] = true.into();
    assert_eq!(
        explain(&behind(&[inverted]), "/").filters().unwrap(),
        ["authz"]
    );
}

#[test]
fn shadow_rules_also_enable_the_guard_of_a_connection() {
    let side = |prefix: &str| {
        let network = |name: &str, message: &str, fields| json!({"name": name, "typed_config": typed(&format!("extensions.filters.network.{message}"), fields)});
        let filters = [
            network("select", "rbac.v3.RBAC", shadow_rules(prefix)),
            network(
                "authz",
                "ext_authz.v3.ExtAuthz",
                switch("envoy.filters.network.rbac"),
            ),
            network("tcp", "tcp_proxy.v3.TcpProxy", json!({"cluster": "a"})),
        ];
        snapshot(&[listener(&[json!({"filters": filters})])])
    };
    assert_eq!(report(&side("/a"), &side("/b")), [PERHAPS_OPEN]);
}

#[test]
fn a_filter_that_is_off_has_one_line_for_all_routes() {
    let side = |prefix| shop(&[selector(prefix)], &[to("a", "/a"), to("b", "/b")]);
    assert_eq!(
        report(&side("/x"), &side("/y")),
        ["filter_config: forward to a, with another configuration of select"]
    );
}

#[test]
fn ext_authz_in_shadow_mode_can_change_the_route() {
    let fields = json!({"shadow_mode": true, "clear_route_cache": true});
    let snapshot = behind(&[filter("authz", "ext_authz.v3.ExtAuthz", fields)]);
    assert_eq!(explain(&snapshot, "/").outcome(), RequestOutcome::Unknown);
}

#[test]
fn one_of_two_filters_with_the_same_name_is_lost() {
    assert_eq!(
        report(&behind(&[rbac("f"), rbac("f")]), &behind(&[rbac("f")]))[0],
        "filter_lost: forward to a, now without f"
    );
}

#[test]
fn each_form_of_an_override_turns_a_guard_off() {
    let name = |message| format!("extensions.filters.http.{message}");
    let off = json!({"disabled": true});
    let authz = filter("f", "ext_authz.v3.ExtAuthz", json!({}));
    let as_struct = typed_struct(&name("ext_authz.v3.ExtAuthzPerRoute"), &off);
    for (guard, config) in [
        (&authz, as_struct.clone()),
        (
            &authz,
            typed("config.route.v3.FilterConfig", json!({"config": as_struct})),
        ),
        (&authz, typed_struct(&name("ext_authz.v3.ExtAuthz"), &off)),
        (&rbac("f"), typed(&name("rbac.v3.RBAC"), json!({}))),
    ] {
        let mut open = to("a", "/");
        open["typed_per_filter_config"] = json!({"f": config});
        let guard = std::slice::from_ref(guard);
        assert_eq!(
            report(&behind(guard), &shop(guard, &[open])),
            ["filter_lost: forward to a, now without f"]
        );
    }
}

#[test]
fn a_newer_field_of_a_typed_struct_is_compared() {
    let side = |value: u32| {
        let config = typed_struct(
            "extensions.filters.http.cors.v3.Cors",
            &json!({"newer": value}),
        );
        behind(&[json!({"name": "f", "typed_config": config})])
    };
    assert_eq!(
        report(&side(1), &side(2)),
        ["filter_config: forward to a, with another configuration of f"]
    );
}

#[test]
fn a_field_that_the_generated_messages_lack_is_a_gap() {
    let old = behind(&[]);
    for (url, name, kind) in [
        (LISTENER, "in", "Listener"),
        (ROUTE, "routes", "RouteConfiguration"),
    ] {
        let mut body = old.lookup(&url, name).present().unwrap().body().to_vec();
        prost::encoding::bool::encode(999, &true, &mut body);
        let mut new = old.edit();
        new.upsert(Resource::builder(url, name, body)).unwrap();
        let gap = format!(
            "{kind} {name} has a change in a field of {kind} that the evaluator does not know"
        );
        assert_eq!(report(&old, &new.build()), [gap]);
    }
}

#[test]
fn changed_routes_without_a_listener_are_a_gap() {
    let side = |cluster| snapshot(&[table("routes", &[host("shop", &[to(cluster, "/")])])]);
    assert_eq!(
        report(&side("a"), &side("b")),
        [
            "RouteConfiguration routes has changed, and the search has found no listener that uses it"
        ]
    );
}

#[test]
fn a_route_to_a_cluster_from_elsewhere_is_compared() {
    let old = shop(&[rbac("f")], &[to("static", "/")]);
    assert!(report(&old, &shop(&[], &[to("static", "/")]))[0].starts_with("filter_lost"));
    assert!(
        report(&old, &shop(&[rbac("f")], &[to("other", "/")]))[0].contains("the missing clusters")
    );
}

#[test]
fn a_denial_counts_although_a_mapper_hides_its_status() {
    let mappers = json!({"local_reply_config": {"mappers": [{}]}});
    let denied = json!({"match": {"prefix": "/"}, "direct_response": {"status": 403}});
    let [old, new] = [denied, to("a", "/")].map(|route| shop_with_manager(&mappers, &[route]));
    assert!(report(&old, &new)[0].starts_with("opened"));
}

#[test]
fn settings_and_guards_belong_to_their_weighted_cluster() {
    let side = |fields: &Value, owner: usize| {
        let mut clusters = json!([{"name": "a", "weight": 1}, {"name": "b", "weight": 1}]);
        for (name, value) in fields.as_object().unwrap() {
            clusters[owner][name] = value.clone();
        }
        let route = json!({"match": {"prefix": "/"}, "route": {"weighted_clusters": {"clusters": clusters}}});
        shop(&[rbac("f")], &[route])
    };
    let off = json!({"f": typed("config.route.v3.FilterConfig", json!({"disabled": true}))});
    for (fields, kind) in [
        (json!({"request_headers_to_remove": ["x-user"]}), "settings"),
        (json!({"typed_per_filter_config": off}), "unknown"),
    ] {
        let lines = report(&side(&fields, 0), &side(&fields, 1));
        assert!(lines[0].starts_with(kind), "{lines:?}");
    }
}

#[test]
fn a_wider_range_of_destinations_is_found() {
    let side = |len: u32| {
        let mut open = chain("routes", &[]);
        open["filter_chain_match"] =
            json!({"prefix_ranges": [{"address_prefix": "10.0.0.0", "prefix_len": len}]});
        let routes = table("routes", &[host("shop", &[to("a", "/")])]);
        snapshot(&[listener(&[open, chain("routes", &[rbac("f")])]), routes])
    };
    assert_eq!(
        report(&side(24), &side(16))[0],
        "filter_lost: forward to a, now without f"
    );
}

#[test]
fn an_example_request_has_no_key() {
    let key = r#"{"kty":"oct","k":"madeUpKey0123456789"}"#;
    // The same in Base64.
    let encoded = "eyJrdHkiOiJvY3QiLCJrIjoibWFkZVVwS2V5MDEyMzQ1Njc4OSJ9";
    for (list, value) in [
        ("headers", key),
        ("headers", encoded),
        ("query_parameters", encoded),
        ("cookies", encoded),
    ] {
        let matcher =
            json!({"prefix": "/", list: [{"name": "x-key", "string_match": {"exact": value}}]});
        let new = shop(&[], &[route("r", matcher)]);
        let impact = Evaluator::new(&shop(&[], &[])).compare(&Evaluator::new(&new));
        assert!(
            impact.changes()[0]
                .request()
                .to_string()
                .contains("[redacted]")
        );
        let shown = json!([json!(impact), json!(explain(&new, "/"))]).to_string();
        assert!(
            !shown.contains("madeUpKey") && !shown.contains(&encoded[20..]),
            "{shown}"
        );
    }
}

#[test]
fn a_plan_has_no_value_of_a_well_known_credential() {
    for (list, name, is_shown) in [
        ("headers", "Authorization", false),
        ("headers", "x-api-key", false),
        ("headers", "x-internal-token", false),
        ("headers", "cookie", false),
        ("query_parameters", "api_key", false),
        ("query_parameters", "accessToken", false),
        ("cookies", "JSESSIONID", false),
        ("headers", "x-canary", true),
        ("query_parameters", "keyword", true),
    ] {
        let matcher =
            json!({"prefix": "/", list: [{"name": name, "string_match": {"exact": "madeUp"}}]});
        let forward = route("r", matcher.clone());
        let redirect = json!({"match": matcher, "redirect": {"host_redirect": "other"}});
        let [old, new] = [forward, redirect].map(|own| Evaluator::new(&shop(&[], &[own])));
        let impact = old.compare(&new);
        let change = &impact.changes()[0];
        let shown = format!("{change} {} {}", change.request(), json!(impact));
        assert_eq!(shown.contains("madeUp"), is_shown, "{shown}");
    }
}

#[test]
fn the_values_of_a_field_with_both_of_its_names_are_compared() {
    let side = |first: bool| {
        let fields = json!({"failure_mode_allow": first, "failureModeAllow": !first});
        let config = typed_struct("extensions.filters.http.ext_authz.v3.ExtAuthz", &fields);
        behind(&[json!({"name": "f", "typed_config": config})])
    };
    assert!(report(&side(true), &side(false))[0].starts_with("filter_config"));
    assert_eq!(explain(&side(true), "/").outcome(), RequestOutcome::Unknown);
}

#[test]
fn a_credential_in_a_matcher_for_a_url_is_hidden() {
    for (name, test) in [
        (
            ":path",
            json!({"safe_regex": {"regex": r".*[?&]api_key=madeUp\.1.*"}}),
        ),
        (":path", json!({"contains": "api_key=madeUp"})),
        (":path", json!({"contains": "&api_key=madeUp"})),
        (":path", json!({"prefix": "/a;jsessionid=madeUp"})),
        (
            "referer",
            json!({"exact": "http://shop/?page=1&token=madeUp"}),
        ),
    ] {
        let matcher = json!({"prefix": "/", "headers": [{"name": name, "string_match": test}]});
        let new = shop(&[], &[route("r", matcher)]);
        let impact = Evaluator::new(&shop(&[], &[])).compare(&Evaluator::new(&new));
        assert_eq!(impact.gaps(), [""; 0], "{test}");
        let request = impact.changes()[0].request().to_string();
        assert!(
            request.contains(portolan_core::internal::REDACTED),
            "{request}"
        );
        let shown = json!([json!(impact), json!(explain(&new, "/"))]).to_string();
        assert!(!shown.contains("madeUp"), "{shown}");
    }
}
