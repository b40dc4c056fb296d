use std::time::Duration;

use portolan_types::envoy::config::core::v3::http_uri::HttpUpstreamType;
use portolan_types::envoy::config::core::v3::{ApiVersion, GrpcService, HttpUri};
use portolan_types::envoy::extensions::filters::http::ext_authz::v3::ext_authz::Services;
use portolan_types::envoy::extensions::filters::http::ext_authz::v3::ext_authz_per_route::Override;
use portolan_types::envoy::extensions::filters::http::ext_authz::v3::{
    CheckSettings, ExtAuthz, ExtAuthzPerRoute, HttpService,
};
use portolan_types::envoy::r#type::matcher::v3::ListStringMatcher;

use super::config_source::grpc_service;
use super::duration::duration;
use super::error::{InvalidSetting, check_path};
use super::text::exactly;

/// An HTTP filter that lets a gRPC authorization service decide about each request. `cluster` is its cluster, which needs HTTP/2.
///
/// Envoy responds with 403 if the service fails, or does not respond within `timeout`. To exempt a route or a virtual host, use
/// [`skip_ext_authz`].
///
/// **A change to `cluster` resets its calls in flight**, so use an [`eds_cluster`](super::eds_cluster) if its endpoints change.
///
/// Envoy cancels a call when its client disconnects. In a tonic service, raise `http2_max_pending_accept_reset_streams`, or a burst
/// of more than 20 cancellations can close the connection and fail other clients' requests.
///
/// ```
/// use std::time::Duration;
///
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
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

/// Like [`ext_authz()`], for an HTTP service. It needs the feature `http-filters`, and gRPC clients NACK it.
///
/// The service receives the method, the `Host`, the `Authorization`, and the path behind `path_prefix`, which can be empty.
/// [`ExtAuthzExt`] adds further headers. The status 200 allows the request. The client gets any other response of the service,
/// or 403 after a 5xx or the `timeout`.
///
/// # Errors
/// `path_prefix` does not start with a slash, or has `?`, `#`, a space, or a character outside printable ASCII.
pub fn http_ext_authz(
    cluster: impl Into<String>,
    path_prefix: impl AsRef<str>,
    timeout: Duration,
) -> Result<ExtAuthz, InvalidSetting> {
    let path_prefix = path_prefix.as_ref();
    check_path("http_ext_authz", path_prefix)?;
    let service = HttpService {
        server_uri: Some(HttpUri {
            // The schema requires a URI, but this filter reads only the cluster and the timeout.
            uri: "http://unused.invalid".to_owned(),
            timeout: Some(duration(timeout)),
            http_upstream_type: Some(HttpUpstreamType::Cluster(cluster.into())),
        }),
        // The path of the request brings its own slash.
        path_prefix: path_prefix.trim_end_matches('/').to_owned(),
        ..HttpService::default()
    };
    Ok(ExtAuthz {
        services: Some(Services::HttpService(service)),
        ..ExtAuthz::default()
    })
}

/// Exempts a route, a virtual host or a route configuration from [`ext_authz()`] or [`http_ext_authz`]. Pass it to
/// [`with_filter_config`](super::RouteScopeExt::with_filter_config).
///
/// Unlike [`without_filter`](super::RouteScopeExt::without_filter), it is safe if an earlier filter selects the route again.
///
/// It needs the feature `http-filters`, and gRPC clients NACK it.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let private = build::prefix_route("/orders", "shop").with_filter_config("authz", &build::require_ext_authz());
/// let host = build::virtual_host("shop", ["*"], [private, build::prefix_route("/", "shop")]);
/// let routes = build::route_configuration("routes", [host]).with_filter_config("authz", &build::skip_ext_authz());
/// # drop(routes);
/// ```
#[must_use]
pub fn skip_ext_authz() -> ExtAuthzPerRoute {
    ExtAuthzPerRoute {
        r#override: Some(Override::Disabled(true)),
    }
}

/// Enables [`ext_authz()`] or [`http_ext_authz`] for a route whose virtual host or route configuration has [`skip_ext_authz`]. Pass it
/// to [`with_filter_config`](super::RouteScopeExt::with_filter_config).
///
/// It needs the feature `http-filters`, and gRPC clients NACK it.
#[must_use]
pub fn require_ext_authz() -> ExtAuthzPerRoute {
    ExtAuthzPerRoute {
        r#override: Some(Override::CheckSettings(CheckSettings::default())),
    }
}

/// The configuration of [`ext_authz()`] for a route or a virtual host. The service receives these pairs as `context_extensions`.
///
/// On a route, it also enables the filter if the virtual host disables it.
///
/// **Envoy's API marks these values as secrets.** Unless it stores secrets, a store therefore omits the whole resource that contains
/// them, and logs a warning. New proxies then lack those routes after a restart without the source. Put values that are not secret
/// into the route's `metadata` instead, and list their namespace in the filter's `route_metadata_context_namespaces`.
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

/// The headers to and from the service of [`http_ext_authz`]. It needs the feature `http-filters`, and gRPC clients NACK the filter.
///
/// A second call of a setter replaces its list, and an empty list restores the default.
pub trait ExtAuthzExt: Sized {
    /// Also sends these request headers to an HTTP service, such as `cookie`. A gRPC service then gets only these instead of all.
    #[must_use]
    #[doc(alias = "allowed_headers")]
    fn with_headers_to_service<S: AsRef<str>>(self, names: impl IntoIterator<Item = S>) -> Self;

    /// Copies these headers from the response of an HTTP service into the allowed request. It has no effect for a gRPC service.
    ///
    /// The service must always set them, because the backend otherwise gets the value that the client sent.
    #[must_use]
    #[doc(alias = "allowed_upstream_headers")]
    fn with_headers_to_backend<S: AsRef<str>>(self, names: impl IntoIterator<Item = S>) -> Self;
}

impl ExtAuthzExt for ExtAuthz {
    fn with_headers_to_service<S: AsRef<str>>(
        mut self,
        names: impl IntoIterator<Item = S>,
    ) -> Self {
        self.allowed_headers = header_names(names);
        self
    }

    fn with_headers_to_backend<S: AsRef<str>>(
        mut self,
        names: impl IntoIterator<Item = S>,
    ) -> Self {
        if let Some(Services::HttpService(service)) = &mut self.services {
            let response = service.authorization_response.get_or_insert_default();
            response.allowed_upstream_headers = header_names(names);
        }
        self
    }
}

/// Envoy compares the lowercase names, and NACKs an empty list.
fn header_names<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> Option<ListStringMatcher> {
    let matcher = |name: S| exactly(name.as_ref().to_ascii_lowercase());
    let patterns: Vec<_> = names.into_iter().map(matcher).collect();
    if patterns.is_empty() {
        return None;
    }
    Some(ListStringMatcher { patterns })
}
