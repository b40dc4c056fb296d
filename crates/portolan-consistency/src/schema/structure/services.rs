//! The filters that call a service, answer for one, or check a credential.

use std::collections::BTreeMap;

use super::body::{Body, NamedField};
use super::reporter::Reporter;

pub(super) const CREDENTIALS: NamedField = NamedField("credentials", 1);
pub(super) const KEY: NamedField = NamedField("key", 1);
pub(super) const HTTP_SERVICE: NamedField = NamedField("http_service", 3);
pub(super) const GRPC_SERVICES: NamedField = NamedField("grpc_services", 4);
pub(super) const PASS_THROUGH: NamedField = NamedField("pass_through_mode", 1);
pub(super) const CACHE_TIME: NamedField = NamedField("cache_time", 3);

pub(super) const HEALTH_CHECK: &str = "envoy.extensions.filters.http.health_check.v3.HealthCheck";
pub(super) const HTTP_AUTHZ: &str = "envoy.extensions.filters.http.ext_authz.v3.ExtAuthz";
pub(super) const NETWORK_AUTHZ: &str = "envoy.extensions.filters.network.ext_authz.v3.ExtAuthz";
pub(super) const RATE_LIMIT: &str = "envoy.config.ratelimit.v3.RateLimitServiceConfig";
pub(super) const ACCESS_LOG: &str =
    "envoy.extensions.access_loggers.grpc.v3.CommonGrpcAccessLogConfig";
pub(super) const API_SOURCE: &str = "envoy.config.core.v3.ApiConfigSource";

/// The version of the protocol has another number in each message.
pub(super) const VERSIONS: [(&str, NamedField); 5] = [
    (HTTP_AUTHZ, NamedField("transport_api_version", 12)),
    (NETWORK_AUTHZ, NamedField("transport_api_version", 5)),
    (RATE_LIMIT, NamedField("transport_api_version", 4)),
    (ACCESS_LOG, NamedField("transport_api_version", 6)),
    (API_SOURCE, NamedField("transport_api_version", 8)),
];

/// `ApiVersion.V2`.
const V2: u64 = 1;

pub(super) fn transport_version(config: Body<'_>, reporter: &mut Reporter<'_>) {
    // Envoy reads the version only for gRPC.
    let uses_grpc = match reporter.message {
        HTTP_AUTHZ => !config.has(HTTP_SERVICE),
        API_SOURCE => config.has(GRPC_SERVICES),
        _ => true,
    };
    for (message, version) in VERSIONS {
        if message == reporter.message && uses_grpc && config.number(version) == V2 {
            let says = "cannot be V2, which Envoy no longer supports";
            reporter.envoy(version.0, says, "set V3, and check that the service has it");
        }
    }
}

/// The finding has only positions, because the keys are secrets.
pub(super) fn api_keys(config: Body<'_>, reporter: &mut Reporter<'_>) {
    let mut positions = BTreeMap::new();
    for (at, credential) in config.all(CREDENTIALS).enumerate() {
        let first = *positions.entry(credential.text(KEY)).or_insert(at);
        if first != at {
            reporter.envoy(
                format!("credentials[{at}].key"),
                format!("repeats the key of credentials[{first}]"),
                "give each client a key of its own",
            );
        }
    }
}

pub(super) fn health_check(config: Body<'_>, reporter: &mut Reporter<'_>) {
    // Envoy compares whole milliseconds.
    let caches = config
        .duration(CACHE_TIME)
        .is_some_and(|nanos| nanos >= 1_000_000);
    if caches && config.wrapped(PASS_THROUGH) == Some(0) {
        reporter.envoy(CACHE_TIME.0, "needs pass_through_mode", "remove it");
    }
}
