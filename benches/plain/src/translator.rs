//! Builds the gateway's resources. Keep them equal to those in `benches/peers/go/plain/server/translator.go`.
//!
//! The simulated proxies search the encoded resources for `cert-`, `routes-` and `edit-`, and expect a fixed number of
//! bytes after each prefix.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use portolan::files::{FieldsExt, json, typed_config};
use portolan::prelude::*;
use portolan::types::Any;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::config::listener::v3::FilterChain;
use portolan::types::envoy::config::route::v3::{VirtualHost, route::Action};
use portolan::types::envoy::extensions::transport_sockets::tls::v3::Secret;
use portolan::types::envoy::r#type::v3::Percent;

use crate::model::{Model, Service};

const ROUTES: &str = "routes-all-other";
const DEFAULT_CERTIFICATE: &str = "cert-all-other";
const SECOND: Duration = Duration::from_secs(1);

/// Rebuilds every resource for each model.
pub(crate) struct Gateway {
    pub(crate) certificate_chain: Bytes,
    pub(crate) private_key: Bytes,
    pub(crate) extra_fields: ExtraFields,
    /// Whether each virtual host is encoded immediately, as a `SharedVirtualHost`.
    pub(crate) uses_shared_hosts: bool,
}

/// How the translator sets the fields that have no builder.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExtraFields {
    ConstantPatches,
    /// Each patch contains a value of its service, so no two are equal.
    VaryingPatches,
    /// Produces the same resources as the constant patches.
    Assignments,
}

impl Gateway {
    fn cluster(&self, name: &str) -> Result<Cluster, BoxError> {
        let check = build::http_health_check("/healthz").with_interval(3600 * SECOND);
        let mut cluster = build::eds_cluster(name)
            .with_tls(&build::upstream_tls(format!("{name}.internal"), "ca"))
            .with_health_check(check)
            .with_outlier_detection(build::outlier_detection(5));
        match self.extra_fields {
            ExtraFields::ConstantPatches => {
                let patch = "
                    connect_timeout: 2s
                    common_lb_config:
                      healthy_panic_threshold: { value: 10 }
                ";
                cluster = cluster.with_yaml(patch)?;
            }
            ExtraFields::VaryingPatches => {
                cluster = cluster.with_fields(json!({
                    "alt_stat_name": name,
                    "connect_timeout": "2s",
                    "common_lb_config": { "healthy_panic_threshold": { "value": 10 } },
                }))?;
            }
            ExtraFields::Assignments => {
                cluster.connect_timeout = Some(build::duration(2 * SECOND));
                let balancing = cluster.common_lb_config.get_or_insert_default();
                balancing.healthy_panic_threshold = Some(Percent { value: 10.0 });
            }
        }
        Ok(cluster)
    }

    fn virtual_host(&self, service: &Service) -> Result<VirtualHost, BoxError> {
        let name = &service.name;
        let login = build::prefix_route("/", name)
            .with_exact_path("/login")
            .with_filter_config("limit", &build::local_rate_limit(100, SECOND));
        let items = build::prefix_route("/", name)
            .with_path_regex(format!("/{name}/v[0-9]+/items/[a-z0-9-]+"));
        let cors = build::cors_policy([format!("https://{name}.example.com")]);
        let api = build::prefix_route("/api/", name)
            .with_timeout(10 * SECOND)
            .with_retries(build::retry_policy("connect-failure,reset", 2))
            .with_filter_config("cors", &cors);
        let mut events = build::prefix_route(format!("/edit-{:06}/", service.route_edit), name);
        match self.extra_fields {
            ExtraFields::ConstantPatches => {
                events = events.with_fields(json!({ "route": { "idle_timeout": "300s" } }))?;
            }
            ExtraFields::VaryingPatches => {
                let timeout = format!("{}s", service.idle_seconds);
                events = events.with_fields(json!({ "route": { "idle_timeout": timeout } }))?;
            }
            ExtraFields::Assignments => {
                if let Some(Action::Route(action)) = &mut events.action {
                    action.idle_timeout = Some(build::duration(300 * SECOND));
                }
            }
        }
        let domains = [format!("{name}.example.com")];
        let routes = [login, items, api, events, build::prefix_route("/", name)];
        Ok(build::virtual_host(name, domains, routes))
    }

    fn filter_chain(
        &self,
        certificate: &str,
        idle_seconds: usize,
    ) -> Result<FilterChain, BoxError> {
        let mut manager = build::http_connection_manager(ROUTES)
            .with_filter("cors", &build::cors())
            .with_filter("limit", &build::local_rate_limit_per_route())
            .with_filter("grpc_web", &self.grpc_web()?);
        match self.extra_fields {
            ExtraFields::ConstantPatches => {
                let patch = "
                    request_headers_timeout: 10s
                    stream_idle_timeout: 60s
                ";
                manager = manager.with_yaml(patch)?;
            }
            ExtraFields::VaryingPatches => {
                manager = manager.with_fields(json!({
                    "request_headers_timeout": "10s",
                    "stream_idle_timeout": format!("{idle_seconds}s"),
                }))?;
            }
            ExtraFields::Assignments => {
                manager.request_headers_timeout = Some(build::duration(10 * SECOND));
                manager.stream_idle_timeout = Some(build::duration(60 * SECOND));
            }
        }
        let tls = build::downstream_tls(certificate).with_alpn(["h2", "http/1.1"]);
        Ok(build::http_filter_chain(&manager).with_tls(&tls))
    }

    fn grpc_web(&self) -> Result<Any, BoxError> {
        if self.extra_fields == ExtraFields::Assignments {
            let type_url = "type.googleapis.com/envoy.extensions.filters.http.grpc_web.v3.GrpcWeb";
            return Ok(Any {
                type_url: type_url.to_owned(),
                value: Bytes::new(),
            });
        }
        Ok(typed_config(
            r#""@type": type.googleapis.com/envoy.extensions.filters.http.grpc_web.v3.GrpcWeb"#,
        )?)
    }

    fn certificate(&self, name: &str) -> Secret {
        build::tls_certificate(
            name,
            self.certificate_chain.clone(),
            self.private_key.clone(),
        )
    }
}

impl Translator<Model, String> for Gateway {
    type Error = BoxError;

    fn translate(
        &self,
        model: &Model,
        group: &String,
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        let mut hosts = Vec::new();
        let mut shared_hosts = Vec::new();
        let mut chains = vec![self.filter_chain(DEFAULT_CERTIFICATE, 60)?];
        out.add(&build::trusted_ca("ca", self.certificate_chain.clone()))?;
        out.add(&self.certificate(DEFAULT_CERTIFICATE))?;
        for service in &model.services {
            let name = &service.name;
            out.add(&self.cluster(name)?)?.add(&assignment(service))?;
            let host = self.virtual_host(service)?;
            if self.uses_shared_hosts {
                shared_hosts.push(build::SharedVirtualHost::new(&host));
            } else {
                hosts.push(host);
            }
            if service.has_certificate {
                let certificate = format!("cert-{name}");
                out.add(&self.certificate(&certificate))?;
                let chain = self.filter_chain(&certificate, service.idle_seconds)?;
                chains.push(chain.with_server_names([format!("{name}.example.com")]));
            }
        }
        let mut routes = build::route_configuration(ROUTES, hosts);
        routes.internal_only_headers = vec![format!("x-{group}")];
        if self.uses_shared_hosts {
            out.insert(build::route_configuration_from(&routes, &shared_hosts))?;
        } else {
            out.add(&routes)?;
        }
        out.add(&build::listener("https", address(20001), chains))?;
        Ok(())
    }
}

/// Rebuilds only the endpoints.
pub(crate) struct Endpoints;

impl Translator<Model, String> for Endpoints {
    type Error = BoxError;

    fn translate(
        &self,
        model: &Model,
        _: &String,
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        for service in &model.services {
            out.add(&assignment(service))?;
        }
        Ok(())
    }
}

fn assignment(service: &Service) -> ClusterLoadAssignment {
    let edit = service.endpoint_edit;
    let edited_port = [20004, 20005][edit % 2];
    let zones = [
        build::zone("a", [address(20002), address(20003)]),
        build::zone(format!("edit-{edit:06}"), [address(edited_port)]),
    ];
    build::zoned_assignment(&service.name, zones)
}

/// An address inside a resource. The simulated proxies neither bind it nor connect to it.
fn address(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}
