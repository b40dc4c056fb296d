//! An Envoy with static resources, a backend for it, and a client that sends requests exactly as they are written.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use hyper::Response;
use portolan::prelude::*;
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan::types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::Route;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_files::to_yaml;
use portolan_tests::{Backend, Envoy, TestError, ensure, eventually};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::timeout;

use crate::TIMEOUT;

/// A free port of the loopback address.
pub(crate) const LOCAL: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Starts an Envoy, and waits until it serves.
pub(crate) async fn start(envoy: &Path, resources: StaticResources) -> Result<Envoy, TestError> {
    let bootstrap = Bootstrap {
        static_resources: Some(resources),
        ..Bootstrap::default()
    };
    let bootstrap = bootstrap
        .with_admin(LOCAL)
        .with_overload_limits(1 << 30, 1000);
    let envoy = Envoy::start_yaml(envoy, &to_yaml(&bootstrap)?).await?;
    eventually("the listeners", TIMEOUT, || async {
        let state = &envoy.json("/server_info").await?["state"];
        ensure(state == "LIVE", state.to_string())
    })
    .await?;
    Ok(envoy)
}

/// A connection manager with these routes for all hosts.
pub(crate) fn manager(routes: impl IntoIterator<Item = Route>) -> HttpConnectionManager {
    let routes = build::route_configuration("routes", [build::virtual_host("all", ["*"], routes)]);
    build::http_connection_manager("routes").with_inline_routes(routes)
}

pub(crate) fn listener(name: &str, manager: &HttpConnectionManager) -> Listener {
    build::listener(name, LOCAL, [build::http_filter_chain(manager)])
}

/// Starts a backend that responds with the path and the headers of the request.
pub(crate) async fn echo() -> Result<Backend, TestError> {
    Backend::answering(|request| {
        let response = Response::builder()
            .header("x-backend", "echo")
            .header("x-cache", "backend");
        let body = format!("{} {:?}", request.uri(), request.headers());
        response.body(body).expect("the headers are valid")
    })
    .await
}

/// Sends a request from the address `from`. `target` is its method and path, and each header ends with a line break.
///
/// Returns the status and the whole response.
pub(crate) async fn send(
    server: SocketAddr,
    from: Ipv4Addr,
    target: &str,
    headers: &str,
) -> Result<(u16, String), TestError> {
    send_to_host(server, from, "web.example", target, headers).await
}

/// Like [`send`], with another `Host`.
pub(crate) async fn send_to_host(
    server: SocketAddr,
    from: Ipv4Addr,
    host: &str,
    target: &str,
    headers: &str,
) -> Result<(u16, String), TestError> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((from, 0).into())?;
    let mut stream = socket.connect(server).await?;
    let request = format!("{target} HTTP/1.1\nhost: {host}\nconnection: close\n{headers}\n");
    stream
        .write_all(request.replace('\n', "\r\n").as_bytes())
        .await?;
    let mut response = Vec::new();
    timeout(TIMEOUT, stream.read_to_end(&mut response)).await??;
    let response = String::from_utf8_lossy(&response).into_owned();
    let status = response.split(' ').nth(1).ok_or("no response")?.parse()?;
    Ok((status, response))
}
