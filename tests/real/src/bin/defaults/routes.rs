//! The matches and actions of the route builders, and the limits and endpoints of their clusters, do what their rustdoc states.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use hyper::{Response, StatusCode};
use portolan::prelude::*;
use portolan::types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::endpoint::v3::LocalityLbEndpoints;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::Route;
use portolan_tests::{Backend, Envoy, TestError, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::TIMEOUT;
use crate::gateway::{self, LOCAL, send};

/// The path, the headers, the expected status, and a text of the response.
const REQUESTS: &[(&str, &str, u16, &str)] = &[
    ("/exact?a=b", "", 200, "exact"),
    ("/exact/", "", 410, "other"),
    ("/api", "", 200, "segments"),
    ("/api/users", "", 200, "segments"),
    ("/apis", "", 410, "other"),
    ("/users/7?a=b", "", 200, "regex"),
    ("/users/7/a", "", 410, "other"),
    ("/header", "x-version: v2\n", 200, "header"),
    ("/header", "x-version: v2-beta\n", 410, "other"),
    ("/empty", "", 204, ""),
    (
        "/moved/a?b",
        "",
        301,
        "location: http://new.example/moved/a?b",
    ),
    (
        "/found/a?b",
        "",
        302,
        "location: http://new.example/start?b",
    ),
    ("/limited", "", 200, "ready"),
    ("/limited", "", 429, ""),
    ("/no-requests", "", 503, "overflow"),
    ("/no-pending", "", 503, "overflow"),
    // The authorizer's response is no `CheckResponse`, so the filter fails closed.
    ("/private", "", 403, ""),
];

pub(crate) async fn run(envoy: &Path) -> Result<(), TestError> {
    let (ready, spare) = (
        Backend::start("ready").await?,
        Backend::start("spare").await?,
    );
    let (contexts, mut context) = tokio::sync::mpsc::unbounded_channel();
    let authorizer = Backend::answering(move |request| {
        drop(contexts.send(String::from_utf8_lossy(request.body()).into_owned()));
        let mut response = Response::default();
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
    .await?;
    let web = |name: &str| build::static_cluster(name, [ready.address()]);
    let zone = || build::zone("a", [ready.address()]);
    let resources = StaticResources {
        listeners: vec![ingress()],
        clusters: vec![
            web("web"),
            web("no-requests")
                .with_max_connections(9)
                .with_max_requests(0),
            web("no-pending")
                .with_max_retries(9)
                .with_max_pending_requests(0),
            in_zone("draining", zone().with_draining([spare.address()])),
            in_zone("unhealthy", zone().with_unhealthy([spare.address()])),
            build::static_cluster("authorizer", [authorizer.address()]).with_http2(),
        ],
        ..StaticResources::default()
    };
    let envoy = gateway::start(envoy, resources).await?;
    let server = envoy.listener("ingress").await?;
    let endpoints = ["/draining", "/unhealthy"].map(|path| [(path, "", 200, "ready"); 4]);
    for &(path, headers, status, text) in REQUESTS.iter().chain(endpoints.as_flattened()) {
        let response = send(server, Ipv4Addr::LOCALHOST, &format!("GET {path}"), headers).await?;
        let is_right = response.0 == status && response.1.contains(text);
        ensure(is_right, format!("{path} {headers}: {response:?}"))?;
    }
    let checked = context.try_recv()?;
    ensure(
        checked.contains("/private") && checked.contains("buyer"),
        checked,
    )?;
    ensure(context.is_empty(), "the authorizer got an exempt request")?;
    upgrades_and_ports(server).await?;
    limits_are_in_effect(&envoy).await
}

fn in_zone(name: &str, zone: LocalityLbEndpoints) -> Cluster {
    Cluster {
        load_assignment: Some(build::zoned_assignment(name, [zone])),
        ..build::static_cluster(name, [])
    }
}

fn routes() -> Vec<Route> {
    let respond = |body: &str| build::direct_response("/", 200, body);
    let once = build::local_rate_limit(1, Duration::from_hours(1));
    let buyers = build::ext_authz_context([("role", "buyer")]);
    let mut routes = vec![
        respond("exact")
            .with_exact_path("/exact")
            .with_name("exact"),
        respond("segments").with_path_segments("/api/"),
        respond("regex").with_path_regex("/users/[0-9]+"),
        respond("header").with_header_regex("x-version", "v[0-9]"),
        build::direct_response("/empty", 204, ""),
        build::host_redirect("/moved", "new.example"),
        build::host_redirect("/found", "new.example")
            .with_redirect_path("/start")
            .with_temporary_redirect(),
        build::prefix_route("/limited", "web").with_filter_config("limit", &once),
        build::prefix_route("/private", "web").with_filter_config("authz", &buyers),
        build::prefix_route("/socket", "web")
            .with_websockets()
            .with_websockets(),
    ];
    let clusters = ["web", "no-requests", "no-pending", "draining", "unhealthy"];
    routes.extend(clusters.map(|name| build::prefix_route(format!("/{name}"), name)));
    routes.push(build::direct_response("/unused", 410, "other").with_path_segments("/"));
    routes
}

fn ingress() -> Listener {
    let host = build::virtual_host("web", ["web.example"], routes()).without_filter("authz");
    let manager = build::http_connection_manager("routes")
        .with_inline_routes(build::route_configuration("routes", [host]))
        .with_filter("limit", &build::local_rate_limit_per_route())
        .with_filter("authz", &build::ext_authz("authorizer", TIMEOUT))
        .without_host_port();
    build::listener(
        "ingress",
        LOCAL,
        [build::http_filter_chain(&manager).with_name("all")],
    )
}

/// The backend ignores an upgrade, so its status 200 shows that Envoy forwarded the request.
async fn upgrades_and_ports(server: SocketAddr) -> Result<(), TestError> {
    let upgrade = "host: web.example\r\nconnection: upgrade\r\nupgrade: websocket";
    for (path, headers, status) in [
        ("/socket", upgrade, "200"),
        ("/web", upgrade, "403"),
        ("/web", "host: web.example:8080", "200"),
    ] {
        let mut stream = TcpStream::connect(server).await?;
        let request = format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut line = [0; "HTTP/1.1 200".len()];
        timeout(TIMEOUT, stream.read_exact(&mut line)).await??;
        let line = String::from_utf8_lossy(&line);
        ensure(line.ends_with(status), format!("{request}: {line}"))?;
    }
    Ok(())
}

async fn limits_are_in_effect(envoy: &Envoy) -> Result<(), TestError> {
    let clusters = envoy.json("/clusters?format=json").await?;
    let clusters = clusters["cluster_statuses"]
        .as_array()
        .ok_or("no clusters")?;
    for (name, limit) in [
        ("no-requests", "max_connections"),
        ("no-pending", "max_retries"),
    ] {
        let cluster = clusters.iter().find(|cluster| cluster["name"] == name);
        let thresholds = &cluster.ok_or(name)?["circuit_breakers"]["thresholds"][0];
        ensure(thresholds[limit] == 9, thresholds.to_string())?;
    }
    Ok(())
}
