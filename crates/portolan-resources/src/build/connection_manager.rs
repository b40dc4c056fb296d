use portolan_types::envoy::config::trace::v3::OpenTelemetryConfig;
use portolan_types::envoy::config::trace::v3::tracing::Http;
use portolan_types::envoy::config::trace::v3::tracing::http::ConfigType;
use portolan_types::envoy::r#type::v3::Percent;
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::ConfigSource;
use portolan_types::envoy::config::route::v3::RouteConfiguration;
use portolan_types::envoy::extensions::filters::http::router::v3::Router;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::{PathWithEscapedSlashesAction, RouteSpecifier, StripPortMode};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, HttpFilter, Rds, http_filter as http,
};
use prost::{Message, Name};

use super::config_source::grpc_service;
use super::error::{InvalidSetting, check_percent};
use super::extension::packed;
use super::{access_log, ads, edge, http_filter};

/// An HTTP connection manager that requests the route configuration `routes`. It has one filter, the router.
///
/// Its statistics have the prefix `http.` and the name of the route configuration, unless you set `stat_prefix`.
///
/// Envoy normalizes the path before filters and routes see it, so that they decide about the same path as the backend. It
/// resolves `..`, merges repeated slashes, and redirects a path with `%2F` or `%5C` to its unescaped form. If your backends need
/// such paths unchanged, set `merge_slashes` or `path_with_escaped_slashes_action`, and do not control access by path.
#[must_use]
pub fn http_connection_manager(routes: impl Into<String>) -> HttpConnectionManager {
    HttpConnectionManager {
        normalize_path: Some(true),
        merge_slashes: true,
        path_with_escaped_slashes_action: PathWithEscapedSlashesAction::UnescapeAndRedirect.into(),
        ..with_router_only(routes)
    }
}

/// A connection manager without the settings that only Envoy reads.
pub(super) fn with_router_only(routes: impl Into<String>) -> HttpConnectionManager {
    let routes = routes.into();
    HttpConnectionManager {
        stat_prefix: routes.clone(),
        route_specifier: Some(RouteSpecifier::Rds(Rds {
            config_source: Some(ads()),
            route_config_name: routes,
        })),
        http_filters: vec![http_filter("envoy.filters.http.router", &Router::default())],
        ..HttpConnectionManager::default()
    }
}

/// Setters for HTTP connection managers.
pub trait HttpConnectionManagerExt: Sized {
    /// Adds a filter behind the other ones, and before the router. `config` is the filter's message, or an [`Any`] with it, such as
    /// `portolan::files::typed_config` reads from YAML.
    ///
    /// gRPC NACKs a listener with a filter that it lacks. Its clients lack all filters of this module, and its servers have only
    /// [`rbac`](super::rbac()).
    #[must_use]
    #[doc(alias = "http_filters")]
    fn with_filter<M: Message + Name>(self, name: impl Into<String>, config: &M) -> Self;

    /// Adds an access log, such as a [`file_access_log`](super::file_access_log) or an [`Any`] with another one. gRPC ignores it.
    #[must_use]
    fn with_access_log<M: Message + Name>(self, config: &M) -> Self;

    /// Uses these routes instead of a route configuration that the client requests.
    ///
    /// A change of the routes then updates the listener, which drains its connections.
    #[must_use]
    #[doc(alias = "route_config")]
    fn with_inline_routes(self, routes: RouteConfiguration) -> Self;

    /// Requests the route configuration from `source` instead of ADS. Has no effect on inline routes.
    ///
    /// gRPC NACKs the services and files of this module, because it has only its ADS stream.
    #[must_use]
    #[doc(alias = "rds", alias = "config_source")]
    fn with_route_source(self, source: ConfigSource) -> Self;

    /// Removes any port from the host, before filters and routes see it. The backend also gets the host without the port.
    ///
    /// Otherwise the domain `shop.example` does not match a request for `shop.example:8080`. gRPC ignores this setting.
    ///
    /// To keep the port for backends and redirects, set `ignore_port_in_host_matching` of the route configuration instead.
    #[must_use]
    #[doc(alias = "strip_any_host_port")]
    fn without_host_port(self) -> Self;

    /// Sets the number of HTTP proxies in front of Envoy that each append the address of their client to `x-forwarded-for`.
    ///
    /// [`remote_range`](super::remote_range) and [`limit_by_address`](super::limit_by_address) then use the entry that the first
    /// of these proxies wrote. Clients must not be able to reach Envoy directly, since they could write that entry themselves.
    /// With 0 hops, the address is that of the connection, or the one from the PROXY protocol if the listener reads it.
    ///
    /// Envoy then appends to `x-forwarded-for`, and replaces `x-request-id`. With 0 hops it also replaces `x-forwarded-proto`.
    /// gRPC rejects a number above 0.
    ///
    /// ```
    /// use portolan_resources::build;
    /// use portolan_resources::build::all_setters::*;
    ///
    /// let office = build::rbac_policy([build::remote_range("192.0.2.0".parse()?, 24)]);
    /// let manager = build::http_connection_manager("routes")
    ///     .with_filter("rbac", &build::rbac([("office", office)]))
    ///     .with_trusted_hops(1);
    /// let chain = build::http_filter_chain(&manager);
    /// # drop(chain);
    /// # Ok::<(), std::net::AddrParseError>(())
    /// ```
    #[must_use]
    #[doc(alias = "xff_num_trusted_hops", alias = "use_remote_address")]
    fn with_trusted_hops(self, hops: u32) -> Self;

    /// Traces `percent` of the requests, and exports the spans with OTLP over gRPC, with `service` as their `service.name`.
    ///
    /// `collector` is a cluster, which needs [`with_http2`](crate::build::ClusterExt::with_http2). A request with a `traceparent`
    /// keeps the decision in that header. gRPC clients ignore it.
    ///
    /// # Errors
    /// `percent` is not from 0 to 100.
    #[doc(alias = "tracing", alias = "random_sampling")]
    fn with_open_telemetry(
        self,
        collector: impl Into<String>,
        service: impl Into<String>,
        percent: f64,
    ) -> Result<Self, InvalidSetting>;

    /// Applies the [settings for an edge proxy](super::ListenerExt::with_edge_settings) to this manager. Values that you have set remain.
    #[must_use]
    fn with_edge_settings(self) -> Self;
}

impl HttpConnectionManagerExt for HttpConnectionManager {
    fn with_filter<M: Message + Name>(mut self, name: impl Into<String>, config: &M) -> Self {
        let filters = &mut self.http_filters;
        let router = filters.iter().position(is_router);
        filters.insert(router.unwrap_or(filters.len()), http_filter(name, config));
        self
    }

    fn with_access_log<M: Message + Name>(mut self, config: &M) -> Self {
        let config = packed(config);
        let name = config.type_url.rsplit('/').next().unwrap_or_default();
        self.access_log.push(access_log(name, &config));
        self
    }

    fn with_inline_routes(mut self, routes: RouteConfiguration) -> Self {
        self.route_specifier = Some(RouteSpecifier::RouteConfig(routes));
        self
    }

    fn with_route_source(mut self, source: ConfigSource) -> Self {
        if let Some(RouteSpecifier::Rds(rds)) = &mut self.route_specifier {
            rds.config_source = Some(source);
        }
        self
    }

    fn without_host_port(mut self) -> Self {
        // Envoy NACKs a manager with both settings.
        self.strip_matching_host_port = false;
        self.strip_port_mode = Some(StripPortMode::StripAnyHostPort(true));
        self
    }

    fn with_trusted_hops(mut self, hops: u32) -> Self {
        self.use_remote_address = Some(true);
        self.xff_num_trusted_hops = hops;
        // Envoy rejects these together with the two fields above.
        self.original_ip_detection_extensions.clear();
        self
    }

    fn with_open_telemetry(
        mut self,
        collector: impl Into<String>,
        service: impl Into<String>,
        percent: f64,
    ) -> Result<Self, InvalidSetting> {
        check_percent("with_open_telemetry", percent)?;
        let exporter = OpenTelemetryConfig {
            grpc_service: Some(grpc_service(collector.into())),
            service_name: service.into(),
            ..OpenTelemetryConfig::default()
        };
        let tracing = self.tracing.get_or_insert_default();
        tracing.random_sampling = Some(Percent { value: percent });
        tracing.provider = Some(Http {
            name: "envoy.tracers.opentelemetry".to_owned(),
            config_type: Some(ConfigType::TypedConfig(Any::pack(&exporter))),
        });
        Ok(self)
    }

    fn with_edge_settings(self) -> Self {
        edge::for_manager(self)
    }
}

fn is_router(filter: &HttpFilter) -> bool {
    match &filter.config_type {
        Some(http::ConfigType::TypedConfig(Any { type_url, .. })) => {
            *type_url == Router::type_url()
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::cors;

    #[test]
    fn the_router_stays_behind_added_filters() {
        let manager = http_connection_manager("routes")
            .with_filter("first", &cors())
            .with_filter("second", &cors());
        let names: Vec<_> = manager.http_filters.iter().map(|f| &*f.name).collect();
        assert_eq!(names, ["first", "second", "envoy.filters.http.router"]);
    }
}
