//! The rules that read one message. Each returns its faults with the path from that message to the field.

use portolan_core::internal::protobuf;

use super::fault::{Fault, similar};
use super::fields::{
    chain, chain_match, client_tls, cluster, common_tls, jwt, listener, listener_filter,
    listener_v1, local_limit, percent, route_retries, runtime_percent, server_tls, service_retries,
    validation,
};
use super::{access, health_checks, superseded};
use crate::schema::structure::{Body, NamedField};

/// The words of `RetryStateImpl::parseRetryOn` and `parseRetryGrpcOn` in Envoy, which both read `retry_on`.
const RETRY_CONDITIONS: [&str; 16] = [
    "5xx",
    "gateway-error",
    "connect-failure",
    "envoy-ratelimited",
    "retriable-4xx",
    "refused-stream",
    "retriable-status-codes",
    "retriable-headers",
    "reset",
    "reset-before-request",
    "http3-post-connect-failure",
    "cancelled",
    "deadline-exceeded",
    "resource-exhausted",
    "unavailable",
    "internal",
];

/// The value in `trust_chain_verification`.
const ACCEPT_UNTRUSTED: u64 = 1;

/// The reported words of one `retry_on`, which can be a tenant's text of any length.
const MAX_WORDS: usize = 5;

/// The listener filters that are known to detect neither TLS nor a server name.
const BLIND_TO_TLS: [&str; 5] = [
    "envoy.extensions.filters.listener.http_inspector.v3.HttpInspector",
    "envoy.extensions.filters.listener.local_ratelimit.v3.LocalRateLimit",
    "envoy.extensions.filters.listener.original_dst.v3.OriginalDst",
    "envoy.extensions.filters.listener.original_src.v3.OriginalSrc",
    PROXY_PROTOCOL,
];
const PROXY_PROTOCOL: &str = "envoy.extensions.filters.listener.proxy_protocol.v3.ProxyProtocol";
const TLS_INSPECTOR: &str = "envoy.extensions.filters.listener.tls_inspector.v3.TlsInspector";

pub(super) fn faults(message: &str, body: Body<'_>) -> Vec<(String, Fault)> {
    match message {
        local_limit::TYPE => Vec::from_iter(limit_that_is_off(body)),
        server_tls::TYPE => Vec::from_iter(unverified_clients(body)),
        client_tls::TYPE => Vec::from_iter(superseded::peer_names(body)),
        cluster::TYPE => {
            let mut faults = superseded::protocol_options(body);
            faults.extend(health_checks::faults(body));
            faults
        }
        jwt::TYPE => Vec::from_iter(unused_providers(body)),
        listener::TYPE => {
            let mut faults = chains_without_inspector(body);
            faults.extend(inspector_before_proxy_header(body));
            faults.extend(access::network_rules_on_quic(body));
            faults
        }
        route_retries::TYPE => unknown_retry_conditions(body, route_retries::RETRY_ON),
        service_retries::TYPE => unknown_retry_conditions(body, service_retries::RETRY_ON),
        _ => Vec::new(),
    }
}

/// Both fractions default to 0 %, see `local_rate_limit.proto`. An override replaces the filter's whole configuration.
fn limit_that_is_off(limit: Body<'_>) -> Option<(String, Fault)> {
    let is_explicit_zero = |field| {
        let fraction = limit
            .message(field)
            .and_then(|runtime| runtime.message(runtime_percent::DEFAULT));
        fraction.is_some_and(|fraction| fraction.number(percent::NUMERATOR) == 0)
    };
    let switches = [local_limit::ENABLED, local_limit::ENFORCED];
    if !limit.has(local_limit::BUCKET) || switches.into_iter().any(is_explicit_zero) {
        return None;
    }
    let absent = switches.into_iter().find(|field| !limit.has(*field))?;
    let fault = Fault::new(
        "is not set and defaults to 0 %, so this token_bucket limits no request",
        "set both filter_enabled and filter_enforced to `default_value: {numerator: 100}`; an override inherits neither from its filter",
    );
    Some((absent.0.to_owned(), fault))
}

/// Without authorities, Envoy's `DefaultCertValidator::addClientValidationContext` returns before it applies the requirement.
fn unverified_clients(context: Body<'_>) -> Option<(String, Fault)> {
    if context.wrapped(server_tls::REQUIRES_CERTIFICATE)? == 0 {
        return None;
    }
    let other_sources = [
        common_tls::SDS,
        common_tls::COMBINED,
        common_tls::PROVIDER,
        common_tls::INSTANCE,
        common_tls::HANDSHAKER,
    ];
    for common in context.all(server_tls::COMMON) {
        let has_inline = common.all(common_tls::INLINE).any(may_require_certificate);
        if has_inline || other_sources.into_iter().any(|field| common.has(field)) {
            return None;
        }
    }
    let fault = Fault::new(
        "has no effect without a trusted CA, so anyone can connect without a certificate",
        "set validation_context.trusted_ca or validation_context_sds_secret_config in common_tls_context",
    );
    // With this mode, the author has chosen to admit unverified clients.
    let commons = context.all(server_tls::COMMON);
    let mut inline = commons.flat_map(|common| common.all(common_tls::INLINE));
    let accepts_untrusted =
        inline.any(|rules| rules.number(validation::TRUST_MODE) == ACCEPT_UNTRUSTED);
    Some((
        server_tls::REQUIRES_CERTIFICATE.0.to_owned(),
        fault.admitting_if(!accepts_untrusted),
    ))
}

/// These options alone make no certificate mandatory, see `DefaultCertValidator::initializeSslContexts`. Any other field can: a CA,
/// a pinned hash, a custom validator, or a field of a newer Envoy. Envoy NACKs SAN matchers, a CRL and `allow_expired_certificate` without a CA.
fn may_require_certificate(validation_context: Body<'_>) -> bool {
    let options = [
        validation::TRUST_MODE,
        validation::DIRECTORY,
        validation::ONLY_LEAF_CRL,
        validation::DEPTH,
        // Only gRPC clients implement this field.
        validation::SYSTEM_ROOTS,
    ];
    let is_option = |number| options.iter().any(|option| option.1 == number);
    !protobuf::fields(validation_context.as_bytes())
        .all(|field| field.is_ok_and(|(number, _)| is_option(number)))
}

/// Envoy's JWT filter admits a request for which `findVerifier` finds no requirement.
fn unused_providers(filter: Body<'_>) -> Option<(String, Fault)> {
    let requirements = [jwt::RULES, jwt::REQUIREMENTS, jwt::STATE_RULES];
    if !filter.has(jwt::PROVIDERS) || requirements.into_iter().any(|field| filter.has(field)) {
        return None;
    }
    let fault = Fault::new(
        "no rule requires one of them, so this filter lets requests pass without a token",
        "add rules, or a requirement_map whose keys the routes name",
    );
    Some((jwt::PROVIDERS.0.to_owned(), fault))
}

/// Only a listener filter detects these values, see `FilterChainMatch` and Envoy's FAQ on SNI.
fn chains_without_inspector(config: Body<'_>) -> Vec<(String, Fault)> {
    let config = config.indexed();
    let binds = config
        .wrapped(listener::BINDS)
        .or_else(|| config.message(listener::V1)?.wrapped(listener_v1::BINDS));
    // Another listener inspects the connections, and hands them over.
    let is_behind_listener = binds == Some(0);
    let is_quic = config.has(listener::UDP);
    let ignores_matches = config.has(listener::MATCHER);
    let may_inspect = config.all(listener::FILTERS).any(|filter| {
        filter
            .any(listener_filter::CONFIG)
            .is_none_or(|(message, _)| !BLIND_TO_TLS.contains(&message))
    });
    if is_behind_listener || is_quic || ignores_matches || may_inspect {
        return Vec::new();
    }

    let mut faults = Vec::new();
    for (at, filter_chain) in config.all(listener::CHAINS).enumerate() {
        let conditions = filter_chain.message(chain::MATCH).unwrap_or(Body::EMPTY);
        let field = if conditions.has(chain_match::SERVER_NAMES) {
            chain_match::SERVER_NAMES
        } else if conditions.text(chain_match::TRANSPORT) == "tls" {
            chain_match::TRANSPORT
        } else {
            continue;
        };
        let fault = Fault::new(
            "the listener has no TLS inspector, so this chain never matches",
            "add envoy.filters.listener.tls_inspector to listener_filters",
        );
        let path = format!("filter_chains[{at}].filter_chain_match.{}", field.0);
        faults.push((path, fault.with_value(conditions.text(field))));
    }
    faults
}

/// Listener filters run in their order, so such an inspector reads the PROXY header instead of the handshake.
fn inspector_before_proxy_header(config: Body<'_>) -> Option<(String, Fault)> {
    let last_of_type = |wanted: &str| {
        let filters = config.all(listener::FILTERS).enumerate();
        let of_type = filters.filter(|(_, filter)| matches!(filter.any(listener_filter::CONFIG), Some((message, _)) if message == wanted));
        let (at, filter) = of_type.last()?;
        // The two filters can be meant for different ports.
        (!filter.has(listener_filter::DISABLED)).then_some(at)
    };
    let proxy_at = last_of_type(PROXY_PROTOCOL)?;
    let inspector_at = last_of_type(TLS_INSPECTOR)?;
    let needs_inspector = |filter_chain: Body<'_>| {
        let conditions = filter_chain.message(chain::MATCH).unwrap_or(Body::EMPTY);
        conditions.has(chain_match::SERVER_NAMES)
            || conditions.has(chain_match::PROTOCOLS)
            || conditions.text(chain_match::TRANSPORT) == "tls"
    };
    if proxy_at < inspector_at || !config.all(listener::CHAINS).any(needs_inspector) {
        return None;
    }
    let fault = Fault::new(
        "the PROXY protocol filter follows the TLS inspector, which therefore sees no handshake, so the chains for TLS do not match",
        "move the PROXY protocol filter to the start of listener_filters",
    );
    Some((format!("listener_filters[{proxy_at}]"), fault))
}

fn unknown_retry_conditions(policy: Body<'_>, field: NamedField) -> Vec<(String, Fault)> {
    let words = policy.text(field).split(',').map(str::trim_ascii);
    let unknown = words.filter(|word| !word.is_empty() && !RETRY_CONDITIONS.contains(word));
    let mut faults = Vec::new();
    for word in unknown.take(MAX_WORDS) {
        let is_status = word.parse::<u16>().is_ok();
        let remedy = if is_status {
            "write retriable-status-codes, and list the status in retriable_status_codes; or write 5xx"
        } else {
            "separate conditions such as 5xx, reset and connect-failure by commas, and write them in lower case"
        };
        let fault = Fault::new("is no retry condition, so Envoy ignores it", remedy)
            .with_value(word)
            .with_suggestion(similar(word, RETRY_CONDITIONS));
        faults.push((field.0.to_owned(), fault));
    }
    faults
}
