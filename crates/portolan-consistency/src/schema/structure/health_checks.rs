//! The names, headers and payloads of a cluster's health checks.

use super::body::{Body, Field};
use super::clusters::HEALTH_CHECKS;
use super::reporter::Reporter;
use super::routes::fixed_headers;

pub(super) const HTTP: &str = "envoy.config.core.v3.HealthCheck.HttpHealthCheck";
pub(super) const GRPC: &str = "envoy.config.core.v3.HealthCheck.GrpcHealthCheck";
pub(super) const PAYLOAD: &str = "envoy.config.core.v3.HealthCheck.Payload";

const SEND: Field = Field("send", 3);
const RECEIVE: Field = Field("receive", 4);
const ADDED: Field = Field("request_headers_to_add", 6);
const REMOVED: Field = Field("request_headers_to_remove", 8);
const METHOD: Field = Field("method", 13);
const BUFFER_SIZE: Field = Field("response_buffer_size", 14);
const METADATA: Field = Field("initial_metadata", 3);
const HEX: Field = Field("text", 1);
const BINARY: Field = Field("binary", 2);

#[cfg(test)]
pub(super) const FIELDS: &[(&str, &[Field])] = &[
    (HTTP, &[SEND, RECEIVE, ADDED, REMOVED, METHOD, BUFFER_SIZE]),
    (GRPC, &[METADATA]),
    (PAYLOAD, &[HEX, BINARY]),
];

/// POST, PUT, OPTIONS and PATCH in `RequestMethod`.
const METHODS_WITH_BODY: [u64; 4] = [3, 4, 7, 9];
const DEFAULT_BUFFER_SIZE: u64 = 1024;

/// Envoy 1.40 has this field of a health check, and the generated schema does not.
const NAME: Field = Field("name", 27);

/// Envoy 1.40 tells several checks apart by their names. An older one rejects them anyway.
pub(super) fn names(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    if cluster.all(HEALTH_CHECKS).nth(1).is_none() {
        return;
    }
    for (at, check) in cluster.all(HEALTH_CHECKS).enumerate() {
        if check.text(NAME).is_empty() {
            let says = "needs a name, since the cluster has several health checks";
            reporter.envoy(
                format!("health_checks[{at}]"),
                says,
                "keep one check; only Envoy 1.40 and later accept several with names",
            );
        }
    }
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
