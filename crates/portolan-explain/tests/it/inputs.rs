//! Changes of what an unchanged filter reads: names, metadata and the spelling of the path.

use portolan_core::Snapshot;
use portolan_explain::{Evaluator, RequestChangeKind as Kind};
use serde_json::{Value, json};

use crate::fixtures::*;

/// The members of a shop that a test edits.
const LISTENER: &str = "/0";
const CHAIN: &str = "/0/filter_chains/0";
const MANAGER: &str = "/0/filter_chains/0/filters/0/typed_config";
const FILTER: &str = "/0/filter_chains/0/filters/0/typed_config/http_filters/0";
const TABLE: &str = "/1";
const HOST: &str = "/1/virtual_hosts/0";
const ROUTE: &str = "/1/virtual_hosts/0/routes/0";

fn behind(filters: &[Value]) -> Value {
    json!([
        listener(&[chain("routes", filters)]),
        table("routes", &[host("shop", &[to("a", "/")])])
    ])
}

fn with(shop: &Value, place: &str, field: &str, value: Value) -> Value {
    let mut edited = shop.clone();
    edited.pointer_mut(place).unwrap()[field] = value;
    edited
}

fn worst(old: &Value, new: &Value) -> Option<Kind> {
    let read = |shop: &Value| -> Snapshot { snapshot(shop.as_array().unwrap()) };
    let impact = Evaluator::new(&read(old)).compare(&Evaluator::new(&read(new)));
    assert_eq!(impact.gaps(), [""; 0]);
    impact.changes().first().map(|change| change.kind())
}

fn rules(policy: &Value) -> Value {
    json!({"rules": {"action": "DENY", "policies": {"p": policy}}})
}

fn guard(policy: &Value) -> Value {
    filter("f", "rbac.v3.RBAC", rules(policy))
}

fn for_path() -> Value {
    guard(&json!({"permissions": [{"url_path": {"path": {"prefix": "/admin"}}}]}))
}

fn with_cel() -> Value {
    json!({"condition": {"ident_expr": {"name": "xds"}}})
}

fn for_upgrades(own: &Value) -> Value {
    let filters = json!([own, filter("router", "router.v3.Router", json!({}))]);
    let upgrades = json!([{"upgrade_type": "websocket", "filters": filters}]);
    with(&behind(&[]), MANAGER, "upgrade_configs", upgrades)
}

#[test]
fn a_rename_is_unknown_only_if_something_can_read_the_name() {
    let of_state = json!({"principals": [{"not_id": {"filter_state": {"key": "f"}}}]});
    let of_metadata = json!({"permissions": [{"or_rules": {"rules": [{"sourced_metadata": {}}]}}]});
    let header = json!({"header": {"key": "x", "value": "%ROUTE_NAME%"}});
    let mutations = json!({"mutations": {"request_mutations": [{"append": header}]}});
    let switch = json!({"filter_enabled_metadata": {"filter": "f", "invert": true}});
    let unknown = Some(Kind::Unknown);
    for (own, expected) in [
        (script("f"), unknown),
        (guard(&with_cel()), unknown),
        (guard(&of_state), unknown),
        (guard(&of_metadata), unknown),
        (
            filter("f", "header_mutation.v3.HeaderMutation", mutations),
            unknown,
        ),
        (filter("f", "ext_authz.v3.ExtAuthz", switch), unknown),
        (filter("f", "ext_authz.v3.ExtAuthz", json!({})), None),
        (for_path(), None),
    ] {
        let old = behind(std::slice::from_ref(&own));
        for place in [LISTENER, CHAIN, FILTER, HOST, ROUTE] {
            let new = with(&old, place, "name", "other".into());
            assert_eq!(worst(&old, &new), expected, "{place} behind {own}");
        }
    }
}

#[test]
fn overrides_upgrades_and_formats_read_names_too() {
    let config = json!({"rbac": rules(&with_cel())});
    let overrides = json!({"f": typed("extensions.filters.http.rbac.v3.RBACPerRoute", config)});
    let headers = json!([{"header": {"key": "x", "value": "%ROUTE_NAME%"}}]);
    for old in [
        with(
            &behind(&[for_path()]),
            HOST,
            "typed_per_filter_config",
            overrides,
        ),
        with(&behind(&[]), TABLE, "request_headers_to_add", headers),
        for_upgrades(&script("f")),
    ] {
        let new = with(&old, ROUTE, "name", "other".into());
        assert_eq!(worst(&old, &new), Some(Kind::Unknown), "{old}");
    }
}

#[test]
fn a_rename_does_not_hide_behind_another_change() {
    let old = behind(&[script("f")]);
    let renamed = with(&old, ROUTE, "name", "other".into());
    let moved = with(&renamed, ROUTE, "route", json!({"cluster": "b"}));
    assert_eq!(worst(&old, &moved), Some(Kind::Unknown));
    let further = route("new", json!({"prefix": "/new"}));
    let added = with(&old, HOST, "routes", json!([further, to("a", "/")]));
    assert_eq!(worst(&old, &added), Some(Kind::FilterConfig));
}

#[test]
fn a_setting_that_a_guard_can_read_ranks_as_its_configuration() {
    let metadata = json!({"filter_metadata": {"f": {"is_private": true}}});
    let cors = filter("f", "cors.v3.Cors", json!({}));
    for (place, field, value) in [
        (ROUTE, "metadata", &metadata),
        (HOST, "metadata", &metadata),
        (TABLE, "metadata", &metadata),
        (TABLE, "internal_only_headers", &json!(["x-admin"])),
    ] {
        for (new, expected) in [
            (behind(&[for_path()]), Kind::FilterConfig),
            (behind(&[script("f")]), Kind::FilterConfig),
            (for_upgrades(&for_path()), Kind::FilterConfig),
            (behind(std::slice::from_ref(&cors)), Kind::Settings),
        ] {
            let old = with(&new, place, field, value.clone());
            assert_eq!(worst(&old, &new), Some(expected), "{old}");
        }
    }
}

#[test]
fn an_override_for_the_filter_of_an_upgrade_is_its_configuration() {
    let old = for_upgrades(&for_path());
    let off = json!({"f": typed("config.route.v3.FilterConfig", json!({"disabled": true}))});
    let new = with(&old, ROUTE, "typed_per_filter_config", off);
    assert_eq!(worst(&old, &new), Some(Kind::FilterConfig));
}

#[test]
fn a_lost_normalization_can_bypass_a_guard() {
    let rule = json!({"match": {"prefix": "/admin"}, "requires": {"provider_name": "p"}});
    let jwt = filter(
        "f",
        "jwt_authn.v3.JwtAuthentication",
        json!({"rules": [rule]}),
    );
    for field in ["merge_slashes", "normalize_path"] {
        for (filters, expected) in [
            (vec![jwt.clone()], Kind::FilterLost),
            (vec![for_path()], Kind::Unknown),
            (vec![], Kind::Rewrite),
        ] {
            let new = behind(&filters);
            let old = with(&new, MANAGER, field, true.into());
            assert_eq!(worst(&old, &new), Some(expected), "{field}");
        }
    }
}
