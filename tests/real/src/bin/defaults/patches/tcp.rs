//! The patches for TCP proxies, and the extensions that are not HTTP filters.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use portolan::files::{FieldsExt, json, typed_config};
use portolan::prelude::*;
use portolan_tests::{Backend, TestError, ensure, eventually, free_address};
use tempfile::NamedTempFile;

use super::proxy::{Proxy, exchange, manager_for};
use super::table::{line, line_with};
use crate::TIMEOUT;
use crate::gateway::LOCAL;

const REQUEST: &str = "GET / HTTP/1.1\r\nhost: web.example\r\n\r\n";

pub(super) async fn proxies(envoy: &Path) -> Result<(), TestError> {
    let one = Backend::start("one").await?;
    let other = Backend::start("other").await?;
    let log = NamedTempFile::new()?;
    let mut out = Snapshot::builder();
    out.add(&build::static_cluster("both", [one.address(), other.address()]).with_ring_hash())?;
    for (name, text) in [
        ("plain", String::new()),
        (
            "idle",
            line_with("close idle TCP connections", "600s", "0.1s")?,
        ),
        (
            "logged",
            line_with(
                "log connections",
                "/dev/stdout",
                &json!(log.path()).to_string(),
            )?,
        ),
        ("hashed", line("keep a client on its endpoint")?.to_owned()),
    ] {
        let chain = build::filter_chain([build::tcp_proxy(name, "both").with_yaml(&text)?]);
        out.add(&build::listener(name, LOCAL, [chain]))?;
    }
    let limit = typed_config(&line_with("limit the connections of a chain", "1000", "1")?)?;
    let filters = [
        build::network_filter("limit", &limit),
        build::tcp_proxy("limited", "both"),
    ];
    out.add(&build::listener(
        "limited",
        LOCAL,
        [build::filter_chain(filters)],
    ))?;
    let proxy = Proxy::start(envoy, &out.build()).await?;

    let (_, response) = exchange(proxy.envoy.listener("idle").await?, "").await?;
    ensure(response.is_empty(), response)?;
    proxy.has_stat("tcp.idle.idle_timeout", 1).await?;

    proxy.get("logged", "/", &[]).await?;
    has_entry(log.path(), "127.0.0.1:").await?;

    // This many random choices are all equal once in 10¹¹ runs.
    for (name, expected) in [("plain", 2), ("hashed", 1)] {
        let mut backends = BTreeSet::new();
        for _ in 0..40 {
            backends.insert(proxy.get(name, "/", &[]).await?.body);
        }
        ensure(backends.len() == expected, format!("{name}: {backends:?}"))?;
    }

    let limited = proxy.envoy.listener("limited").await?;
    let (_open, response) = exchange(limited, REQUEST).await?;
    ensure(response.starts_with("HTTP/1.1 200"), response)?;
    let (_, response) = exchange(limited, "").await?;
    ensure(response.is_empty(), response)?;
    proxy
        .has_stat("connection_limit.limit.limited_connections", 1)
        .await
}

/// A transport socket sends the PROXY protocol to a second listener. There a listener filter reads it, and an access log shows it.
pub(super) async fn extensions(envoy: &Path) -> Result<(), TestError> {
    let backend = Backend::start("backend").await?;
    let log = NamedTempFile::new()?;
    let sender = typed_config(
        r#"
        "@type": type.googleapis.com/envoy.extensions.transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport
        transport_socket:
          name: plain
          typed_config:
            "@type": type.googleapis.com/envoy.extensions.transport_sockets.raw_buffer.v3.RawBuffer
        "#,
    )?;
    let receiver = typed_config(
        r#""@type": type.googleapis.com/envoy.extensions.filters.listener.proxy_protocol.v3.ProxyProtocol"#,
    )?;
    let logger = typed_config(
        r#"
        "@type": type.googleapis.com/envoy.extensions.access_loggers.file.v3.FileAccessLog
        log_format: { text_format_source: { inline_string: "%DOWNSTREAM_LOCAL_ADDRESS%\n" } }
        "#,
    )?;
    let logger = logger.with_fields(json!({ "path": log.path() }))?;

    let inner_address = free_address().await?;
    let chain = build::http_filter_chain(&manager_for("web").with_access_log(&logger));
    let mut inner = build::listener("inner", inner_address, [chain]);
    inner
        .listener_filters
        .push(build::listener_filter("proxy", &receiver));
    let mut cluster = build::static_cluster("inner", [inner_address]);
    cluster.transport_socket = Some(build::transport_socket("proxy", &sender));
    let mut out = Snapshot::builder();
    out.add(&build::tcp_listener("outer", LOCAL, "inner"))?
        .add(&cluster)?
        .add(&inner)?
        .add(&build::static_cluster("web", [backend.address()]))?;
    let proxy = Proxy::start(envoy, &out.build()).await?;

    let reply = proxy.get("outer", "/", &[]).await?;
    ensure(reply.body == "backend", format!("{reply:?}"))?;
    has_entry(
        log.path(),
        &proxy.envoy.listener("outer").await?.to_string(),
    )
    .await
}

async fn has_entry(log: &Path, text: &str) -> Result<(), TestError> {
    let is_written = || async {
        let entries = fs::read_to_string(log)?;
        ensure(entries.contains(text), entries)
    };
    Ok(eventually("the entry in the log", TIMEOUT, is_written).await?)
}
