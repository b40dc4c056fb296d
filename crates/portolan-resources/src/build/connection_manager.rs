use portolan_types::Any;
use portolan_types::envoy::config::core::v3::ConfigSource;
use portolan_types::envoy::config::route::v3::RouteConfiguration;
use portolan_types::envoy::extensions::filters::http::router::v3::Router;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::{PathWithEscapedSlashesAction, RouteSpecifier, StripPortMode};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, HttpFilter, Rds, http_filter as http,
};
use prost::{Message, Name};

use super::extension::packed;
use super::sealed::Sealed;
use super::{access_log, ads, http_filter};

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
}

/// Lets a connection manager ignore the port in the host of a request.
pub trait HostPortExt: Sealed {
    /// Removes any port from the host, before filters and routes see it. The backend also gets the host without the port.
    ///
    /// Otherwise the domain `shop.example` does not match a request for `shop.example:8080`. gRPC ignores this setting.
    ///
    /// To keep the port for backends and redirects, set `ignore_port_in_host_matching` of the route configuration instead.
    #[must_use]
    #[doc(alias = "strip_any_host_port")]
    fn without_host_port(self) -> Self;
}

impl HostPortExt for HttpConnectionManager {
    fn without_host_port(mut self) -> Self {
        // Envoy NACKs a manager with both settings.
        self.strip_matching_host_port = false;
        self.strip_port_mode = Some(StripPortMode::StripAnyHostPort(true));
        self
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
