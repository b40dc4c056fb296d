//! Requirements of values and between fields, which the schema does not declare and clients check.
//!
//! The [walk](super::walk) calls the check of each message that has one. A check reads the encoded fields that it needs
//! and allocates only for what it must compare.

mod balancers;
mod body;
mod ciphers;
mod clusters;
mod commands;
mod cors;
mod endpoints;
mod extension_kinds;
mod extensions;
mod filters;
mod forbidden;
mod formats;
mod header_limits;
mod health_checks;
mod jwt;
mod listeners;
mod matches;
mod mcp;
mod passwords;
mod patterns;
mod per_route;
mod reporter;
mod routes;
mod secrets;
mod services;
mod slot;
mod templates;
#[cfg(test)]
mod tests;
mod tls;
mod tlvs;
mod udp;
mod unreleased;
mod unused;
mod upstreams;
mod urls;
mod values;

pub(super) use self::body::{Body, NamedField};
pub(super) use self::forbidden::check as check_forbidden;
pub(super) use self::reporter::{Problem, Reporter};
pub(super) use self::routes::{large_bodies, only_body_limit};
pub(super) use self::slot::Slot;
pub(super) use self::unreleased::check as check_unreleased;
pub(super) use self::values::duration as check_duration;

/// Checks a message. Reports each problem.
pub(super) type Check = fn(Body<'_>, &mut Reporter<'_>);

/// The checks by message.
const CHECKS: &[(&str, Check)] = &[
    ("envoy.config.cluster.v3.Cluster", clusters::cluster),
    (
        "envoy.config.cluster.v3.Cluster.RefreshRate",
        clusters::refresh_rate,
    ),
    (
        "envoy.config.cluster.v3.OutlierDetection",
        clusters::outlier_detection,
    ),
    (
        "envoy.config.endpoint.v3.ClusterLoadAssignment",
        endpoints::assignment,
    ),
    ("envoy.config.listener.v3.FilterChain", filters::network),
    ("envoy.config.listener.v3.Listener", listeners::listener),
    (
        "envoy.config.route.v3.RetryPolicy.RetryBackOff",
        routes::back_off,
    ),
    ("envoy.config.route.v3.Route", routes::route),
    ("envoy.config.route.v3.RouteAction", routes::action),
    (
        "envoy.config.route.v3.RouteAction.RequestMirrorPolicy",
        routes::mirror,
    ),
    (
        "envoy.config.route.v3.RouteConfiguration",
        routes::configuration,
    ),
    ("envoy.config.route.v3.VirtualHost", routes::virtual_host),
    (
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        filters::http,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext",
        tls::common,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
        tls::downstream,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
        tls::upstream,
    ),
    ("envoy.type.matcher.v3.RegexMatcher", patterns::regex),
    (
        "envoy.config.accesslog.v3.AccessLog",
        extensions::access_log,
    ),
    ("envoy.config.cluster.v3.Filter", extensions::cluster_filter),
    (
        "envoy.config.core.v3.TransportSocket",
        extensions::transport_socket,
    ),
    (
        "envoy.config.listener.v3.Filter",
        extensions::network_filter,
    ),
    (
        "envoy.config.listener.v3.ListenerFilter",
        extensions::listener_filter,
    ),
    (
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter",
        extensions::http_filter,
    ),
    (
        "envoy.extensions.filters.network.thrift_proxy.v3.ThriftFilter",
        extensions::thrift_filter,
    ),
    ("envoy.config.core.v3.CidrRange", values::range),
    ("envoy.config.core.v3.HeaderValueOption", formats::header),
    (
        "envoy.config.core.v3.SubstitutionFormatString",
        formats::substitution,
    ),
    ("envoy.config.route.v3.CorsPolicy", cors::policy),
    (
        "envoy.extensions.filters.http.cors.v3.CorsPolicy",
        cors::policy,
    ),
    ("envoy.config.route.v3.RedirectAction", routes::redirect),
    (
        "envoy.config.route.v3.WeightedCluster.ClusterWeight",
        routes::weighted_cluster,
    ),
    (
        "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication",
        jwt::authentication,
    ),
    (
        "envoy.extensions.filters.http.jwt_authn.v3.JwtProvider",
        jwt::provider,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.CertificateValidationContext",
        secrets::authorities,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.TlsCertificate",
        secrets::certificate,
    ),
    (
        "envoy.config.core.v3.TypedExtensionConfig",
        extensions::typed,
    ),
    (
        "envoy.extensions.path.match.uri_template.v3.UriTemplateMatchConfig",
        templates::matcher,
    ),
    (
        "envoy.extensions.path.rewrite.uri_template.v3.UriTemplateRewriteConfig",
        templates::rewrite,
    ),
    (
        "envoy.extensions.transport_sockets.tls.v3.TlsParameters",
        ciphers::parameters,
    ),
    ("envoy.type.v3.Int64Range", clusters::statuses),
    ("envoy.type.v3.TokenBucket", values::token_bucket),
    ("google.protobuf.Duration", values::duration),
    (
        "xds.type.matcher.v3.RegexMatcher",
        patterns::unlimited_regex,
    ),
    (
        "envoy.extensions.filters.http.api_key_auth.v3.ApiKeyAuth",
        services::api_keys,
    ),
    (
        "envoy.extensions.filters.http.api_key_auth.v3.ApiKeyAuthPerRoute",
        services::api_keys,
    ),
    (
        "envoy.config.route.v3.RetryPolicy.RetryHostPredicate",
        extensions::host_predicate,
    ),
    ("envoy.config.trace.v3.Tracing.Http", extensions::tracer),
    (
        "envoy.config.route.v3.RetryPolicy.RetryPriority",
        extensions::retry_priority,
    ),
    (balancers::HOST_SOURCE, balancers::host_source),
    (balancers::SELECTOR, balancers::selector),
    (balancers::TYPED_SELECTOR, balancers::selector),
    (tlvs::SOCKET, tlvs::of_socket),
    (tlvs::TCP_PROXY, tlvs::of_tcp_proxy),
    (health_checks::GRPC, health_checks::grpc),
    (health_checks::HTTP, health_checks::http),
    (health_checks::PAYLOAD, health_checks::payload),
    (mcp::FILTER, mcp::body_limit),
    (mcp::OVERRIDE, mcp::body_limit),
    (passwords::FILTER, passwords::users),
    (passwords::OVERRIDE, passwords::users),
    (upstreams::CIRCUIT_BREAKERS, upstreams::circuit_breakers),
    (services::HEALTH_CHECK, services::health_check),
    (services::ACCESS_LOG, services::transport_version),
    (services::API_SOURCE, services::transport_version),
    (services::HTTP_AUTHZ, services::transport_version),
    (services::NETWORK_AUTHZ, services::transport_version),
    (services::RATE_LIMIT, services::transport_version),
];

/// The check of a message, if it has one.
#[inline]
pub(super) fn check_of(message: &str, slot: &Slot) -> Option<Check> {
    let at = slot.get(|| CHECKS.iter().position(|(name, _)| *name == message))?;
    Some(CHECKS[at].1)
}
