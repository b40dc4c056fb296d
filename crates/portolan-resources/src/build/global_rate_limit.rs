use portolan_types::envoy::config::core::v3::ApiVersion;
use portolan_types::envoy::config::ratelimit::v3::RateLimitServiceConfig;
use portolan_types::envoy::config::route::v3::RateLimit as RouteRateLimit;
use portolan_types::envoy::config::route::v3::rate_limit::Action;
use portolan_types::envoy::config::route::v3::rate_limit::action::{
    ActionSpecifier, GenericKey, RemoteAddress, RequestHeaders,
};
use portolan_types::envoy::extensions::filters::http::ratelimit::v3::RateLimit;

use super::config_source;

/// An HTTP filter that asks a rate limit service whether a request is allowed, and responds to the others with 429.
///
/// `domain` selects the rules of the service. `cluster` is its cluster, which needs HTTP/2. The filter limits only routes
/// with [`HttpRouteExt::with_rate_limit`](super::HttpRouteExt::with_rate_limit). It allows requests if the service does not respond
/// within 20 ms.
///
/// A change to `cluster` resets its calls in flight, so use an [`eds_cluster`](super::eds_cluster) if its endpoints change. In a
/// tonic service, raise `http2_max_pending_accept_reset_streams`, because Envoy cancels a call when its client disconnects.
///
/// Behind a load balancer, set [trusted hops](super::HttpConnectionManagerExt::with_trusted_hops). Without trusted hops, a connection manager
/// with this filter trusts neither `x-forwarded-for` nor `x-forwarded-proto`.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let manager = build::http_connection_manager("routes")
///     .with_filter("global limit", &build::global_rate_limit("shop", "rate-limits"));
/// // The service receives the descriptor ("route", "search"), ("remote_address", ADDRESS).
/// let route = build::prefix_route("/search", "search")
///     .with_rate_limit([build::limit_by_value("route", "search"), build::limit_by_address()]);
/// # drop((manager, route));
/// ```
#[must_use]
pub fn global_rate_limit(domain: impl Into<String>, cluster: impl Into<String>) -> RateLimit {
    RateLimit {
        domain: domain.into(),
        rate_limit_service: Some(RateLimitServiceConfig {
            grpc_service: Some(config_source::grpc_service(cluster.into())),
            transport_api_version: ApiVersion::V3 as i32,
        }),
        ..RateLimit::default()
    }
}

/// An entry of a rate limit descriptor: the address of the client, with the key `remote_address`.
///
/// It is the address of the connection, unless the connection manager has [trusted hops](super::HttpConnectionManagerExt::with_trusted_hops).
/// For this, [`http_filter_chain`](super::http_filter_chain) sets 0 trusted hops if the manager has a [`global_rate_limit`]. If the
/// manager gets the filter in another way, for example by ECDS, set the hops yourself, or Envoy reads the address from
/// `x-forwarded-for`.
#[must_use]
pub fn limit_by_address() -> Action {
    action(ActionSpecifier::RemoteAddress(RemoteAddress {}))
}

/// An entry of a rate limit descriptor: the value of a request header. Requests without the header are not limited.
#[must_use]
pub fn limit_by_header(key: impl Into<String>, header: impl Into<String>) -> Action {
    action(ActionSpecifier::RequestHeaders(RequestHeaders {
        header_name: header.into(),
        descriptor_key: key.into(),
        ..RequestHeaders::default()
    }))
}

/// An entry of a rate limit descriptor: the same value for all requests.
///
/// `value` is text by default. **It is a format**, which can read the proxy's environment, if the runtime flag
/// `envoy.reloadable_features.enable_formatter_for_ratelimit_action_descriptor_value` is on. No escape fits both, so refuse a `%`
/// in a value that someone else wrote.
#[must_use]
pub fn limit_by_value(key: impl Into<String>, value: impl Into<String>) -> Action {
    action(ActionSpecifier::GenericKey(GenericKey {
        descriptor_key: key.into(),
        descriptor_value: value.into(),
        ..GenericKey::default()
    }))
}

/// One descriptor with these entries.
pub(super) fn descriptor(entries: impl IntoIterator<Item = Action>) -> RouteRateLimit {
    RouteRateLimit {
        actions: entries.into_iter().collect(),
        ..RouteRateLimit::default()
    }
}

fn action(specifier: ActionSpecifier) -> Action {
    Action {
        action_specifier: Some(specifier),
    }
}
