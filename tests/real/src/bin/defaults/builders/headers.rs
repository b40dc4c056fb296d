//! The builders whose effects show in headers.

use std::path::Path;
use std::time::Duration;

use hyper::Response;
use portolan::prelude::*;
use portolan_tests::{Backend, TestError, ensure};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::timeout;

use super::proxy::{Setup, cluster, to_echo};
use crate::TIMEOUT;

pub(super) async fn changes(envoy: &Path) -> Result<(), TestError> {
    const TEXT: &str = r"100% %PROTOCOL% %% \1";
    let backend = |name, weight| {
        build::weighted_backend("echo", weight).with_appended_request_header("x-tag", name)
    };
    let routes = [
        to_echo("/append")
            .with_appended_request_header("x-tag", TEXT)
            .with_appended_response_header("x-cache", TEXT),
        to_echo("/set")
            .with_literal_request_header("x-tag", TEXT)
            .with_appended_response_header("x-cache", "discarded")
            .with_literal_response_header("x-cache", TEXT)
            .with_appended_response_header("x-cache", "last"),
        build::split_route("/split", [backend("idle", 0), backend("canary", 1)]),
    ];
    let proxy = Setup::new(routes).start(envoy).await?;
    let answer = proxy.get("/append", &["x-tag: client"]).await?;
    answer.backend_got("x-tag", "client")?;
    answer.backend_got("x-tag", TEXT)?;
    answer.has_header("x-cache", &["backend", TEXT])?;
    let answer = proxy.get("/set", &["x-tag: client"]).await?;
    answer.backend_got("x-tag", TEXT)?;
    answer.expect(!answer.body.contains("client"), "no value of the client")?;
    answer.has_header("x-cache", &[TEXT, "last"])?;
    for _ in 0..10 {
        proxy
            .get("/split", &[])
            .await?
            .backend_got("x-tag", "canary")?;
    }
    Ok(())
}

pub(super) async fn cors(envoy: &Path) -> Result<(), TestError> {
    const ALLOWED: &str = "access-control-allow-origin";
    let longest = format!("https://*{}", ".abc".repeat(20));
    let origins = [
        "https://*.App.example:443",
        "http://*:8080",
        "http://one.example:80",
        "http://[::1]",
        &longest,
    ];
    let policy = build::wildcard_cors_policy(origins)?
        .with_exposed_headers(["x-a", "x-b"])
        .with_max_age(Duration::from_mins(10));
    let any = build::wildcard_cors_policy(["*"])?;
    let literal = build::cors_policy(["https://*.example"]);
    let mut setup = Setup::new([
        to_echo("/any").with_filter_config("cors", &any),
        to_echo("/literal").with_filter_config("cors", &literal),
    ]);
    setup.host = setup.host.with_filter_config("cors", &policy);
    setup.manager = setup.manager.with_filter("cors", &build::cors());
    let proxy = setup.start(envoy).await?;
    for (path, origin, is_allowed) in [
        ("/", "https://a.app.example", true),
        ("/", "https://a.b-1.app.example", true),
        ("/", "http://other.example:8080", true),
        ("/", "http://[::2]:8080", true),
        ("/", "http://one.example", true),
        ("/", "http://[::1]", true),
        ("/", &longest.replace('*', "a"), true),
        ("/", "https://app.example", false),
        ("/", "https://myapp.example", false),
        ("/", "https://a.app-example", false),
        ("/", "https://a.app.example.test", false),
        ("/", "https://a.app.example:8443", false),
        ("/", "http://a.app.example", false),
        ("/any", "https://other.example", true),
        ("/literal", "https://a.example", false),
    ] {
        let expected: &[&str] = if is_allowed { &[origin] } else { &[] };
        let answer = proxy.get(path, &[&format!("origin: {origin}")]).await?;
        answer.has_header(ALLOWED, expected)?;
    }
    let allowed = "origin: https://a.app.example";
    let answer = proxy.get("/", &[allowed]).await?;
    answer.has_header("access-control-expose-headers", &["x-a, x-b"])?;
    let preflight = async |origin| {
        let headers = [origin, "access-control-request-method: GET"];
        proxy.send("OPTIONS", "web.example", "/", &headers).await
    };
    let answer = preflight(allowed).await?;
    answer.has_header(ALLOWED, &["https://a.app.example"])?;
    answer.has_header("access-control-max-age", &["600"])?;
    let answer = preflight("origin: https://b.test").await?;
    answer.has_header(ALLOWED, &[])?;
    answer.has_header("x-backend", &[])
}

pub(super) async fn gzip(envoy: &Path) -> Result<(), TestError> {
    let mut setup = Setup::new([to_echo("/plain").without_filter("gzip")]);
    setup.manager = setup.manager.with_filter("gzip", &build::gzip());
    let proxy = setup.start(envoy).await?;
    let accepts = ["accept-encoding: gzip"];
    let answer = proxy.get(&"/a".repeat(2000), &accepts).await?;
    answer.has_header("content-encoding", &["gzip"])?;
    answer.expect(answer.body.len() < 2000, "a body below half of the path")?;
    proxy.get("/", &[]).await?.forwarded_as("/")?;
    proxy.get("/plain", &accepts).await?.forwarded_as("/plain")
}

pub(super) async fn tracing(envoy: &Path) -> Result<(), TestError> {
    let (sender, mut exports) = unbounded_channel();
    let collector = Backend::answering(move |request| {
        drop(sender.send(String::from_utf8_lossy(request.body()).into_owned()));
        Response::default()
    })
    .await?;
    let start = async |percent| {
        let mut setup = Setup::new([]);
        setup.manager = setup
            .manager
            .with_open_telemetry("collector", "shop-gateway", percent)?;
        setup.clusters = vec![cluster("collector", &collector).with_http2()];
        setup.start(envoy).await
    };
    let answer = start(0.0).await?.get("/", &[]).await?;
    answer.expect(answer.body.contains("-00\""), "an unsampled traceparent")?;
    let proxy = start(100.0).await?;
    // Envoy exports as soon as it has five spans.
    for _ in 0..5 {
        proxy.get("/traced", &[]).await?;
    }
    let spans = timeout(TIMEOUT, exports.recv()).await?.ok_or("no export")?;
    ensure(
        spans.contains("shop-gateway") && spans.contains("/traced"),
        spans,
    )
}
