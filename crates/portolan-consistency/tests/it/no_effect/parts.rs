//! Small resources in the text format. The listener `in` uses the routes `r`, which lead to the cluster `web`.

use std::assert_matches;

use portolan_consistency::schema::RegexLimit;
use portolan_consistency::{Checks, FindingKind};
use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};

use crate::world::{resource, snapshot};

pub(super) const RDS: &str = r#"rds { route_config_name: "r" config_source @ADS }"#;
pub(super) const TO_WEB: &str = r#"route { cluster: "web" }"#;
pub(super) const STICKY: &str =
    r#"route { cluster: "web" hash_policy { header { header_name: "user" } } }"#;
const ROUTER: &str = "[@ext.filters.http.router.v3.Router] {}";
pub(super) const DEADLINE: &str =
    "common_http_protocol_options { max_stream_duration { seconds: 1 } }";
pub(super) const CORS: &str = "[@ext.filters.http.cors.v3.Cors] {}";
pub(super) const CORS_POLICY: &str = r#"[@ext.filters.http.cors.v3.CorsPolicy] { max_age: "1" }"#;
pub(super) const AUTHZ: &str = r#"[@ext.filters.http.ext_authz.v3.ExtAuthz] { grpc_service { envoy_grpc { cluster_name: "web" } } }"#;
pub(super) const THIRD_PARTY: &str = r#"type_url: "type.googleapis.com/example.Own""#;
pub(super) const HTTP2: &str = "explicit_http_config { http2_protocol_options {} }";
pub(super) const AGGREGATE: &str = r#"cluster_type { name: "a" typed_config { [@ext.clusters.aggregate.v3.ClusterConfig] { clusters: "member" } } }"#;

pub(super) fn all_checks() -> Checks {
    Checks::all(RegexLimit::RAISED)
}

/// The advisories, and the settings without effect that are errors.
pub(super) fn advisories<const N: usize>(checks: &Checks, resources: [Resource; N]) -> Vec<String> {
    let report = checks.check(&snapshot(resources));
    let all = report.advisories().iter().chain(report.findings());
    all.filter(|finding| finding.kind() == FindingKind::NoEffect)
        .map(ToString::to_string)
        .collect()
}

#[track_caller]
pub(super) fn assert_found<const N: usize>(resources: [Resource; N], text: &str) {
    let found = advisories(&all_checks(), resources);
    assert_matches!(&found[..], [one] if one.contains(text),
        "{found:#?}");
}

#[track_caller]
pub(super) fn assert_silent<const N: usize>(resources: [Resource; N]) {
    assert_eq!(advisories(&all_checks(), resources), [""; 0]);
}

/// The content of an `HttpFilter` or of a `TypedExtensionConfig`.
pub(super) fn named(name: &str, config: &str) -> String {
    format!("{{ name: {name:?} typed_config {{ {config} }} }}")
}

pub(super) fn filter(name: &str, config: &str) -> String {
    format!("http_filters {}", named(name, config))
}

pub(super) fn entry(key: &str, config: &str) -> String {
    format!("typed_per_filter_config {{ key: {key:?} value {{ {config} }} }}")
}

pub(super) fn wrapped(fields: &str) -> String {
    format!("[type.googleapis.com/envoy.config.route.v3.FilterConfig] {{ {fields} }}")
}

pub(super) fn jwt(fields: &str) -> String {
    filter(
        "jwt",
        &format!(
            r#"[@ext.filters.http.jwt_authn.v3.JwtAuthentication] {{ providers {{ key: "p" value {{}} }} {fields} }}"#
        ),
    )
}

pub(super) fn requirement(name: &str) -> String {
    format!("[@ext.filters.http.jwt_authn.v3.PerRouteConfig] {{ requirement_name: {name:?} }}")
}

pub(super) fn protocol(fields: &str) -> String {
    let options = format!("[@ext.upstreams.http.v3.HttpProtocolOptions] {{ {fields} }}");
    format!(r#"typed_extension_protocol_options {{ key: "http" value {{ {options} }} }}"#)
}

/// A listener whose connection manager has these fields, and the router.
pub(super) fn manager(name: &str, fields: &str) -> Resource {
    let router = filter("router", ROUTER);
    let manager = named(
        "http",
        &format!(r#"[@HCM] {{ stat_prefix: "h" {fields} {router} }}"#),
    );
    let address = format!(r#"address {{ pipe {{ path: "/{name}" }} }}"#);
    resource(
        &LISTENER,
        name,
        &format!("{address} filter_chains {{ filters {manager} }}"),
    )
}

pub(super) fn listener(filters: &str) -> Resource {
    manager("in", &format!("{RDS} {filters}"))
}

/// The listener of a gRPC client. Its connection manager has these fields, and the router.
pub(super) fn api_listener(name: &str, fields: &str) -> Resource {
    let router = filter("router", ROUTER);
    resource(
        &LISTENER,
        name,
        &format!("api_listener {{ api_listener {{ [@HCM] {{ {fields} {router} }} }} }}"),
    )
}

/// The listener of a gRPC server that uses the routes `r`, with further fields at each level.
pub(super) fn server(filters: &str, of_chain: &str, of_listener: &str) -> Resource {
    let router = filter("router", ROUTER);
    let manager = named("http", &format!("[@HCM] {{ {RDS} {filters} {router} }}"));
    resource(
        &LISTENER,
        "grpc/server?xds.resource.listening_address=0.0.0.0:80",
        &format!("filter_chains {{ {of_chain} filters {manager} }} {of_listener}"),
    )
}

pub(super) fn tcp_listener(of_proxy: &str) -> Resource {
    let proxy = format!("[@ext.filters.network.tcp_proxy.v3.TcpProxy] {{ {of_proxy} }}");
    let chain = format!("filter_chains {{ filters {} }}", named("tcp", &proxy));
    resource(&LISTENER, "tcp", &chain)
}

/// A route to the cluster `web`.
pub(super) fn matching(conditions: &str) -> String {
    format!("routes {{ match {{ {conditions} }} {TO_WEB} }}")
}

/// The field `routes` of a virtual host.
pub(super) fn route(fields: &str) -> String {
    format!(r#"routes {{ match {{ prefix: "/" }} {fields} }}"#)
}

pub(super) fn host(domain: &str, fields: &str) -> String {
    format!("virtual_hosts {{ name: {domain:?} domains: {domain:?} {fields} }}")
}

/// So many hosts that their route configuration is read in segments.
pub(super) fn plain_hosts(count: usize) -> String {
    (0..count)
        .map(|n| {
            host(
                &format!("host-{n}.of-a-large-gateway.example"),
                &route(TO_WEB),
            )
        })
        .collect()
}

pub(super) fn routes(of_route: &str) -> Resource {
    resource(&ROUTE, "r", &host("*", &route(of_route)))
}

pub(super) fn overriding(key: &str, config: &str) -> Resource {
    routes(&format!("{TO_WEB} {}", entry(key, config)))
}

pub(super) fn web(fields: &str) -> Resource {
    resource(&CLUSTER, "web", fields)
}

pub(super) fn endpoints(name: &str, are_weighted: &[bool]) -> Resource {
    let locality = |(at, &is_weighted)| {
        let weight = if is_weighted {
            "load_balancing_weight { value: 1 }"
        } else {
            ""
        };
        format!(r#"endpoints {{ locality {{ zone: "{at}" }} lb_endpoints {{}} {weight} }}"#)
    };
    resource(
        &ENDPOINT,
        name,
        &are_weighted
            .iter()
            .enumerate()
            .map(locality)
            .collect::<String>(),
    )
}
