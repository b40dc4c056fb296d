//! A filter without a rule for a request counts as off, so that a lost rule is a lost filter.

use portolan_core::Snapshot;
use portolan_explain::{Evaluator, RequestOutcome};
use serde_json::{Value, json};

use crate::fixtures::*;

fn with_override(mut route: Value, message: &str, fields: Value) -> Value {
    let config = typed(&format!("extensions.filters.http.{message}"), fields);
    route["typed_per_filter_config"] = json!({"f": config});
    route
}

fn is_active(filter: Value, route: Value, path: &str) -> bool {
    let explanation = explain(&shop(&[filter], &[route]), path);
    assert_eq!(explanation.outcome(), RequestOutcome::Forward);
    !explanation.filters().unwrap().is_empty()
}

fn jwt(rules: Value) -> Value {
    filter(
        "f",
        "jwt_authn.v3.JwtAuthentication",
        json!({"rules": rules}),
    )
}

fn worst(old: &Snapshot, new: &Snapshot) -> String {
    let impact = Evaluator::new(old).compare(&Evaluator::new(new));
    let change = &impact.changes()[0];
    format!("{} {}", change.kind(), change.request())
}

#[test]
fn a_filter_without_work_is_off() {
    let all = json!({"default_value": {"numerator": 100}});
    let none = json!({"default_value": {"numerator": 0}});
    for (message, fields, expected) in [
        ("rbac.v3.RBAC", json!({}), false),
        ("rbac.v3.RBAC", json!({"shadow_rules": {}}), false),
        ("rbac.v3.RBAC", json!({"rules": {"action": "DENY"}}), false),
        (
            "rbac.v3.RBAC",
            json!({"rules": {"action": "LOG", "policies": {"p": {}}}}),
            false,
        ),
        ("rbac.v3.RBAC", json!({"rules": {}}), true),
        ("rbac.v3.RBAC", json!({"matcher": {}}), true),
        ("jwt_authn.v3.JwtAuthentication", json!({}), false),
        (
            "jwt_authn.v3.JwtAuthentication",
            json!({"filter_state_rules": {}}),
            true,
        ),
        ("oauth2.v3.OAuth2", json!({}), false),
        ("oauth2.v3.OAuth2", json!({"config": {}}), true),
        (
            "local_ratelimit.v3.LocalRateLimit",
            json!({"stat_prefix": "a"}),
            false,
        ),
        (
            "local_ratelimit.v3.LocalRateLimit",
            json!({"filter_enabled": all, "filter_enforced": all}),
            true,
        ),
        (
            "local_ratelimit.v3.LocalRateLimit",
            json!({"filter_enabled": all}),
            false,
        ),
        (
            "local_ratelimit.v3.LocalRateLimit",
            json!({"filter_enabled": none, "filter_enforced": all}),
            false,
        ),
        ("ext_authz.v3.ExtAuthz", json!({}), true),
        (
            "ext_authz.v3.ExtAuthz",
            json!({"filter_enabled": all}),
            true,
        ),
        (
            "ext_authz.v3.ExtAuthz",
            json!({"filter_enabled": none}),
            false,
        ),
        (
            "ext_authz.v3.ExtAuthz",
            json!({"filter_enabled": none, "deny_at_disable": {"default_value": true}}),
            true,
        ),
        ("ext_authz.v3.ExtAuthz", json!({"shadow_mode": true}), false),
        (
            "lua.v3.Lua",
            json!({"default_source_code": {"inline_string": "-- for routes\n"}}),
            false,
        ),
        ("api_key_auth.v3.ApiKeyAuth", json!({}), true),
    ] {
        let filter = filter("f", message, fields.clone());
        assert_eq!(
            is_active(filter, to("a", "/"), "/"),
            expected,
            "{message} {fields}"
        );
    }
}

#[test]
fn a_script_of_a_route_makes_its_outcome_unknown() {
    let named = json!({"source_codes": {"code": {"inline_string": "--[[ a ]] run()"}}});
    for (of_route, expected) in [
        (json!({"name": "code"}), RequestOutcome::Unknown),
        (
            json!({"source_code": {"filename": "a.lua"}}),
            RequestOutcome::Unknown,
        ),
        (json!({"name": "other"}), RequestOutcome::Forward),
    ] {
        let route = with_override(to("a", "/"), "lua.v3.LuaPerRoute", of_route);
        let snapshot = shop(&[filter("f", "lua.v3.Lua", named.clone())], &[route]);
        assert_eq!(explain(&snapshot, "/").outcome(), expected);
    }
}

#[test]
fn the_first_jwt_rule_for_the_path_decides() {
    let rules = json!([
        {"match": {"path": "/api/health"}},
        {"match": {"prefix": "/api/beta", "headers": [{"name": "x-a"}]}},
        {"match": {"prefix": "/api"}, "requirement_name": "r"},
    ]);
    for (path, expected) in [
        ("/", false),
        ("/api/health", false),
        ("/api/beta", true),
        ("/api/cart", true),
    ] {
        assert_eq!(
            is_active(jwt(rules.clone()), to("a", "/"), path),
            expected,
            "{path}"
        );
    }
}

#[test]
fn a_jwt_rule_for_another_method_or_query_does_not_guard_a_request() {
    let method = |name| json!([{"name": ":method", "string_match": {"exact": name}}]);
    for (matcher, expected) in [
        (json!({"prefix": "/", "headers": method("GET")}), true),
        (json!({"prefix": "/", "headers": method("POST")}), false),
        (
            json!({"prefix": "/", "query_parameters": [{"name": "a"}]}),
            true,
        ),
        (
            json!({"prefix": "/", "query_parameters": [{"name": "b"}]}),
            false,
        ),
    ] {
        let filter = jwt(json!([{"match": matcher, "requirement_name": "r"}]));
        assert_eq!(
            is_active(filter, to("a", "/"), "/?a=1"),
            expected,
            "{matcher}"
        );
    }
}

#[test]
fn an_empty_named_requirement_does_not_guard_a_request() {
    for (name, expected) in [("empty", false), ("token", true)] {
        let requirements = json!({"empty": {}, "token": {"provider_name": "p"}});
        let with_rules = |rules| {
            let fields = json!({"rules": rules, "requirement_map": requirements});
            filter("f", "jwt_authn.v3.JwtAuthentication", fields)
        };
        let by_rule = with_rules(json!([{"match": {"prefix": "/"}, "requirement_name": name}]));
        assert_eq!(is_active(by_rule, to("a", "/"), "/"), expected, "{name}");
        let route = with_override(
            to("a", "/"),
            "jwt_authn.v3.PerRouteConfig",
            json!({"requirement_name": name}),
        );
        assert_eq!(
            is_active(with_rules(json!([])), route, "/"),
            expected,
            "{name}"
        );
    }
}

#[test]
fn a_route_that_loses_its_only_requirement_loses_the_filter() {
    let filters = [jwt(
        json!([{"match": {"prefix": "/api"}, "requirement_name": "r"}]),
    )];
    let open = to("a", "/admin");
    let guarded = with_override(
        open.clone(),
        "jwt_authn.v3.PerRouteConfig",
        json!({"requirement_name": "r"}),
    );
    assert_eq!(
        worst(&shop(&filters, &[guarded]), &shop(&filters, &[open])),
        "filter_lost curl http://shop/admin"
    );
}

#[test]
fn a_removed_jwt_rule_is_found_within_a_route() {
    let rule = |prefix: &str| json!({"match": {"prefix": prefix}, "requirement_name": "r"});
    let side = |rules: Value| shop(&[jwt(rules)], &[to("a", "/")]);
    assert_eq!(
        worst(
            &side(json!([rule("/api"), rule("/admin")])),
            &side(json!([rule("/api")]))
        ),
        "filter_lost curl http://shop/admin"
    );
}

#[test]
fn switching_a_filter_on_keeps_the_configuration_of_the_virtual_host() {
    let mut route = to("a", "/");
    route["typed_per_filter_config"] =
        json!({"f": typed("config.route.v3.FilterConfig", json!({"config": {}}))});
    let open_host = with_override(host("shop", &[route]), "rbac.v3.RBACPerRoute", json!({}));
    let snapshot = snapshot(&[
        listener(&[chain("routes", &[rbac("f")])]),
        table("routes", &[open_host]),
    ]);
    assert_eq!(explain(&snapshot, "/").filters().unwrap().len(), 0);
}

#[test]
fn a_missing_cluster_hides_no_other_of_its_route() {
    let split = |names: [&str; 2]| {
        let clusters = names.map(|name| json!({"name": name, "weight": 1}));
        shop(
            &[],
            &[
                json!({"match": {"prefix": "/"}, "route": {"weighted_clusters": {"clusters": clusters}}}),
            ],
        )
    };
    for (old, new, kind) in [
        (["a", "invalid"], ["gone", "invalid"], "lost"),
        (["a", "b"], ["a", "invalid"], "lost"),
        (["a", "invalid"], ["b", "invalid"], "backend"),
    ] {
        assert_eq!(
            worst(&split(old), &split(new)),
            format!("{kind} curl http://shop/")
        );
    }
}
