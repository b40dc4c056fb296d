use std::time::Duration;

use portolan_types::envoy::config::core::v3::{ApiVersion, GrpcService};
use portolan_types::envoy::extensions::filters::http::ext_authz::v3::ext_authz::Services;
use portolan_types::envoy::extensions::filters::http::ext_authz::v3::ext_authz_per_route::Override;
use portolan_types::envoy::extensions::filters::http::ext_authz::v3::{
    CheckSettings, ExtAuthz, ExtAuthzPerRoute,
};

use super::config_source::grpc_service;
use super::duration::duration;

/// An HTTP filter that lets a gRPC authorization service decide about each request. `cluster` is its cluster, which needs HTTP/2.
///
/// Envoy responds with 403 if the service fails, or does not respond within `timeout`. To exempt a route or a virtual host, use
/// [`without_filter`](super::FilterConfigExt::without_filter).
///
/// ```
/// use std::time::Duration;
///
/// use portolan_resources::build;
/// use portolan_resources::build::setters::*;
///
/// let manager = build::http_connection_manager("routes")
///     .with_filter("authz", &build::ext_authz("authorizer", Duration::from_secs(1)));
/// let route = build::prefix_route("/orders", "orders")
///     .with_filter_config("authz", &build::ext_authz_context([("role", "buyer")]));
/// # drop((manager, route));
/// ```
#[must_use]
pub fn ext_authz(cluster: impl Into<String>, timeout: Duration) -> ExtAuthz {
    let service = GrpcService {
        timeout: Some(duration(timeout)),
        ..grpc_service(cluster.into())
    };
    ExtAuthz {
        services: Some(Services::GrpcService(service)),
        transport_api_version: ApiVersion::V3 as i32,
        ..ExtAuthz::default()
    }
}

/// The configuration of [`ext_authz()`] for a route or a virtual host. The service receives these pairs as `context_extensions`.
///
/// On a route, it also enables the filter if the virtual host disables it.
#[must_use]
pub fn ext_authz_context<K: Into<String>, V: Into<String>>(
    pairs: impl IntoIterator<Item = (K, V)>,
) -> ExtAuthzPerRoute {
    let pairs = pairs.into_iter();
    let settings = CheckSettings {
        context_extensions: pairs
            .map(|(key, value)| (key.into(), value.into()))
            .collect(),
        ..CheckSettings::default()
    };
    ExtAuthzPerRoute {
        r#override: Some(Override::CheckSettings(settings)),
    }
}
