use portolan_explain::Evaluator;
use portolan_explain::RequestOutcome::{Forward, NoListener, Unknown};
use serde_json::json;

use crate::fixtures::*;

#[test]
fn each_earlier_route_has_the_condition_that_failed() {
    let canary = route(
        "canary",
        json!({"prefix": "/", "headers": [{"name": "x-canary", "present_match": true}]}),
    );
    let explanation = json!(explain(
        &shop(&[], &[to("b", "/api"), canary, to("c", "/")]),
        "/cart"
    ));
    let steps = explanation["steps"].as_array().unwrap();
    let texts: Vec<_> = steps[3..6]
        .iter()
        .map(|it| it["text"].as_str().unwrap())
        .collect();
    assert_eq!(
        texts,
        [
            "b: needs that the path starts with \"/api\"",
            "canary: needs that the header x-canary is present",
            "c: the path starts with \"/\"",
        ]
    );
    assert_eq!(steps[5]["source"]["path"], "virtual_hosts[0].routes[2]");
}

#[test]
fn a_filter_that_can_change_the_route_makes_the_outcome_unknown() {
    let authz = |clears| {
        filter(
            "authz",
            "ext_authz.v3.ExtAuthz",
            json!({"clear_route_cache": clears}),
        )
    };
    assert_eq!(
        explain(&shop(&[authz(false)], &[to("a", "/")]), "/").outcome(),
        Forward
    );
    for filter in [authz(true), script("lua")] {
        let explanation = explain(&shop(&[filter], &[to("a", "/")]), "/");
        assert_eq!(
            (
                explanation.outcome(),
                explanation.route(),
                explanation.clusters()
            ),
            (Unknown, None, &[][..])
        );
        let text = explanation.to_string();
        assert!(text.contains("can change the route") && text.ends_with("otherwise forward to a"));
    }
}

#[test]
fn the_own_switch_of_a_filter_turns_it_off() {
    let cases = [
        (
            "ext_authz.v3.ExtAuthz",
            "ext_authz.v3.ExtAuthzPerRoute",
            json!({"disabled": true}),
            json!({"check_settings": {}}),
        ),
        (
            "jwt_authn.v3.JwtAuthentication",
            "jwt_authn.v3.PerRouteConfig",
            json!({"disabled": true}),
            json!({"requirement_name": "r"}),
        ),
        (
            "rbac.v3.RBAC",
            "rbac.v3.RBACPerRoute",
            json!({}),
            json!({"rbac": {"rules": {}}}),
        ),
        (
            "buffer.v3.Buffer",
            "buffer.v3.BufferPerRoute",
            json!({"disabled": true}),
            json!({"buffer": {}}),
        ),
        (
            "compressor.v3.Compressor",
            "compressor.v3.CompressorPerRoute",
            json!({"disabled": true}),
            json!({"overrides": {}}),
        ),
    ];
    for (message, per_route, off, on) in cases {
        for (fields, active) in [(off, 0), (on, 1)] {
            let mut route = to("a", "/");
            route["typed_per_filter_config"] =
                json!({"f": typed(&format!("extensions.filters.http.{per_route}"), fields)});
            let explanation = explain(&shop(&[filter("f", message, json!({}))], &[route]), "/");
            assert_eq!(explanation.filters().unwrap().len(), active, "{per_route}");
        }
    }
}

#[test]
fn a_missing_cluster_is_unknown_unless_it_is_declared() {
    let snapshot = shop(&[], &[to("bootstrap", "/")]);
    assert_eq!(explain(&snapshot, "/").outcome(), Unknown);
    let evaluator = Evaluator::new(&snapshot).with_external_cluster("bootstrap");
    assert_eq!(evaluator.explain(&get("/")).clusters(), ["bootstrap"]);
}

#[test]
fn the_address_chooses_between_listeners_of_one_port() {
    let mut local = listener(&[chain("routes", &[])]);
    (local["name"], local["address"]["socket_address"]["address"]) =
        ("local".into(), "127.0.0.1".into());
    let evaluator = Evaluator::new(&snapshot(&[
        local,
        listener(&[chain("routes", &[])]),
        table("routes", &[]),
    ]));
    assert_eq!(evaluator.explain(&get("/")).outcome(), Unknown);
    assert_eq!(
        evaluator.explain(&get("/").with_port(81)).outcome(),
        NoListener
    );
    for (address, name) in [([127, 0, 0, 1], "local"), ([10, 0, 0, 1], "in")] {
        assert_eq!(
            evaluator
                .explain(&get("/").with_address(address.into()))
                .listener(),
            Some(name)
        );
    }
}

#[test]
fn a_regex_that_re2_reads_differently_or_that_is_too_large_is_unknown() {
    for regex in [
        "/[a-z&&b]",
        "/[[a]b]",
        r"/\<a",
        r"/\Qa\E",
        "/a{ 1}",
        "/a{01}",
        r"/\pL",
        "/(a{1000}){1000}",
    ] {
        let snapshot = shop(&[], &[route("r", json!({"safe_regex": {"regex": regex}}))]);
        assert_eq!(explain(&snapshot, "/a").outcome(), Unknown, "{regex}");
    }
}

#[test]
fn the_literal_start_of_a_regex_hides_no_match() {
    for regex in [
        "/b|/a",
        "/ab?",
        "/ab*",
        "/ab{0}",
        "/b[(]|/a",
        r"/b\(|/a",
        "/(b|a)",
        "(?i)/A",
        "/b[](]|/a",
    ] {
        let snapshot = shop(&[], &[route("r", json!({"safe_regex": {"regex": regex}}))]);
        assert_eq!(explain(&snapshot, "/a").route(), Some("r"), "{regex}");
    }
}

#[test]
fn merged_slashes_keep_a_path_of_only_slashes() {
    let mut chain = chain("routes", &[]);
    chain["filters"][0]["typed_config"]["merge_slashes"] = true.into();
    let snapshot = snapshot(&[
        listener(&[chain]),
        table("routes", &[host("shop", &[to("a", "/")])]),
    ]);
    for (sent, merged) in [("///", "//"), ("//a//?b//", "/a/?b//")] {
        assert_eq!(explain(&snapshot, sent).path(), Some(merged));
    }
}

#[test]
fn a_codec_without_http1_makes_the_outcome_unknown() {
    let outcomes = ["AUTO", "HTTP1", "HTTP2", "HTTP3"].map(|codec| {
        let shop = shop_with_manager(&json!({"codec_type": codec}), &[to("a", "/")]);
        explain(&shop, "/").outcome()
    });
    assert_eq!(outcomes, [Forward, Forward, Unknown, Unknown]);
}
