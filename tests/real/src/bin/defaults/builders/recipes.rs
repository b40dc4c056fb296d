//! The rows of the task table that combine several builders.

use std::path::Path;
use std::time::Duration;

use hyper::Response;
use portolan::prelude::*;
use portolan::types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan_tests::{Authority, Backend, TestError};

use super::proxy::{Setup, cluster, to_echo};
use crate::gateway;

pub(super) async fn acme_challenges(envoy: &Path) -> Result<(), TestError> {
    let challenge = "/.well-known/acme-challenge/token";
    let mut setup = Setup::new([]);
    setup.host.routes = vec![
        to_echo("/.well-known/acme-challenge/"),
        build::https_redirect("/"),
    ];
    let proxy = setup.start(envoy).await?;
    proxy.get(challenge, &[]).await?.forwarded_as(challenge)?;
    let answer = proxy.get("/shop", &[]).await?;
    answer.has_header("location", &["https://web.example/shop"])
}

pub(super) async fn grpc_backend(envoy: &Path) -> Result<(), TestError> {
    // Envoy announces the route's timeout, so the test need not wait for it.
    let backend = Backend::answering(|request| {
        let timeout = request.headers().get("x-envoy-expected-rq-timeout-ms");
        Response::new(format!("{:?} {timeout:?}", request.version()))
    })
    .await?;
    let mut setup = Setup::new([
        build::prefix_route("/unary", "grpc"),
        build::prefix_route("/stream", "grpc").with_timeout(Duration::ZERO),
    ]);
    setup.clusters.push(cluster("grpc", &backend).with_http2());
    let proxy = setup.start(envoy).await?;
    for (path, expected) in [
        ("/unary", r#"HTTP/2.0 Some("15000")"#),
        ("/stream", "HTTP/2.0 None"),
    ] {
        let answer = proxy.get(path, &[]).await?;
        answer.expect(answer.body == expected, expected)?;
    }
    Ok(())
}

/// Each cluster verifies the name in the certificate, so a response shows that the backend chose the right one.
pub(super) async fn server_names(envoy: &Path) -> Result<(), TestError> {
    let authority = Authority::default();
    let backend = gateway::start(envoy, chains_by_server_name(&authority)).await?;
    let address = backend.listener("tls").await?;
    let tls = |name| build::upstream_tls_from_file(name, authority.file());
    let mut setup = Setup::new([
        build::prefix_route("/dns", "dns").with_host_rewrite("localhost"),
        build::prefix_route("/client-host", "dns"),
        build::prefix_route("/h2", "h2").with_host_rewrite("api.example"),
        build::prefix_route("/other", "other").with_host_rewrite("other.example"),
    ]);
    setup.clusters = vec![
        build::strict_dns_cluster("dns", "localhost", address.port()).with_tls(&tls("localhost")),
        build::static_cluster("h2", [address])
            .with_http2()
            .with_tls(&tls("api.example").with_alpn(["h2"])),
        build::static_cluster("other", [address]).with_tls(&tls("other.example")),
    ];
    let proxy = setup.start(envoy).await?;
    for (path, name) in [
        ("/dns", "localhost"),
        ("/h2", "api.example"),
        ("/other", "other.example"),
    ] {
        let answer = proxy.get(path, &[]).await?;
        answer.expect(answer.body == name, name)?;
    }
    proxy.get("/client-host", &[]).await?.has_status(404)
}

/// The listener `tls`. Each chain has a certificate and a virtual host for one name, and responds with that name.
fn chains_by_server_name(authority: &Authority) -> StaticResources {
    let mut secrets = Vec::new();
    let mut chain = |name: &str| {
        let issued = authority.issue(&[name]);
        let key = issued.key().to_owned();
        secrets.push(build::tls_certificate(name, issued.chain().to_owned(), key));
        let mut tls = build::downstream_tls(name).with_alpn(["h2", "http/1.1"]);
        let context = tls.common_tls_context.get_or_insert_default();
        context.tls_certificate_sds_secret_configs[0].sds_config = None;
        let host = build::virtual_host(name, [name], [build::direct_response("/", 200, name)]);
        let manager = build::http_connection_manager("routes")
            .with_inline_routes(build::route_configuration("routes", [host]));
        build::http_filter_chain(&manager).with_tls(&tls)
    };
    let chains = [
        chain("localhost").with_server_names(["localhost"]),
        chain("api.example").with_server_names(["api.example"]),
        chain("other.example"),
    ];
    StaticResources {
        listeners: vec![build::listener("tls", gateway::LOCAL, chains)],
        secrets,
        ..StaticResources::default()
    }
}
