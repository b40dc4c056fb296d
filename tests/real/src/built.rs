use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use portolan::core::Snapshot;
use portolan::prelude::*;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::config::listener::v3::{FilterChain, Listener};
use portolan::types::envoy::config::route::v3::Route;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan::types::envoy::extensions::transport_sockets::raw_buffer::v3::RawBuffer;
use tempfile::TempDir;

use crate::{Identity, TestError};

const BACKEND: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 80);
const ANYWHERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 8080);

/// Configurations that the builders create. Together they use each builder for Envoy.
#[derive(Debug)]
pub struct Built {
    configurations: Vec<(String, Snapshot)>,
    identity: Identity,
    /// Has the certificate and its key, for a secret that refers to files.
    files: TempDir,
}

impl Built {
    /// Builds the configurations.
    ///
    /// # Errors
    /// The system has no space for temporary files.
    pub fn new() -> Result<Self, TestError> {
        let (identity, files) = (Identity::localhost(), TempDir::new()?);
        fs::write(files.path().join("tls.crt"), identity.chain())?;
        fs::write(files.path().join("tls.key"), identity.key())?;
        let mut built = Self {
            configurations: Vec::new(),
            identity,
            files,
        };
        built.combine_listeners_and_clusters()?;
        for (name, manager) in managers() {
            let chain = build::http_filter_chain(&manager);
            built.add(name, Gateway::of_chains([chain]))?;
        }
        for (name, chains) in tls_chains() {
            built.add(name, Gateway::of_chains(chains))?;
        }
        for (name, route) in routes() {
            built.add(name, Gateway::of_route(route))?;
        }
        for (name, cluster) in eds_clusters() {
            built.add(name, Gateway::of_cluster(cluster))?;
        }
        let gateway = Gateway {
            endpoints: zones(),
            ..Gateway::of_cluster(build::eds_cluster("web").with_locality_weights())
        };
        built.add("endpoints in zones", gateway)?;
        Ok(built)
    }

    /// The configurations with their names.
    #[must_use]
    pub fn configurations(&self) -> &[(String, Snapshot)] {
        &self.configurations
    }

    /// Each kind of cluster behind each kind of listener.
    fn combine_listeners_and_clusters(&mut self) -> Result<(), TestError> {
        for (listener_name, listener) in listeners() {
            for (cluster_name, cluster) in clusters() {
                let gateway = Gateway {
                    listener: listener.clone(),
                    ..Gateway::of_cluster(cluster)
                };
                self.add(&format!("{listener_name}, {cluster_name}"), gateway)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, name: &str, gateway: Gateway) -> Result<(), TestError> {
        let mut snapshot = Snapshot::builder();
        let (chain, key) = (
            self.identity.chain().to_owned(),
            self.identity.key().to_owned(),
        );
        let directory = self.files.path().to_string_lossy();
        snapshot
            .add(&build::tls_certificate("certificate", chain.clone(), key))?
            .add(&build::watched_tls_certificate("files", directory))?
            .add(&build::trusted_ca("ca", chain))?
            .add(&build::static_cluster("other", [BACKEND]).with_http2())?
            .add(&build::route_configuration(
                "routes",
                [build::virtual_host("all", ["*"], gateway.routes)],
            ))?;
        if gateway.cluster.eds_cluster_config.is_some() {
            snapshot.add(&gateway.endpoints)?;
        }
        snapshot.add(&gateway.cluster)?.add(&gateway.listener)?;
        self.configurations
            .push((name.to_owned(), snapshot.build()));
        Ok(())
    }
}

/// The parts of a configuration that differ. The cluster and its endpoints are `web`, the routes are `routes`.
struct Gateway {
    listener: Listener,
    routes: Vec<Route>,
    cluster: Cluster,
    endpoints: ClusterLoadAssignment,
}

impl Gateway {
    fn of_chains(chains: impl IntoIterator<Item = FilterChain>) -> Self {
        Self {
            listener: build::listener("ingress", ANYWHERE, chains),
            routes: vec![
                build::weighted_route("/both", [("web", 1), ("other", 2)]),
                build::prefix_route("/", "web"),
            ],
            cluster: build::eds_cluster("web"),
            endpoints: build::assignment("web", [BACKEND]),
        }
    }

    fn of_route(route: Route) -> Self {
        let limit = build::local_rate_limit(10, Duration::from_secs(1));
        let manager = build::http_connection_manager("routes")
            .with_filter("cors", &build::cors())
            .with_filter("limit", &limit);
        Self {
            routes: vec![route, build::prefix_route("/", "web")],
            ..Self::of_chains([build::http_filter_chain(&manager)])
        }
    }

    fn of_cluster(cluster: Cluster) -> Self {
        let manager = build::http_connection_manager("routes");
        Self {
            cluster,
            ..Self::of_chains([build::http_filter_chain(&manager)])
        }
    }
}

fn listeners() -> [(&'static str, Listener); 5] {
    let of = |manager| build::listener("ingress", ANYWHERE, [build::http_filter_chain(&manager)]);
    let manager = || build::http_connection_manager("routes");
    let all = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
    let inline = build::route_configuration("inline", [all]);
    let service = build::delta_service("other");
    [
        ("HTTP", build::http_listener("ingress", ANYWHERE, "routes")),
        (
            "HTTP with routes from a service",
            of(manager().with_route_source(service)),
        ),
        (
            "HTTP with inline routes",
            of(manager().with_inline_routes(inline)),
        ),
        (
            "HTTP at the edge",
            of(manager().with_trusted_hops(1)).with_edge_settings(),
        ),
        ("TCP", build::tcp_listener("tcp", ANYWHERE, "web")),
    ]
}

fn clusters() -> [(&'static str, Cluster); 7] {
    [
        ("EDS", build::eds_cluster("web")),
        ("EDS with HTTP/2", build::eds_cluster("web").with_http2()),
        ("static", build::static_cluster("web", [BACKEND])),
        ("static without endpoints", build::static_cluster("web", [])),
        ("DNS", build::strict_dns_cluster("web", "web.example", 80)),
        ("aggregate", build::aggregate_cluster("web", ["other"])),
        (
            "aggregate for gRPC",
            build::grpc_aggregate_cluster("web", ["other"]),
        ),
    ]
}

fn managers() -> [(&'static str, HttpConnectionManager); 10] {
    let manager = || build::http_connection_manager("routes");
    let keys = "https://issuer.example/keys";
    let issuer = build::jwt_provider("issuer", keys, "other").with_audiences(["web"]);
    let clients = [
        build::authenticated("spiffe://example/ns/web"),
        build::remote_range(Ipv4Addr::new(10, 0, 0, 0).into(), 8),
    ];
    let reads = build::rbac_policy(clients).with_path_prefixes(["/public", "/shared"]);
    let log = || build::file_access_log("/dev/null");
    [
        (
            "JWT",
            manager().with_filter("jwt", &build::jwt_authentication(issuer)),
        ),
        ("CORS", manager().with_filter("cors", &build::cors())),
        (
            "RBAC",
            manager().with_filter("rbac", &build::rbac([("reads", reads)])),
        ),
        (
            "RBAC without principals and paths",
            manager().with_filter(
                "rbac",
                &build::rbac([("none", build::rbac_policy([]).with_path_prefixes([""; 0]))]),
            ),
        ),
        (
            "local rate limit of 0",
            manager().with_filter("limit", &build::local_rate_limit(0, Duration::from_secs(1))),
        ),
        (
            "local rate limit",
            manager().with_filter("limit", &build::local_rate_limit(1, Duration::from_secs(1))),
        ),
        (
            "global rate limit",
            manager().with_filter("limit", &build::global_rate_limit("shop", "other")),
        ),
        ("access log", manager().with_access_log(&log())),
        (
            "access log as text",
            manager().with_access_log(&log().with_text_format("%RESPONSE_CODE%\n")),
        ),
        (
            "access log as JSON",
            manager().with_access_log(&log().with_json_format([("status", "%RESPONSE_CODE%")])),
        ),
    ]
}

fn tls_chains() -> [(&'static str, Vec<FilterChain>); 5] {
    let chain = || build::http_filter_chain(&build::http_connection_manager("routes"));
    let tls = || build::downstream_tls("certificate").with_alpn(["h2", "http/1.1"]);
    let mut plain = chain();
    plain.transport_socket = Some(build::transport_socket("plain", &RawBuffer {}));
    [
        ("TLS", vec![chain().with_tls(&tls())]),
        (
            "TLS with files",
            vec![chain().with_tls(&build::downstream_tls("files"))],
        ),
        (
            "mutual TLS",
            vec![chain().with_tls(&tls().with_client_ca("ca"))],
        ),
        (
            "TLS for a server name",
            vec![
                chain()
                    .with_tls(&tls())
                    .with_server_names(["web.example", "*.web.example"]),
                chain().with_tls(&build::downstream_tls("files")),
            ],
        ),
        ("transport socket", vec![plain]),
    ]
}

fn routes() -> [(&'static str, Route); 8] {
    let route = || build::prefix_route("/api", "web");
    let policy = build::cors_policy(["https://web.example"])
        .with_methods(["GET", "PUT"])
        .with_headers(["authorization"])
        .with_credentials();
    [
        ("redirect to HTTPS", build::https_redirect("/")),
        (
            "redirect of a prefix",
            build::prefix_redirect("/old", "/new"),
        ),
        (
            "route with a timeout, retries, a header and a rewrite",
            route()
                .with_timeout(Duration::from_millis(2_500))
                .with_retries(build::retry_policy("5xx,reset", 2))
                .with_header("x-canary", "yes")
                .with_prefix_rewrite("/v2"),
        ),
        (
            "route with another rate limit",
            route()
                .with_filter_config("limit", &build::local_rate_limit(5, Duration::from_secs(1))),
        ),
        (
            "route with a descriptor for the global rate limit",
            route().with_rate_limit([
                build::limit_by_address(),
                build::limit_by_header("user", "x-user"),
                build::limit_by_value("route", "api"),
            ]),
        ),
        (
            "route that changes headers",
            route()
                .with_request_header("x-client", "%DOWNSTREAM_REMOTE_ADDRESS%")
                .without_request_header("x-debug")
                .with_response_header("x-frame-options", "DENY")
                .without_response_header("x-powered-by"),
        ),
        ("route without a filter", route().without_filter("limit")),
        (
            "route with a CORS policy",
            route().with_filter_config("cors", &policy),
        ),
    ]
}

fn eds_clusters() -> [(&'static str, Cluster); 10] {
    let cluster = || build::eds_cluster("web");
    let tls = || build::upstream_tls("web.example", "ca").with_alpn(["h2"]);
    let check = build::http_health_check("/healthz")
        .with_interval(Duration::from_secs(10))
        .with_timeout(Duration::from_millis(500));
    [
        ("cluster with TLS", cluster().with_tls(&tls()).with_http2()),
        (
            "cluster with mutual TLS",
            cluster().with_tls(&tls().with_client_certificate("certificate")),
        ),
        (
            "cluster with TLS for an IP address",
            cluster().with_tls(&build::upstream_tls("192.0.2.1", "ca")),
        ),
        (
            "cluster with TLS for a URI",
            cluster().with_tls(&build::upstream_tls("spiffe://example/ns/web", "ca")),
        ),
        (
            "cluster at the edge",
            cluster().with_http2().with_edge_settings(),
        ),
        ("HTTP health check", cluster().with_health_check(check)),
        (
            "gRPC health check",
            cluster()
                .with_http2()
                .with_health_check(build::grpc_health_check()),
        ),
        (
            "TCP health check",
            cluster().with_health_check(build::tcp_health_check()),
        ),
        (
            "outlier detection",
            cluster().with_outlier_detection(build::outlier_detection(5)),
        ),
        ("least request", cluster().with_least_request()),
    ]
}

fn zones() -> ClusterLoadAssignment {
    let zone = |name| build::zone(name, [BACKEND]).with_region("eu-1");
    let zones = [
        zone("a").with_weight(3),
        zone("b"),
        build::weighted_zone("c", [(BACKEND, 2)]).with_priority(1),
    ];
    build::zoned_assignment("web", zones)
}
