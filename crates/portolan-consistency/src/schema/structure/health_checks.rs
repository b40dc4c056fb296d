//! The names, protocols, headers and payloads of a cluster's health checks.

use std::collections::BTreeMap;

use super::body::{Body, NamedField};
use super::clusters::{HEALTH_CHECKS, TRANSPORT_SOCKET, TYPED_CONFIG, lacks_alpn};
use super::reporter::Reporter;
use super::routes::fixed_headers;
use super::upstreams::UPSTREAM_TLS;

pub(super) const HTTP: &str = "envoy.config.core.v3.HealthCheck.HttpHealthCheck";
pub(super) const GRPC: &str = "envoy.config.core.v3.HealthCheck.GrpcHealthCheck";
pub(super) const PAYLOAD: &str = "envoy.config.core.v3.HealthCheck.Payload";

const SOCKET_MATCHES: NamedField = NamedField("transport_socket_matches", 43);
const MATCHED_SOCKET: NamedField = NamedField("transport_socket", 3);
const HTTP_CHECK: NamedField = NamedField("http_health_check", 8);
const CODEC: NamedField = NamedField("codec_client_type", 10);
const USES_ALPN: NamedField = NamedField("use_alpn_protocol", 15);
const SEND: NamedField = NamedField("send", 3);
const RECEIVE: NamedField = NamedField("receive", 4);
const ADDED: NamedField = NamedField("request_headers_to_add", 6);
const REMOVED: NamedField = NamedField("request_headers_to_remove", 8);
const METHOD: NamedField = NamedField("method", 13);
const BUFFER_SIZE: NamedField = NamedField("response_buffer_size", 14);
const METADATA: NamedField = NamedField("initial_metadata", 3);
const HEX: NamedField = NamedField("text", 1);
const BINARY: NamedField = NamedField("binary", 2);

#[cfg(test)]
pub(super) const FIELDS: &[(&str, &[NamedField])] = &[
    (HTTP, &[SEND, RECEIVE, ADDED, REMOVED, METHOD, BUFFER_SIZE]),
    (HTTP, &[CODEC, USES_ALPN]),
    ("envoy.config.core.v3.HealthCheck", &[HTTP_CHECK]),
    ("envoy.config.cluster.v3.Cluster", &[SOCKET_MATCHES]),
    (
        "envoy.config.cluster.v3.Cluster.TransportSocketMatch",
        &[MATCHED_SOCKET],
    ),
    (GRPC, &[METADATA]),
    (PAYLOAD, &[HEX, BINARY]),
];

/// POST, PUT, OPTIONS and PATCH in `RequestMethod`.
const METHODS_WITH_BODY: [u64; 4] = [3, 4, 7, 9];
const DEFAULT_BUFFER_SIZE: u64 = 1024;

/// `CodecClientType.HTTP3`.
const HTTP3: u64 = 2;

/// The walk drops this field if it merges a health check, so only the check of the cluster can read it.
const NAME: NamedField = NamedField("name", 27);

/// Envoy 1.40 tells several checks apart by their names. An older one rejects them anyway.
pub(super) fn names(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    if cluster.all(HEALTH_CHECKS).nth(1).is_none() {
        return;
    }
    let mut positions = BTreeMap::new();
    for (at, check) in cluster.all(HEALTH_CHECKS).enumerate() {
        let name = check.text(NAME);
        let first = *positions.entry(name).or_insert(at);
        if name.is_empty() {
            let says = "needs a name, since the cluster has several health checks";
            reporter.envoy(
                format!("health_checks[{at}]"),
                says,
                "keep one check; only Envoy 1.40 and later accept several with names",
            );
        } else if first != at {
            reporter.envoy(
                format!("health_checks[{at}].name"),
                format!("repeats the name of health_checks[{first}]"),
                "rename one of them",
            );
        }
    }
}

/// The protocol of an HTTP check must fit each socket of the cluster.
pub(super) fn protocols(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    let default_socket = cluster.message(TRANSPORT_SOCKET);
    for (at, check) in cluster.all(HEALTH_CHECKS).enumerate() {
        let Some(http) = check.message(HTTP_CHECK) else {
            continue;
        };
        let path = |field: NamedField| format!("health_checks[{at}].http_health_check.{}", field.0);
        let uses_http3 = http.number(CODEC) == HTTP3;
        if http.number(USES_ALPN) == 0 {
            // Envoy aborts when it starts such a check.
            if uses_http3 && lacks_quic(default_socket) && !cluster.has(SOCKET_MATCHES) {
                let says = "cannot be HTTP3 without a QUIC transport socket";
                reporter.envoy(path(CODEC), says, "use HTTP1 or HTTP2");
            }
            continue;
        }
        let mut matches = cluster.all(SOCKET_MATCHES);
        if uses_http3 {
            let says = "excludes the codec_client_type HTTP3";
            reporter.envoy(path(USES_ALPN), says, "use one of them");
        } else if lacks_alpn(default_socket)
            || matches.any(|entry| lacks_alpn(entry.message(MATCHED_SOCKET)))
        {
            reporter.envoy(
                path(USES_ALPN),
                "needs TLS in each transport socket of the cluster",
                "use TLS, or choose the protocol with codec_client_type",
            );
        }
    }
}

fn lacks_quic(socket: Option<Body<'_>>) -> bool {
    lacks_alpn(socket)
        || matches!(
            socket.and_then(|socket| socket.any(TYPED_CONFIG)),
            Some((UPSTREAM_TLS, _))
        )
}

/// The constructor of `HttpHealthCheckerImpl`.
pub(super) fn http(check: Body<'_>, reporter: &mut Reporter<'_>) {
    fixed_headers(
        check,
        &[ADDED],
        &[REMOVED],
        "use the fields host, path and method of the check",
        reporter,
    );
    if check.has(SEND) && !METHODS_WITH_BODY.contains(&check.number(METHOD)) {
        reporter.envoy(
            SEND.0,
            "needs a method with a request body",
            "set the method to POST, PUT, PATCH or OPTIONS",
        );
    }
    let size = check.wrapped(BUFFER_SIZE).unwrap_or(DEFAULT_BUFFER_SIZE);
    let expected: usize = check.all(RECEIVE).map(decoded_len).sum();
    if size != 0 && expected as u64 > size {
        let says = format!("has {expected} bytes, but response_buffer_size is {size}");
        reporter.envoy(
            RECEIVE.0,
            says,
            "raise response_buffer_size, or set it to 0 for the whole response",
        );
    }
}

pub(super) fn grpc(check: Body<'_>, reporter: &mut Reporter<'_>) {
    fixed_headers(
        check,
        &[METADATA],
        &[],
        "use the field authority of the check",
        reporter,
    );
}

/// The problem does not quote the payload, which can be a password.
pub(super) fn payload(payload: Body<'_>, reporter: &mut Reporter<'_>) {
    // Envoy reads each pair with `strtoull`, which also takes a space or a sign before one digit.
    let is_byte = |pair: &[u8]| match pair {
        [high, low] => {
            low.is_ascii_hexdigit()
                && (high.is_ascii_hexdigit() || b" \t\n\x0b\x0c\r+-".contains(high))
        }
        _ => false,
    };
    if !payload.text(HEX).as_bytes().chunks(2).all(is_byte) {
        reporter.envoy(
            HEX.0,
            "must be pairs of hexadecimal digits",
            "write PING as 50494E47, or in Base64 in the field binary",
        );
    }
}

fn decoded_len(payload: Body<'_>) -> usize {
    let binary = payload.message(BINARY).unwrap_or(Body::EMPTY);
    payload.text(HEX).len() / 2 + binary.as_bytes().len()
}
