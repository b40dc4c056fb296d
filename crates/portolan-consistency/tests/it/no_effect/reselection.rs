//! Access rules that depend on the time at which Envoy selects a route.

use portolan_core::Resource;
use portolan_core::well_known::{ROUTE, VIRTUAL_HOST};

use super::access::{ADVISORY, ERROR, severity};
use super::parts::*;
use crate::world::{resource, snapshot};

pub(super) const BODY: &str =
    "[@ext.filters.http.json_to_metadata.v3.JsonToMetadata] { request_rules {} }";
pub(super) const REQUIRED: &str =
    "[@ext.filters.http.ext_authz.v3.ExtAuthzPerRoute] { check_settings {} }";
const SKIPPED: &str = "[@ext.filters.http.ext_authz.v3.ExtAuthzPerRoute] { disabled: true }";
const LUA: &str = "[@ext.filters.http.lua.v3.Lua] {}";
const ALWAYS: &str = "[@ext.filters.http.set_filter_state.v3.Config] { clear_route_cache: true }";
const BY_BODY: &str = r#"dynamic_metadata { filter: "f" value { bool_match: true } }"#;
const BY_HEADER: &str = r#"headers { name: "X-Team" }"#;

fn omitted() -> String {
    entry("authz", &wrapped("disabled: true"))
}

fn behind(config: &str) -> Resource {
    listener(&(filter("earlier", config) + &filter("authz", AUTHZ)))
}

/// A route with these conditions and this override, before a route for all other requests.
fn guarded(conditions: &str, config: &str) -> String {
    let own = entry("authz", config);
    format!(r#"routes {{ match {{ prefix: "/" {conditions} }} {TO_WEB} {own} }}"#) + &route(TO_WEB)
}

fn with_default(default: &str, of_host: &str) -> Resource {
    resource(&ROUTE, "r", &(host("*", of_host) + default))
}

#[test]
fn an_omitted_filter_is_an_error_only_if_its_route_needs_a_reselection() {
    let inverted = BY_BODY.replace("filter:", "invert: true filter:");
    let all_guarded = route(&format!("{TO_WEB} {}", entry("authz", REQUIRED)));
    for (of_host, expected) in [
        (guarded(BY_BODY, REQUIRED), ERROR),
        (guarded(BY_BODY, &wrapped("config {}")), ERROR),
        (guarded(BY_HEADER, REQUIRED), ADVISORY),
        (guarded(&inverted, REQUIRED), ADVISORY),
        (guarded(BY_BODY, SKIPPED), None),
    ] {
        let routes = with_default(&omitted(), &of_host);
        assert_eq!(severity([behind(BODY), routes]), expected, "{of_host}");
    }
    let routes = with_default(&omitted(), &(all_guarded + &guarded(BY_BODY, REQUIRED)));
    let report = all_checks().check(&snapshot([behind(BODY), routes]));
    assert_eq!(report.advisories().len(), 2, "{report}");
}

#[test]
fn a_filter_is_omitted_by_the_nearest_default() {
    let of_host = guarded(BY_BODY, REQUIRED);
    let disabled =
        format!(r#"http_filters {{ name: "authz" disabled: true typed_config {{ {AUTHZ} }} }}"#);
    let disabling = listener(&(filter("earlier", BODY) + &disabled));
    let skipped = entry("authz", SKIPPED);
    let large = plain_hosts(40) + &omitted();
    for (listener, routes, expected) in [
        (disabling.clone(), with_default("", &of_host), ERROR),
        (disabling, with_default(&skipped, &of_host), None),
        (behind(BODY), with_default("", &of_host), None),
        (behind(BODY), with_default(&large, &of_host), ERROR),
        (
            behind(BODY),
            with_default("", &(omitted() + &of_host)),
            ERROR,
        ),
        (
            behind(BODY),
            with_default(&large, &(skipped + &of_host)),
            None,
        ),
    ] {
        assert_eq!(severity([listener, routes]), expected);
    }
    let discovered = resource(&VIRTUAL_HOST, "r/shop", &of_host);
    let routes = resource(&ROUTE, "r", &omitted());
    assert_eq!(severity([behind(BODY), routes, discovered]), ERROR);
}

#[test]
fn only_an_earlier_filter_that_can_reselect_makes_an_omitted_filter_a_finding() {
    let routes = with_default(&omitted(), &guarded(BY_HEADER, REQUIRED));
    let processor = "[@ext.filters.http.ext_proc.v3.ExternalProcessor]";
    for (config, expected) in [
        (THIRD_PARTY, ADVISORY),
        ("[@ext.filters.http.lua.v3.Lua] {}", ADVISORY),
        (&format!("{processor} {{}}"), ADVISORY),
        (
            &format!("{processor} {{ route_cache_action: RETAIN }}"),
            None,
        ),
        (AUTHZ, None),
        (CORS, None),
    ] {
        assert_eq!(
            severity([behind(config), routes.clone()]),
            expected,
            "{config}"
        );
    }
    let later = listener(&(filter("authz", AUTHZ) + &filter("later", BODY)));
    assert_silent([later, routes]);
}

#[test]
fn an_empty_filter_config_does_not_undo_a_skipped_filter() {
    let of_host = guarded(BY_HEADER, &wrapped("config {}"));
    let routes = with_default(&entry("authz", SKIPPED), &of_host);
    assert_eq!(severity([behind(CORS), routes]), ERROR);
}

#[test]
fn a_route_on_an_identity_header_is_reported_unless_a_filter_certainly_reselects() {
    let routes = resource(
        &ROUTE,
        "r",
        &host("*", &matching(&format!(r#"prefix: "/" {BY_HEADER}"#))),
    );
    let of_type = |message, fields: &str| {
        filter(
            "auth",
            &format!("[@ext.filters.http.{message}] {{ {fields} }}"),
        )
    };
    let keys = |header| {
        of_type(
            "api_key_auth.v3.ApiKeyAuth",
            &format!("forwarding {{ header: {header:?} }}"),
        )
    };
    let tokens = |fields| {
        let provider = format!(r#"claim_to_headers {{ header_name: "x-team" }} {fields}"#);
        let filter = format!(r#"providers {{ key: "p" value {{ {provider} }} }} rules {{}}"#);
        of_type("jwt_authn.v3.JwtAuthentication", &filter)
    };
    let service = |fields| {
        let copied = r#"allowed_upstream_headers { patterns { exact: "x-team" } }"#;
        let filter = format!("http_service {{ authorization_response {{ {copied} }} }} {fields}");
        of_type("ext_authz.v3.ExtAuthz", &filter)
    };
    let passwords = of_type(
        "basic_auth.v3.BasicAuth",
        r#"forward_username_header: "x-team""#,
    );
    for (filters, expected) in [
        (keys("x-team"), ADVISORY),
        (keys("x-other"), None),
        (filter("earlier", BODY) + &keys("x-team"), ADVISORY),
        (keys("x-team") + &filter("later", BODY), ADVISORY),
        (keys("x-team") + &filter("later", LUA), ADVISORY),
        (keys("x-team") + &filter("later", ALWAYS), None),
        (passwords, ADVISORY),
        (tokens(""), ADVISORY),
        (tokens("clear_route_cache: true"), None),
        (service(""), ADVISORY),
        (service("clear_route_cache: true"), None),
    ] {
        assert_eq!(
            severity([listener(&filters), routes.clone()]),
            expected,
            "{filters}"
        );
    }
}

#[test]
fn a_route_on_the_header_of_an_api_key_override_is_reported() {
    let keys = listener(&filter(
        "keys",
        "[@ext.filters.http.api_key_auth.v3.ApiKeyAuth] {}",
    ));
    for (header, expected) in [("x-team", ADVISORY), ("x-other", None)] {
        let config = format!(
            "[@ext.filters.http.api_key_auth.v3.ApiKeyAuthPerRoute] {{ forwarding {{ header: {header:?} }} }}"
        );
        let of_host = matching(&format!(r#"prefix: "/" {BY_HEADER}"#)) + &entry("keys", &config);
        assert_eq!(
            severity([keys.clone(), with_default("", &of_host)]),
            expected
        );
    }
}

#[test]
fn a_route_that_omits_a_filter_is_reported_if_another_route_needs_it() {
    let with = |conditions: &str, own: &str| {
        format!(r#"routes {{ match {{ prefix: "/" {conditions} }} {TO_WEB} {own} }}"#)
    };
    let public = with("", &omitted());
    let (required, skipped) = (entry("authz", REQUIRED), entry("authz", SKIPPED));
    let health = with("", &omitted()).replace(r#"prefix: "/""#, r#"path: "/health""#);
    for (earlier, default, of_host, expected) in [
        (BODY, "", with(BY_BODY, "") + &public, ERROR),
        (BODY, "", with(BY_BODY, &required) + &public, ERROR),
        (BODY, &*skipped, with(BY_BODY, &required) + &public, ERROR),
        (BODY, &*skipped, with(BY_BODY, "") + &public, None),
        (BODY, "", with(BY_BODY, &skipped) + &public, None),
        (BODY, "", with(BY_BODY, "") + &with("", &skipped), None),
        (BODY, "", with(BY_HEADER, "") + &public, ADVISORY),
        (BODY, "", health.clone() + &with("", ""), ADVISORY),
        (BODY, "", public.clone(), None),
        (CORS, "", health + &with("", ""), None),
    ] {
        let routes = with_default(default, &of_host);
        assert_eq!(severity([behind(earlier), routes]), expected, "{of_host}");
    }
    let without_rules = filter("authz", "[@ext.filters.http.rbac.v3.RBAC] {}");
    let open = listener(&(filter("earlier", BODY) + &without_rules));
    let routes = with_default("", &(with(BY_BODY, "") + &public));
    assert_eq!(severity([open, routes]), ADVISORY);
}

#[test]
fn a_host_that_omits_a_filter_is_reported_if_a_script_can_select_another_host() {
    let public = host("*", &(route(TO_WEB) + &omitted()));
    let private = host("private", &route(TO_WEB));
    for (earlier, hosts, expected) in [
        (LUA, public.clone() + &private, ADVISORY),
        (LUA, public.clone() + &plain_hosts(40) + &private, ADVISORY),
        (LUA, public.clone(), None),
        (BODY, public + &private, None),
    ] {
        let routes = resource(&ROUTE, "r", &hosts);
        assert_eq!(severity([behind(earlier), routes]), expected, "{hosts}");
        let filters = filter("earlier", earlier) + &filter("authz", AUTHZ);
        let inline = manager("in", &format!("route_config {{ {hosts} }} {filters}"));
        assert_eq!(severity([inline]), expected, "{hosts}");
    }
}
