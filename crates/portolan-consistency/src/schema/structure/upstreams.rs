//! The HTTP options and circuit breakers of a cluster, and the settings that depend on them.

use std::collections::BTreeSet;

use super::body::{Body, NamedField};
use super::clusters::{
    AUTO_CONFIG, EXTENSION_OPTIONS, GRPC_HEALTH_CHECK, HEALTH_CHECKS, HTTP_PROTOCOL_OPTIONS,
    HTTP2_OPTIONS, OPTIONS, RAW_BUFFER, TRANSPORT_SOCKET, TYPED_CONFIG,
};
use super::formats::ENTRY_KEY;
use super::header_limits;
use super::reporter::Reporter;

pub(super) const CIRCUIT_BREAKERS: &str = "envoy.config.cluster.v3.CircuitBreakers";

const HTTP1_OPTIONS: NamedField = NamedField("http_protocol_options", 13);
const SELECTION: NamedField = NamedField("protocol_selection", 26);
const COMMON_OPTIONS: NamedField = NamedField("common_http_protocol_options", 29);
const MAX_REQUESTS: NamedField = NamedField("max_requests_per_connection", 9);
const TYPED_COMMON_OPTIONS: NamedField = NamedField("common_http_protocol_options", 1);
const COMMON_MAX_REQUESTS: NamedField = NamedField("max_requests_per_connection", 6);
const EXPLICIT_CONFIG: NamedField = NamedField("explicit_http_config", 3);
const DOWNSTREAM_CONFIG: NamedField = NamedField("use_downstream_protocol_config", 4);
/// These two have the same numbers in all three ways to choose the version.
const HTTP2: NamedField = NamedField("http2_protocol_options", 2);
const HTTP3: NamedField = NamedField("http3_protocol_options", 3);
const PROTOCOLS_CACHE: NamedField = NamedField("alternate_protocols_cache_options", 4);
const SOCKET_NAME: NamedField = NamedField("name", 1);
const PER_HOST: NamedField = NamedField("per_host_thresholds", 2);
const PRIORITY: NamedField = NamedField("priority", 1);
const ONLY_PER_CLUSTER: [NamedField; 5] = [
    NamedField("max_pending_requests", 3),
    NamedField("max_requests", 4),
    NamedField("max_retries", 5),
    NamedField("max_connection_pools", 7),
    NamedField("retry_budget", 8),
];

#[cfg(test)]
pub(super) const FIELDS: &[(&str, &[NamedField])] = &[
    (
        "envoy.config.cluster.v3.Cluster",
        &[HTTP1_OPTIONS, SELECTION, COMMON_OPTIONS, MAX_REQUESTS],
    ),
    (
        HTTP_PROTOCOL_OPTIONS,
        &[TYPED_COMMON_OPTIONS, EXPLICIT_CONFIG, DOWNSTREAM_CONFIG],
    ),
    (
        "envoy.config.core.v3.HttpProtocolOptions",
        &[COMMON_MAX_REQUESTS],
    ),
    (
        "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.ExplicitHttpConfig",
        &[HTTP2, HTTP3],
    ),
    (
        "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.UseDownstreamHttpConfig",
        &[HTTP2, HTTP3],
    ),
    (
        "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.AutoHttpConfig",
        &[HTTP2, HTTP3, PROTOCOLS_CACHE],
    ),
    ("envoy.config.core.v3.TransportSocket", &[SOCKET_NAME]),
    (CIRCUIT_BREAKERS, &[PER_HOST]),
    (
        "envoy.config.cluster.v3.CircuitBreakers.Thresholds",
        &[PRIORITY],
    ),
    (
        "envoy.config.cluster.v3.CircuitBreakers.Thresholds",
        &ONLY_PER_CLUSTER,
    ),
];

/// Envoy also registers the HTTP options under this older name.
const LEGACY_KEY: &str = "envoy.upstreams.http.http_protocol_options";
pub(super) const UPSTREAM_TLS: &str =
    "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext";
const UPSTREAM_QUIC: &str = "envoy.extensions.transport_sockets.quic.v3.QuicUpstreamTransport";
const QUIC_NAME: &str = "envoy.transport_sockets.quic";

/// The default of `protocol_selection`.
const USE_CONFIGURED_PROTOCOL: u64 = 0;

/// `createOptions` in Envoy's `upstream_impl.cc`: typed options replace the cluster's older fields.
pub(super) fn http_options(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    let mut has_typed_options = false;
    for entry in cluster.all(EXTENSION_OPTIONS) {
        let key = entry.text(ENTRY_KEY);
        let is_http_key = [HTTP_PROTOCOL_OPTIONS, LEGACY_KEY].contains(&key);
        has_typed_options |= is_http_key;
        let Some((HTTP_PROTOCOL_OPTIONS, options)) = entry.any(OPTIONS) else {
            continue;
        };
        let path = || format!("{}[{key:.100?}]", EXTENSION_OPTIONS.0);
        if key == HTTP_PROTOCOL_OPTIONS {
            typed_options(cluster, options, &path, reporter);
        } else if !is_http_key && !options.as_bytes().is_empty() {
            let says = "must have the name of its type as the key, since Envoy finds these options by their key";
            reporter.envoy(
                path(),
                says,
                "use the key envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
            );
        }
    }
    if has_typed_options {
        return;
    }
    if cluster.has(HTTP1_OPTIONS)
        && cluster.has(HTTP2_OPTIONS)
        && cluster.number(SELECTION) == USE_CONFIGURED_PROTOCOL
    {
        let remedy = "remove one of them, or set protocol_selection to USE_DOWNSTREAM_PROTOCOL";
        reporter.envoy(HTTP2_OPTIONS.0, "excludes http_protocol_options", remedy);
    }
    let common = cluster.message(COMMON_OPTIONS);
    request_limit(cluster, common, reporter);
    let path = || HTTP2_OPTIONS.0.to_owned();
    header_limits::cluster(common, cluster.message(HTTP2_OPTIONS), &path, reporter);
    if !cluster.has(HTTP2_OPTIONS) {
        deny_grpc_checks(cluster, reporter);
    }
}

/// `path` gives the path of `options`. It is a function, so that a valid cluster costs no allocation.
fn typed_options(
    cluster: Body<'_>,
    options: Body<'_>,
    path: &dyn Fn() -> String,
    reporter: &mut Reporter<'_>,
) {
    let common = options.message(TYPED_COMMON_OPTIONS);
    request_limit(cluster, common, reporter);
    for choice in [EXPLICIT_CONFIG, DOWNSTREAM_CONFIG, AUTO_CONFIG] {
        let http2 = options
            .message(choice)
            .and_then(|versions| versions.message(HTTP2));
        let path = || format!("{}.http_protocol_options.{}.{}", path(), choice.0, HTTP2.0);
        header_limits::cluster(common, http2, &path, reporter);
    }
    // With `auto_config`, ALPN can negotiate HTTP/2, so only the other two ways can rule it out.
    let negotiated = options.message(AUTO_CONFIG);
    let chosen = options
        .message(EXPLICIT_CONFIG)
        .or_else(|| options.message(DOWNSTREAM_CONFIG));
    if chosen.is_some_and(|versions| !versions.has(HTTP2)) {
        deny_grpc_checks(cluster, reporter);
    }
    if negotiated.is_some_and(|versions| versions.has(HTTP3) && !versions.has(PROTOCOLS_CACHE)) {
        reporter.envoy(
            path(),
            "has HTTP/3 in auto_config without alternate_protocols_cache_options",
            "add these options, with a name",
        );
    }
    if chosen
        .or(negotiated)
        .is_some_and(|versions| versions.has(HTTP3))
    {
        quic_socket(
            cluster.message(TRANSPORT_SOCKET).unwrap_or(Body::EMPTY),
            reporter,
        );
    }
}

/// `validateTransportSocketSupportsQuic` compares the socket's name. A wrapper or a third party's socket can carry QUIC too.
fn quic_socket(socket: Body<'_>, reporter: &mut Reporter<'_>) {
    match socket.any(TYPED_CONFIG) {
        None | Some((UPSTREAM_TLS | RAW_BUFFER, _)) => reporter.envoy(
            TRANSPORT_SOCKET.0,
            "must be a QuicUpstreamTransport, since the cluster uses HTTP/3",
            "use that type, with the TLS settings in its upstream_tls_context",
        ),
        Some((UPSTREAM_QUIC, _)) if socket.text(SOCKET_NAME) != QUIC_NAME => {
            let says = format!("must be {QUIC_NAME}, since the cluster uses HTTP/3");
            reporter.envoy("transport_socket.name", says, "rename the socket");
        }
        Some(_) => {}
    }
}

fn request_limit(cluster: Body<'_>, common_options: Option<Body<'_>>, reporter: &mut Reporter<'_>) {
    if cluster.has(MAX_REQUESTS)
        && common_options.is_some_and(|options| options.has(COMMON_MAX_REQUESTS))
    {
        reporter.envoy(
            MAX_REQUESTS.0,
            "is also set in common_http_protocol_options",
            "remove this deprecated field",
        );
    }
}

/// For a cluster without HTTP/2.
fn deny_grpc_checks(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    for (at, check) in cluster.all(HEALTH_CHECKS).enumerate() {
        if check.has(GRPC_HEALTH_CHECK) {
            let path = format!("health_checks[{at}].grpc_health_check");
            reporter.envoy(
                path,
                "needs HTTP/2",
                "set the options for HTTP/2 of the cluster",
            );
        }
    }
}

/// `ClusterInfoImpl::ResourceManagers::load` reads only the first thresholds of each priority.
pub(super) fn circuit_breakers(breakers: Body<'_>, reporter: &mut Reporter<'_>) {
    let mut priorities = BTreeSet::new();
    for (at, thresholds) in breakers.all(PER_HOST).enumerate() {
        if !priorities.insert(thresholds.number(PRIORITY)) {
            continue;
        }
        for field in ONLY_PER_CLUSTER {
            if thresholds.has(field) {
                let path = format!("{}[{at}].{}", PER_HOST.0, field.0);
                reporter.envoy(
                    path,
                    "is not supported per host",
                    "move it to thresholds; only max_connections works per host",
                );
            }
        }
    }
}
