//! The published configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use portolan::core::SnapshotBuilder;
use portolan::resources::build::{HttpConnectionManagerExt, HttpRouteExt, RouteScopeExt};
use portolan::resources::{AddTyped, build};
use portolan::types::envoy::config::core::v3::data_source::Specifier;
use portolan::types::envoy::config::core::v3::grpc_service::{EnvoyGrpc, TargetSpecifier};
use portolan::types::envoy::config::core::v3::substitution_format_string::Format;
use portolan::types::envoy::config::core::v3::{DataSource, GrpcService, SubstitutionFormatString};
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use portolan::types::envoy::config::route::v3::{HeaderMatcher, Route, VirtualHost};
use portolan::types::envoy::extensions::filters::common::fault::v3::FaultDelay;
use portolan::types::envoy::extensions::filters::common::fault::v3::fault_delay::{
    FaultDelaySecifier, HeaderDelay,
};
use portolan::types::envoy::extensions::filters::http::ext_authz::v3::ExtAuthz;
use portolan::types::envoy::extensions::filters::http::ext_authz::v3::ext_authz::Services;
use portolan::types::envoy::extensions::filters::http::fault::v3::HttpFault;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, LocalReplyConfig,
};
use portolan::types::envoy::r#type::v3::FractionalPercent;
use portolan_tests::load::{LOCAL_REPLY, RETRY, Server};
use portolan_tests::{TestError, scope, scoped_routes};

use crate::cluster::ClusterSpec;

/// The published configuration, which the scenarios change.
#[derive(Clone, Debug, Default)]
pub(crate) struct World {
    pub(crate) listeners: BTreeMap<String, ListenerSpec>,
    pub(crate) tables: BTreeMap<String, TableSpec>,
    pub(crate) clusters: BTreeMap<String, ClusterSpec>,
    /// Trusted certificates of upstreams, as PEM.
    pub(crate) trusted: BTreeMap<String, String>,
}

/// A listener, and the name of its route configuration.
#[derive(Clone, Debug)]
pub(crate) struct ListenerSpec {
    pub(crate) address: SocketAddr,
    pub(crate) table: String,
    /// Whether a scope refers to the route configuration, instead of the listener.
    pub(crate) scoped: bool,
    /// The cluster of an authorization filter. Its service never answers, so the filter denies all requests.
    pub(crate) guard: Option<String>,
}

/// A route configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableSpec {
    /// Prefixes and their clusters.
    pub(crate) routes: Vec<(String, String)>,
    /// Adds a virtual host without domains, so that Envoy rejects the route configuration.
    pub(crate) broken: bool,
    /// Whether each route is in its own virtual host, as in a gateway with tenants.
    pub(crate) has_host_per_route: bool,
    /// The prefixes whose routes add a response header.
    pub(crate) edited: BTreeSet<String>,
}

impl World {
    pub(crate) fn fill(&self, out: &mut SnapshotBuilder) -> Result<(), TestError> {
        for (name, cluster) in &self.clusters {
            out.add(&cluster.message(name))?;
            if let Some(assignment) = cluster.assignment(name) {
                out.add(&assignment)?;
            }
        }
        for (name, table) in &self.tables {
            out.add(&build::route_configuration(name, table.hosts()))?;
        }
        for (name, listener) in &self.listeners {
            out.add(&listener.message(name))?;
            if listener.scoped {
                out.add(&scope(&listener.address.ip().to_string(), &listener.table))?;
            }
        }
        for (name, certificate) in &self.trusted {
            out.add(&build::trusted_ca(name, certificate.clone()))?;
        }
        Ok(())
    }

    /// Whether each path of a listener has its own virtual host.
    pub(crate) fn has_tenants(&self, listener: &ListenerSpec) -> bool {
        let table = self.tables.get(&listener.table);
        table.is_some_and(|table| table.has_host_per_route)
    }

    /// The address and the host for the requests of a path.
    pub(crate) fn server(&self, listener: &ListenerSpec, path: &str) -> Server {
        let mut server = Server::from(listener.address);
        if self.has_tenants(listener) {
            server.host = tenant_domain(path);
        }
        server
    }

    /// The clusters of a listener, by path.
    pub(crate) fn served(&self, listener: &ListenerSpec) -> Vec<(&str, &ClusterSpec)> {
        let table = self.tables.get(&listener.table);
        let routes = table.map_or(&[][..], |table| &table.routes);
        let served = routes
            .iter()
            .filter_map(|(path, cluster)| Some((path.as_str(), self.clusters.get(cluster)?)));
        served.collect()
    }
}

impl TableSpec {
    pub(crate) fn new(routes: impl IntoIterator<Item = (String, String)>) -> Self {
        Self {
            routes: routes.into_iter().collect(),
            ..Self::default()
        }
    }

    fn hosts(&self) -> Vec<VirtualHost> {
        if !self.has_host_per_route {
            return vec![self.host("all", "*", &self.routes)];
        }
        let own_host = |route: &(String, String)| {
            let domain = tenant_domain(&route.0);
            self.host(&domain, &domain, std::slice::from_ref(route))
        };
        self.routes.iter().map(own_host).collect()
    }

    fn host(&self, name: &str, domain: &str, routes: &[(String, String)]) -> VirtualHost {
        let domains = (!self.broken).then_some(domain);
        let routes = routes.iter().flat_map(|(prefix, cluster)| {
            let mut route = build::prefix_route(prefix, cluster);
            if self.edited.contains(prefix) {
                route = route.with_response_header("x-edited", "true");
            }
            [retried(route.clone()), route]
        });
        VirtualHost {
            include_request_attempt_count: true,
            ..build::virtual_host(name, domains, routes)
        }
    }
}

fn tenant_domain(prefix: &str) -> String {
    format!("tenant{}", prefix.replace('/', "-"))
}

/// The same route, for requests that Envoy must retry if they fail.
fn retried(mut route: Route) -> Route {
    if let Some(route_match) = &mut route.r#match {
        route_match.headers.push(HeaderMatcher {
            name: RETRY.to_owned(),
            header_match_specifier: Some(HeaderMatchSpecifier::PresentMatch(true)),
            ..HeaderMatcher::default()
        });
    }
    route.with_retries(build::retry_policy("5xx", 2))
}

impl ListenerSpec {
    /// The listener, with a filter that delays requests on demand, and with the reason in Envoy's own responses.
    fn message(&self, name: &str) -> Listener {
        let delay = FaultDelay {
            percentage: Some(FractionalPercent {
                numerator: 100,
                ..FractionalPercent::default()
            }),
            fault_delay_secifier: Some(FaultDelaySecifier::HeaderDelay(HeaderDelay {})),
        };
        let fault = HttpFault {
            delay: Some(delay),
            ..HttpFault::default()
        };
        let mut manager = HttpConnectionManager {
            stat_prefix: name.to_owned(),
            local_reply_config: Some(local_reply()),
            ..build::http_connection_manager(&self.table)
        }
        .with_filter("envoy.filters.http.fault", &fault);
        if let Some(cluster) = &self.guard {
            manager = manager.with_filter("envoy.filters.http.ext_authz", &authorization(cluster));
        }
        if self.scoped {
            let scopes = scoped_routes("host", build::ads());
            manager.route_specifier = Some(RouteSpecifier::ScopedRoutes(scopes));
        }
        build::listener(name, self.address, [build::http_filter_chain(&manager)])
    }
}

fn authorization(cluster: &str) -> ExtAuthz {
    let target = TargetSpecifier::EnvoyGrpc(EnvoyGrpc {
        cluster_name: cluster.to_owned(),
        ..EnvoyGrpc::default()
    });
    ExtAuthz {
        services: Some(Services::GrpcService(GrpcService {
            target_specifier: Some(target),
            ..GrpcService::default()
        })),
        ..ExtAuthz::default()
    }
}

fn local_reply() -> LocalReplyConfig {
    let format = format!("{LOCAL_REPLY}%RESPONSE_FLAGS% %RESPONSE_CODE_DETAILS%");
    LocalReplyConfig {
        body_format: Some(SubstitutionFormatString {
            format: Some(Format::TextFormatSource(DataSource {
                specifier: Some(Specifier::InlineString(format)),
                ..DataSource::default()
            })),
            ..SubstitutionFormatString::default()
        }),
        ..LocalReplyConfig::default()
    }
}
