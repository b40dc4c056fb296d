//! The builders that choose the backends of a request, and connect to them.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use hyper::{Response, StatusCode};
use portolan::prelude::*;
use portolan::types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::tls_parameters::TlsProtocol;
use portolan_tests::{Authority, Backend, TestError, ensure};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

use super::proxy::{Proxy, Setup, cluster, to_echo};
use crate::{TIMEOUT, gateway};

/// This many random choices between two endpoints are all equal once in 10¹¹ runs.
const SESSIONS: u8 = 40;

pub(super) async fn mirrors(envoy: &Path) -> Result<(), TestError> {
    let (all, mut hosts) = recording_hosts().await?;
    let half = Backend::start("half").await?;
    let none = Backend::start("none").await?;
    let route = to_echo("/copy")
        .with_mirror("none", 0.0)?
        .with_mirror("half", 50.0)?
        .with_mirror("all", 100.0)?;
    let mut setup = Setup::new([route]);
    setup.clusters = vec![
        cluster("all", &all),
        cluster("half", &half),
        cluster("none", &none),
    ];
    let proxy = setup.start(envoy).await?;
    for _ in 0..200 {
        proxy.get("/copy", &[]).await?.forwarded_as("/copy")?;
        next_host_is("web.example", &mut hosts).await?;
    }
    // The range is seven standard deviations to each side.
    let copies = half.calls();
    ensure((50..=150).contains(&copies), format!("{copies} of 200"))?;
    ensure(none.calls() == 0, "a mirror of 0 % got a request")
}

pub(super) async fn retries(envoy: &Path) -> Result<(), TestError> {
    let good = Backend::start("good").await?;
    let bad = Backend::answering(|_| {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::CONFLICT;
        response
    })
    .await?;
    let route =
        |path: &str, cluster: &str, policy| build::prefix_route(path, cluster).with_retries(policy);
    let on_reset = || build::retry_policy("reset", 2);
    let on_conflict = on_reset().with_status_codes([409])?;
    let moment = Duration::from_millis(50);
    let years = Duration::from_secs(1_000_000_000);
    let mut setup = Setup::new([
        route("/listed", "bad", on_conflict.clone()),
        route(
            "/only",
            "bad",
            build::retry_policy("", 1).with_status_codes([409])?,
        ),
        route("/unlisted", "bad", on_reset().with_status_codes([503])?),
        route(
            "/wait",
            "bad",
            on_conflict.clone().with_back_off(years, years)?,
        )
        .with_timeout(Duration::from_secs(1)),
        route("/slow", "echo", on_reset().with_try_timeout(moment)),
        // With affinity, a plain retry returns to the same endpoint.
        route("/other", "both", on_conflict.with_other_host()).with_header_affinity("x-user"),
    ]);
    let both = build::static_cluster("both", [good.address(), bad.address()]);
    setup.clusters = vec![cluster("bad", &bad), both.with_maglev()];
    let proxy = setup.start(envoy).await?;
    for (path, expected) in [("/listed", 3), ("/only", 2), ("/unlisted", 1)] {
        let before = bad.calls();
        let answer = proxy.get(path, &[]).await?;
        answer.expect(
            bad.calls() - before == expected,
            &format!("{expected} tries"),
        )?;
    }
    proxy.get("/wait", &[]).await?.has_status(504)?;
    proxy
        .get("/slow?late_head=60000", &[])
        .await?
        .has_status(504)?;
    let timeouts = proxy
        .envoy
        .stat("cluster.echo.upstream_rq_per_try_timeout")
        .await?;
    ensure(timeouts == 3, format!("{timeouts} tries timed out"))?;
    for user in 0..SESSIONS {
        proxy
            .get("/other", &[&format!("x-user: {user}")])
            .await?
            .has_status(200)?;
    }
    Ok(())
}

pub(super) async fn affinity(envoy: &Path) -> Result<(), TestError> {
    let backends = [Backend::start("a").await?, Backend::start("b").await?];
    let pool = || build::static_cluster("pool", backends.each_ref().map(Backend::address));
    let route = |path| build::prefix_route(path, "pool");
    for with_balancer in [Cluster::with_ring_hash, Cluster::with_maglev] {
        let mut setup = Setup::new([
            route("/new").with_cookie_affinity("session", Some(Duration::from_mins(1)))?,
            route("/cookie").with_cookie_affinity("session", None)?,
            route("/header")
                .with_header_affinity("X-User")
                .with_header_affinity("x-request-id"),
            route("/address").with_address_affinity(),
        ]);
        setup.manager = setup.manager.with_trusted_hops(1);
        setup.clusters = vec![with_balancer(pool())];
        let proxy = setup.start(envoy).await?;
        sessions_stay(&proxy, "/cookie", "cookie: session=").await?;
        sessions_stay(&proxy, "/header", "x-user: ").await?;
        sessions_stay(&proxy, "/address", "x-forwarded-for: 192.0.2.").await?;
        proxy
            .get("/cookie", &[])
            .await?
            .has_header("set-cookie", &[])?;

        let first = proxy.get("/new", &[]).await?;
        let cookie = first.values("set-cookie").concat();
        let (cookie, attributes) = cookie.split_once("; ").ok_or("no cookie")?;
        ensure(attributes.starts_with("Max-Age=60; Path=/"), attributes)?;
        for _ in 0..10 {
            let next = proxy.get("/new", &[&format!("cookie: {cookie}")]).await?;
            next.expect(next.body == first.body, &first.body)?;
        }
    }
    Ok(())
}

/// Each session keeps its endpoint, and both endpoints get sessions.
async fn sessions_stay(proxy: &Proxy, path: &str, header_start: &str) -> Result<(), TestError> {
    let mut endpoints = BTreeSet::new();
    for session in 0..SESSIONS {
        let header = format!("{header_start}{session}");
        let first = proxy.get(path, &[&header]).await?;
        let second = proxy.get(path, &[&header]).await?;
        second.expect(first.body == second.body, &first.body)?;
        endpoints.insert(first.body);
    }
    ensure(
        endpoints.iter().eq(["a", "b"]),
        format!("{path}: {endpoints:?}"),
    )
}

pub(super) async fn tls_1_3(envoy: &Path) -> Result<(), TestError> {
    let authority = Authority::default();
    let backends = gateway::start(envoy, tls_backends(&authority)).await?;
    let tls = || build::upstream_tls_from_file("web.example", authority.file());
    let cases = [
        ("/default", "1.3", tls(), 503),
        ("/new", "1.3", tls().with_tls_1_3(), 204),
        ("/old", "1.2", tls().with_tls_1_3(), 204),
    ];
    let mut setup = Setup::new(
        cases
            .iter()
            .map(|(path, ..)| build::prefix_route(*path, *path)),
    );
    for (path, version, tls, _) in &cases {
        let cluster = build::static_cluster(*path, [backends.listener(version).await?]);
        setup.clusters.push(cluster.with_tls(tls));
    }
    let proxy = setup.start(envoy).await?;
    for (path, _, _, status) in cases {
        proxy.get(path, &[]).await?.has_status(status)?;
    }
    Ok(())
}

/// The listeners `1.2` and `1.3`, which each accept only that version.
fn tls_backends(authority: &Authority) -> StaticResources {
    let issued = authority.issue(&["web.example"]);
    let secret = build::tls_certificate("own", issued.chain().to_owned(), issued.key().to_owned());
    let manager = gateway::manager([build::direct_response("/", 204, "")]);
    let listener = |name, version| {
        let mut tls = build::downstream_tls("own");
        let context = tls.common_tls_context.get_or_insert_default();
        context.tls_certificate_sds_secret_configs[0].sds_config = None;
        let parameters = context.tls_params.get_or_insert_default();
        parameters.set_tls_minimum_protocol_version(version);
        parameters.set_tls_maximum_protocol_version(version);
        build::listener(
            name,
            gateway::LOCAL,
            [build::http_filter_chain(&manager).with_tls(&tls)],
        )
    };
    StaticResources {
        listeners: vec![
            listener("1.2", TlsProtocol::TlSv12),
            listener("1.3", TlsProtocol::TlSv13),
        ],
        secrets: vec![secret],
        ..StaticResources::default()
    }
}

pub(super) async fn health_host(envoy: &Path) -> Result<(), TestError> {
    let (http, mut http_hosts) = recording_hosts().await?;
    let (grpc, mut grpc_hosts) = recording_hosts().await?;
    let mut setup = Setup::new([build::weighted_route("/both", [("http", 1), ("grpc", 1)])]);
    setup.clusters = vec![
        cluster("http", &http)
            .with_health_check(build::http_health_check("/").with_host("web.internal")),
        cluster("grpc", &grpc)
            .with_http2()
            .with_health_check(build::grpc_health_check().with_host("api.internal")),
    ];
    let _proxy = setup.start(envoy).await?;
    next_host_is("web.internal", &mut http_hosts).await?;
    next_host_is("api.internal", &mut grpc_hosts).await
}

async fn recording_hosts() -> Result<(Backend, UnboundedReceiver<String>), TestError> {
    let (sender, hosts) = unbounded_channel();
    let backend = Backend::answering(move |request| {
        let host = match request.headers().get("host") {
            Some(host) => host.to_str().ok(),
            None => request.uri().host(),
        };
        drop(sender.send(host.unwrap_or_default().to_owned()));
        Response::default()
    });
    Ok((backend.await?, hosts))
}

async fn next_host_is(
    expected: &str,
    hosts: &mut UnboundedReceiver<String>,
) -> Result<(), TestError> {
    let host = timeout(TIMEOUT, hosts.recv()).await?.ok_or("no backend")?;
    ensure(host == expected, format!("{host} instead of {expected}"))
}
