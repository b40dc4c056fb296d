//! The patches for listeners, connection managers and route configurations.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use portolan::files::{FieldsExt, typed_config};
use portolan::prelude::*;
use portolan_explain::{Evaluator, HttpRequest};
use portolan_tests::{Backend, Identity, TestError, ensure, free_address};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};

use super::proxy::{Proxy, add_listener, exchange, has_status, manager_for};
use super::table::{line, line_with};
use crate::TIMEOUT;
use crate::gateway::{LOCAL, echo, listener, manager};

pub(super) async fn limits(envoy: &Path) -> Result<(), TestError> {
    let backend = Backend::start("backend").await?;
    let mut out = Snapshot::builder();
    out.add(&build::static_cluster("web", [backend.address()]))?;
    for (name, text) in [
        ("idle", line_with("close idle connections", "300s", "0.1s")?),
        ("stream", line_with("end idle requests", "60s", "0.1s")?),
        (
            "slow_head",
            line_with("limit the time for the headers", "10s", "0.1s")?,
        ),
        (
            "large_head",
            line("limit the size of the headers")?.to_owned(),
        ),
    ] {
        add_listener(&mut out, name, manager_for("web").with_yaml(&text)?)?;
    }
    let buffer = typed_config(line("limit the size of the body")?)?;
    add_listener(
        &mut out,
        "large_body",
        manager_for("web").with_filter("buffer", &buffer),
    )?;
    // Envoy keeps the body for a retry, unless it exceeds the buffer.
    let retrying =
        manager([build::prefix_route("/", "web").with_retries(build::retry_policy("5xx", 1))]);
    let small_buffer = listener("small_buffer", &retrying);
    out.add(&small_buffer.with_yaml(line("limit the buffer of a connection")?)?)?;
    add_listener(&mut out, "plain", retrying)?;
    let proxy = Proxy::start(envoy, &out.build()).await?;

    let (_, response) = exchange(proxy.envoy.listener("idle").await?, "").await?;
    ensure(response.is_empty(), response)?;
    proxy
        .has_stat("http.idle.downstream_cx_idle_timeout", 1)
        .await?;
    proxy.get("stream", "/?late_head=60000", &[]).await?;
    proxy
        .has_stat("http.stream.downstream_rq_idle_timeout", 1)
        .await?;
    let (_, response) = exchange(
        proxy.envoy.listener("slow_head").await?,
        "GET / HTTP/1.1\r\n",
    )
    .await?;
    ensure(response.starts_with("HTTP/1.1 408"), response)?;

    let large = "x".repeat(40_000);
    has_status(&proxy.get("plain", "/", &[("x-large", &large)]).await?, 200)?;
    has_status(
        &proxy.get("large_head", "/", &[("x-large", &large)]).await?,
        431,
    )?;
    has_status(&proxy.post("large_body", &[], &large).await?, 200)?;
    has_status(
        &proxy.post("large_body", &[], &"x".repeat(65_537)).await?,
        413,
    )?;
    for (name, abandoned) in [("plain", 0), ("small_buffer", 1)] {
        has_status(&proxy.post(name, &[], &large).await?, 200)?;
        proxy
            .has_stat("cluster.web.retry_or_shadow_abandoned", abandoned)
            .await?;
    }
    Ok(())
}

pub(super) async fn responses(envoy: &Path) -> Result<(), TestError> {
    let backend = echo().await?;
    let identity = Identity::localhost();
    let host = build::virtual_host("shop", ["shop.example"], [build::prefix_route("/", "echo")]);
    let routes = build::route_configuration("routes", [host]);
    let mut out = Snapshot::builder();
    out.add(&build::static_cluster("echo", [backend.address()]))?
        .add(&routes.with_yaml(line("match hosts with any port")?)?)?;
    let pages = build::http_connection_manager("routes")
        .with_yaml(line("replace an error page of Envoy")?)?;
    let address = free_address().await?;
    out.add(&build::listener(
        "http",
        address,
        [build::http_filter_chain(&pages)],
    ))?;
    let snapshot = out.build();
    let request = HttpRequest::new("http://shop.example:8080/")?.with_port(address.port());
    let predicted = Evaluator::new(&snapshot).explain(&request);
    ensure(predicted.clusters() == ["echo"], format!("{predicted:?}"))?;

    let mut out = snapshot.edit();
    out.add(&build::tls_certificate(
        "own",
        identity.chain().to_owned(),
        identity.key().to_owned(),
    ))?;
    for (name, text) in [("any_tls", ""), ("new_tls", line("require TLS 1")?)] {
        let tls = build::downstream_tls("own").with_yaml(text)?;
        let chain = build::http_filter_chain(&manager_for("echo")).with_tls(&tls);
        out.add(&build::listener(name, LOCAL, [chain]))?;
    }
    let proxy = Proxy::start(envoy, &out.build()).await?;

    let reply = proxy
        .get("http", "/", &[("host", "shop.example:8080")])
        .await?;
    ensure(
        reply.body.contains(r#""host": "shop.example:8080""#),
        format!("{reply:?}"),
    )?;
    let reply = proxy.get("http", "/", &[("host", "other.example")]).await?;
    has_status(&reply, 404)?;
    ensure(reply.body == "No such page", reply.body)?;

    handshake(proxy.envoy.listener("any_tls").await?, &identity, &TLS12).await?;
    let new_tls = proxy.envoy.listener("new_tls").await?;
    handshake(new_tls, &identity, &TLS13).await?;
    let error = handshake(new_tls, &identity, &TLS12).await.err();
    let error = error.ok_or("the listener accepts TLS 1.2")?.to_string();
    ensure(error.contains("ProtocolVersion"), error)
}

async fn handshake(
    server: SocketAddr,
    identity: &Identity,
    version: &'static SupportedProtocolVersion,
) -> Result<(), TestError> {
    let mut roots = RootCertStore::empty();
    roots.add(identity.der().0)?;
    let config = ClientConfig::builder_with_provider(Arc::new(portolan_harness::ring_provider()))
        .with_protocol_versions(&[version])?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connection = TcpStream::connect(server).await?;
    let connecting =
        TlsConnector::from(Arc::new(config)).connect("localhost".try_into()?, connection);
    timeout(TIMEOUT, connecting).await??;
    Ok(())
}
