//! The patches for clusters and their health checks.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use portolan::files::FieldsExt;
use portolan::prelude::*;
use portolan_tests::{Backend, Identity, TestError, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::proxy::{MISSING, Proxy, add_listener, has_status};
use super::table::{line, line_with};
use crate::TIMEOUT;
use crate::gateway::{LOCAL, manager};

pub(super) async fn failures(envoy: &Path) -> Result<(), TestError> {
    let backend = Backend::start("backend").await?;
    // The time to connect includes the TLS handshake, which this server never answers.
    let silent = TcpListener::bind(LOCAL).await?;
    let silent_cluster = build::static_cluster("silent", [silent.local_addr()?])
        .with_tls(&build::upstream_tls("localhost", "ca"))
        .with_yaml(&line_with("limit the time to connect", "2s", "0.1s")?)?;
    let unhealthy = |name| {
        let zone = build::zone("a", []).with_unhealthy([backend.address()]);
        build::zoned_assignment(name, [zone])
    };
    let split = build::weighted_route("/split", [("panic", 1), (MISSING, 1)]);
    let routes = [
        // Envoy's default of 5 s for connecting would end in 504.
        build::prefix_route("/silent", "silent").with_timeout(Duration::from_secs(4)),
        build::prefix_route("/panic", "panic"),
        build::prefix_route("/calm", "calm"),
        split.with_yaml(line("respond with 500 for the share of a missing backend")?)?,
    ];
    let mut out = Snapshot::builder();
    out.add(&silent_cluster)?
        .add(&build::trusted_ca(
            "ca",
            Identity::localhost().chain().to_owned(),
        ))?
        .add(&build::eds_cluster("panic"))?
        .add(&build::eds_cluster("calm").with_yaml(line("never use unhealthy endpoints")?)?)?
        .add(&unhealthy("panic"))?
        .add(&unhealthy("calm"))?
        .add(&build::route_configuration(
            "routes",
            [build::virtual_host("all", ["*"], routes)],
        ))?
        .add(&build::http_listener("http", LOCAL, "routes"))?;
    let proxy = Proxy::start(envoy, &out.build()).await?;

    has_status(&proxy.get("http", "/silent", &[]).await?, 503)?;
    proxy
        .has_stat("cluster.silent.upstream_cx_connect_timeout", 1)
        .await?;
    has_status(&proxy.get("http", "/panic", &[]).await?, 200)?;
    has_status(&proxy.get("http", "/calm", &[]).await?, 503)?;
    // This many random choices are all equal once in 10¹¹ runs.
    let mut statuses = BTreeSet::new();
    for _ in 0..40 {
        statuses.insert(proxy.get("http", "/split", &[]).await?.status);
    }
    ensure(
        statuses == [200, 500].into(),
        format!("the split gives {statuses:?}"),
    )
}

pub(super) async fn slow_start(envoy: &Path) -> Result<(), TestError> {
    const CLUSTERS: [&str; 2] = ["plain", "slow"];
    let old = Backend::start("old").await?;
    let new = Backend::start("new").await?;
    // With this curve, a small difference in age decides, so the case need not wait for the end of the window.
    let steep = "round_robin_lb_config:
      slow_start_config:
        aggression: { default_value: 0.1, runtime_key: aggression }
        min_weight_percent: { value: 0 }";
    let slow = build::eds_cluster("slow").with_yaml(line("start new endpoints slowly")?)?;
    let assign = |out: &mut SnapshotBuilder, endpoints: &[SocketAddr]| {
        for name in CLUSTERS {
            out.remove(&well_known::ENDPOINT, name);
            out.add(&build::assignment(name, endpoints.iter().copied()))?;
        }
        Ok::<_, TestError>(())
    };
    let mut out = Snapshot::builder();
    out.add(&build::eds_cluster("plain"))?
        .add(&slow.with_yaml(steep)?)?;
    assign(&mut out, &[old.address()])?;
    let routes = CLUSTERS.map(|name| build::prefix_route(format!("/{name}"), name));
    add_listener(&mut out, "http", manager(routes))?;
    let proxy = Proxy::start(envoy, &out.build()).await?;

    has_status(&proxy.get("http", "/slow", &[]).await?, 200)?;
    sleep(Duration::from_secs(1)).await;
    proxy
        .plane
        .edit(|out| assign(out, &[old.address(), new.address()]))?;
    for (name, expected) in [("slow", 0..=4), ("plain", 9..=10)] {
        proxy
            .has_stat(&format!("cluster.{name}.membership_total"), 2)
            .await?;
        let before = new.calls();
        for _ in 0..20 {
            has_status(&proxy.get("http", &format!("/{name}"), &[]).await?, 200)?;
        }
        let share = new.calls() - before;
        let found = format!("{name}: the new endpoint got {share} of 20 requests");
        ensure(expected.contains(&share), found)?;
    }
    Ok(())
}

pub(super) async fn health(envoy: &Path) -> Result<(), TestError> {
    /// The status of each response. Without one, the backend closes the connection.
    const ANSWERS: [Option<u16>; 10] = [
        Some(200),
        None,
        None,
        None,
        None,
        None,
        Some(200),
        Some(302),
        Some(200),
        Some(400),
    ];
    let check = build::http_health_check("/")
        .with_interval(Duration::from_millis(10))
        .with_timeout(TIMEOUT);
    let patched = check
        .clone()
        .with_yaml(line("accept more statuses than 200")?)?
        .with_yaml(line("count the checks that change the health")?)?;
    let mut out = Snapshot::builder();
    let mut backends = Vec::new();
    for (name, check, healthy_after_each) in [
        ("plain", check, [1, 1, 1, 0, 0, 0, 0, 0, 0, 0]),
        ("patched", patched, [1, 1, 1, 1, 1, 0, 1, 1, 1, 0]),
    ] {
        let backend = TcpListener::bind(LOCAL).await?;
        out.add(&build::static_cluster(name, [backend.local_addr()?]).with_health_check(check))?
            .add(&build::tcp_listener(name, LOCAL, name))?;
        backends.push((name, backend, healthy_after_each));
    }
    // Envoy starts its listeners only after the first checks.
    let proxy = Proxy::spawn(envoy, &out.build()).await?;

    for (name, backend, healthy_after_each) in backends {
        let mut request = next_check(&backend).await?;
        for (status, healthy) in ANSWERS.into_iter().zip(healthy_after_each) {
            if let Some(status) = status {
                let head = format!(
                    "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
                );
                request.write_all(head.as_bytes()).await?;
            }
            drop(request);
            // Envoy has counted the result when it sends the next check.
            request = next_check(&backend).await?;
            proxy
                .has_stat(&format!("cluster.{name}.membership_healthy"), healthy)
                .await?;
        }
    }
    Ok(())
}

/// Accepts a connection, and reads the head of its request.
async fn next_check(backend: &TcpListener) -> Result<TcpStream, TestError> {
    let (mut connection, _) = timeout(TIMEOUT, backend.accept()).await??;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(timeout(TIMEOUT, connection.read_u8()).await??);
    }
    Ok(connection)
}
