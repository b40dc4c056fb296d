//! The rules that compare routes with the filters of their listeners.

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST};

use super::parts::*;
use crate::world::resource;

const IGNORED: &str = "Envoy ignores the override";

fn discovered(name: &str, message: &str) -> String {
    format!(
        r#"{{ name: {name:?} config_discovery {{ config_source @ADS type_urls: "{message}" }} }}"#
    )
}

#[test]
fn a_misnamed_override_is_found_with_the_filter_of_its_type() {
    let with_key = |key| {
        [
            listener(&filter("origins", CORS)),
            overriding(key, CORS_POLICY),
            web(""),
        ]
    };
    assert_silent(with_key("origins"));
    assert_found(
        with_key("cors"),
        r#"RouteConfiguration "r" › virtual_hosts[0] › routes[0] › typed_per_filter_config["cors"]: no HTTP filter of these routes has this name, so Envoy ignores the override; did you mean "origins"? (virtual host "*")"#,
    );
    let turns_on = overriding("origin", &wrapped("config {}"));
    assert_found(
        [listener(&filter("origins", CORS)), turns_on, web("")],
        r#"did you mean "origins"?"#,
    );
}

#[test]
fn a_wrapped_filter_is_not_suggested_for_its_type() {
    let inner = named("inner", CORS);
    let outer =
        format!("[@ext.common.matching.v3.ExtensionWithMatcher] {{ extension_config {inner} }}");
    assert_found(
        [
            listener(&filter("outer", &outer)),
            overriding("cors", CORS_POLICY),
            web(""),
        ],
        "the override (virtual host",
    );
}

#[test]
fn overrides_are_found_at_each_level_and_in_large_route_configurations() {
    let wrong = entry("cors", CORS_POLICY);
    let split = route(&format!(
        r#"route {{ weighted_clusters {{ clusters {{ name: "web" {wrong} }} }} }}"#
    ));
    for count in [0, 100] {
        for (fields, place) in [
            (wrong.clone(), r#""r" › typed_per"#.to_owned()),
            (
                host("a", &wrong),
                format!("virtual_hosts[{count}] › typed_per"),
            ),
            (
                host("a", &split),
                format!(
                    "[{count}] › routes[0] › route › weighted_clusters › clusters[0] › typed_per"
                ),
            ),
        ] {
            let routes = resource(&ROUTE, "r", &(plain_hosts(count) + &fields));
            assert_eq!(
                portolan_core::internal::Composed::of(&routes).is_some(),
                count > 0
            );
            assert_found([listener(""), routes, web("")], &place);
        }
    }
}

#[test]
fn inline_routes_and_hosts_from_vhds_have_the_filters_of_their_own_listener() {
    let wrong = entry("cors", CORS_POLICY);
    let with_cors = || listener(&filter("cors", CORS));
    assert_found(
        [
            manager("inline", &format!("route_config {{ {wrong} }}")),
            with_cors(),
        ],
        IGNORED,
    );

    let discovered_host = || resource(&VIRTUAL_HOST, "r/team/shop", &wrong);
    assert_silent([with_cors(), discovered_host()]);
    assert_found([listener(""), discovered_host()], IGNORED);
    assert_found(
        [
            manager("in", r#"route_config { name: "r" vhds {} }"#),
            discovered_host(),
        ],
        IGNORED,
    );
}

#[test]
fn optional_and_third_party_overrides_need_no_filter() {
    let with = |config: &str| [listener(""), overriding("cors", config), web("")];
    assert_found(
        with(&wrapped(&format!("config {{ {CORS_POLICY} }}"))),
        IGNORED,
    );
    assert_silent(with(&wrapped(&format!(
        "config {{ {CORS_POLICY} }} is_optional: true"
    ))));
    assert_silent(with(THIRD_PARTY));
}

#[test]
fn a_disabling_override_is_found_only_beside_a_filter_of_its_type() {
    let off = "[@ext.filters.http.ext_authz.v3.ExtAuthzPerRoute] { disabled: true }";
    let with = |filters: &str, config: &str| {
        [
            listener(filters),
            overriding("auth", config),
            web(&protocol(HTTP2)),
        ]
    };
    assert_found(
        with(&filter("authz", AUTHZ), off),
        r#"did you mean "authz"?"#,
    );
    assert_silent(with("", off));
    assert_silent(with("", "[@ext.filters.http.rbac.v3.RBACPerRoute] {}"));
    assert_silent(with(&filter("authz", AUTHZ), &wrapped("disabled: true")));
}

#[test]
fn an_override_can_be_for_the_upstream_filter_of_a_cluster() {
    let with = |cluster: &str| [listener(""), overriding("cors", CORS_POLICY), web(cluster)];
    assert_found(with(&protocol(&filter("other", CORS))), IGNORED);
    assert_silent(with(&protocol(&filter("cors", CORS))));
    assert_found(with(AGGREGATE), IGNORED);
    let own_filter = protocol(&filter("cors", CORS));
    assert_silent(with(&format!("{AGGREGATE} {own_filter}")));
    assert_silent([listener(""), overriding("cors", CORS_POLICY)]);
    assert!(advisories(&all_checks().with_external(CLUSTER, ["web"]), with("")).is_empty());
    let by_header = format!(
        r#"route {{ cluster_header: "to" }} {}"#,
        entry("cors", CORS_POLICY)
    );
    assert_silent([listener(""), routes(&by_header)]);
}

#[test]
fn upstream_upgrade_discovered_composite_and_typed_struct_filters_count() {
    let forms = |name: &str, message: &str| {
        let message = format!("@ext.filters.http.{message}");
        let own = named(name, &format!("[{message}] {{}}"));
        let composite = |action: String| {
            let action = named(
                "run",
                &format!("[@ext.filters.http.composite.v3.ExecuteFilterAction] {{ {action} }}"),
            );
            filter(
                "outer",
                &format!(
                    "[@ext.common.matching.v3.ExtensionWithMatcher] {{ xds_matcher {{ on_no_match {{ action {action} }} }} }}"
                ),
            )
        };
        [
            filter(
                "outer",
                &format!("[@ext.filters.http.router.v3.Router] {{ upstream_http_filters {own} }}"),
            ),
            format!("upgrade_configs {{ filters {own} }}"),
            format!("http_filters {}", discovered(name, &message)),
            filter(
                "outer",
                &format!(
                    "[@ext.common.matching.v3.ExtensionWithMatcher] {{ extension_config {own} }}"
                ),
            ),
            composite(format!("typed_config {own}")),
            composite(format!("filter_chain {{ typed_config {own} }}")),
            composite(format!("dynamic_config {}", discovered(name, &message))),
            filter(
                name,
                &format!(
                    r#"[type.googleapis.com/xds.type.v3.TypedStruct] {{ type_url: "{message}" }}"#
                ),
            ),
        ]
    };
    for needy in [overriding("cors", CORS_POLICY), routes("route { cors {} }")] {
        for filters in forms("cors", "cors.v3.Cors") {
            assert_silent([listener(&filters), needy.clone(), web("")]);
        }
        for filters in forms("lua", "lua.v3.Lua") {
            assert_found([listener(&filters), needy.clone(), web("")], "cors");
        }
        let unseen = discovered("outer", "@ext.common.matching.v3.ExtensionWithMatcher");
        assert_silent([listener(&format!("http_filters {unseen}")), needy, web("")]);
    }
}

#[test]
fn routes_are_silent_if_any_of_their_listeners_can_have_the_filter() {
    let needy = || overriding("cors", CORS_POLICY);
    let cors = filter("cors", CORS);
    let beside = |other| [listener(""), other, needy(), web("")];
    assert_found(
        beside(manager(
            "other",
            &format!(r#"rds {{ route_config_name: "s" }} {cors}"#),
        )),
        IGNORED,
    );
    assert_silent(beside(manager("other", &format!("{RDS} {cors}"))));
    assert_silent(beside(manager(
        "other",
        &format!("scoped_routes {{}} {cors}"),
    )));
    let with_grpc = advisories(&all_checks(), beside(api_listener("other", RDS)));
    assert!(
        with_grpc.iter().all(|found| !found.contains(IGNORED)),
        "{with_grpc:?}"
    );
    let from_ecds = format!("filter_chains {{ filters {} }}", discovered("http", "@HCM"));
    assert_silent(beside(resource(&LISTENER, "other", &from_ecds)));
    assert_silent([needy(), web("")]);
    let with_static = all_checks().with_external(LISTENER, ["static"]);
    assert!(advisories(&with_static, [listener(""), needy(), web("")]).is_empty());
}

#[test]
fn a_listener_with_scopes_counts_for_all_routes() {
    let scoped = || manager("in", "scoped_routes {}");
    assert_found(
        [scoped(), overriding("cors", CORS_POLICY), web("")],
        IGNORED,
    );
    let inline = format!("route_configuration {{ {} }}", entry("cors", CORS_POLICY));
    assert_found(
        [scoped(), resource(&SCOPED_ROUTE, "scope", &inline)],
        IGNORED,
    );
}

#[test]
fn the_fields_cors_and_rate_limits_need_their_filters() {
    for (field, config) in [
        ("cors", CORS),
        (
            "rate_limits",
            "[@ext.filters.http.ratelimit.v3.RateLimit] {}",
        ),
        (
            "rate_limits",
            "[@ext.filters.http.local_ratelimit.v3.LocalRateLimit] {}",
        ),
        ("rate_limits", THIRD_PARTY),
    ] {
        let of_host = resource(&ROUTE, "r", &host("*", &format!("{field} {{}}")));
        for needy in [of_host, routes(&format!("route {{ {field} {{}} }}"))] {
            assert_found(
                [listener(""), needy.clone()],
                &format!("› {field}: no listener"),
            );
            assert_silent([listener(&filter("any", config)), needy]);
        }
    }
}

#[test]
fn a_jwt_requirement_must_be_in_the_map_of_its_filter() {
    let with_key = |key: &str| jwt(&format!("requirement_map {{ key: {key:?} value {{}} }}"));
    let needy = || overriding("jwt", &requirement("admin"));
    assert_silent([listener(&with_key("admin")), needy()]);
    assert_found(
        [listener(&with_key("admins")), needy()],
        r#"with 403; did you mean "admins"?"#,
    );
    let other = manager("other", &format!("{RDS} {}", with_key("admin")));
    assert_silent([listener(&with_key("admins")), other, needy()]);
    let from_ecds = discovered("jwt", "@ext.filters.http.jwt_authn.v3.JwtAuthentication");
    assert_silent([listener(&format!("http_filters {from_ecds}")), needy()]);
    assert_found([listener(""), needy(), web("")], IGNORED);
}
