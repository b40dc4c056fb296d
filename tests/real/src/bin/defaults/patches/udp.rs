//! The patches for UDP listeners: HTTP/3, and large datagrams.

use std::path::Path;

use portolan::files::FieldsExt;
use portolan::prelude::*;
use portolan_tests::{Authority, TestError, ensure};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::proxy::{Proxy, add_listener, has_status, manager_for};
use super::table::line;
use crate::TIMEOUT;
use crate::gateway::{LOCAL, manager};

const HTTP3_CLUSTER: &str = r#"
typed_extension_protocol_options:
  envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
    "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
    explicit_http_config: { http3_protocol_options: {} }
transport_socket:
  name: envoy.transport_sockets.quic
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.transport_sockets.quic.v3.QuicUpstreamTransport
    upstream_tls_context:
      sni: web.example
      common_tls_context:
        validation_context_sds_secret_config: { name: ca, sds_config: { ads: {} } }
"#;

/// A second Envoy is the HTTP/3 client.
pub(super) async fn http3(envoy: &Path) -> Result<(), TestError> {
    let authority = Authority::default();
    let issued = authority.issue(&["web.example"]);
    let mut manager =
        manager([build::direct_response("/", 200, "")]).with_yaml(line("use the HTTP/3 codec")?)?;
    "quic".clone_into(&mut manager.stat_prefix);
    let chain = build::http_filter_chain(&manager)
        .with_server_names(["web.example"])
        .with_yaml(line("terminate QUIC")?)?;
    let mut out = Snapshot::builder();
    out.add(&build::listener("quic", LOCAL, [chain]).with_yaml(line("listen for QUIC")?)?)?
        .add(&build::tls_certificate(
            "certificate",
            issued.chain().to_owned(),
            issued.key().to_owned(),
        ))?;
    let server = Proxy::start(envoy, &out.build()).await?;

    let address = server.envoy.listener("quic").await?;
    let mut out = Snapshot::builder();
    out.add(&build::static_cluster("quic", [address]).with_yaml(HTTP3_CLUSTER)?)?
        .add(&build::trusted_ca("ca", authority.pem()))?;
    add_listener(&mut out, "http", manager_for("quic"))?;
    let client = Proxy::start(envoy, &out.build()).await?;

    has_status(&client.get("http", "/", &[]).await?, 200)?;
    server
        .has_stat("http.quic.downstream_rq_http3_total", 1)
        .await
}

pub(super) async fn large_datagrams(envoy: &Path) -> Result<(), TestError> {
    const LARGE: &[u8] = &[7; 4000];
    let backend = UdpSocket::bind(LOCAL).await?;
    let mut large = build::udp_listener("large", LOCAL, "udp")
        .with_yaml(line("accept large datagrams from clients")?)?;
    let filter = large.listener_filters.remove(0);
    large
        .listener_filters
        .push(filter.with_yaml(line("accept large datagrams from endpoints")?)?);
    let mut plain = build::udp_listener("plain", LOCAL, "udp");
    "plain".clone_into(&mut plain.stat_prefix);
    let mut out = Snapshot::builder();
    out.add(&large)?
        .add(&plain)?
        .add(&build::static_cluster("udp", [backend.local_addr()?]))?;
    let proxy = Proxy::start(envoy, &out.build()).await?;

    let client = UdpSocket::bind(LOCAL).await?;
    client
        .send_to(LARGE, proxy.envoy.listener("plain").await?)
        .await?;
    proxy
        .has_stat("listener.plain.udp.downstream_rx_datagram_dropped", 1)
        .await?;

    let mut buffer = vec![0; 2 * LARGE.len()];
    client
        .send_to(LARGE, proxy.envoy.listener("large").await?)
        .await?;
    let (length, session) = timeout(TIMEOUT, backend.recv_from(&mut buffer)).await??;
    ensure(length == LARGE.len(), format!("a query of {length} bytes"))?;
    backend.send_to(LARGE, session).await?;
    let length = timeout(TIMEOUT, client.recv(&mut buffer)).await??;
    ensure(length == LARGE.len(), format!("a reply of {length} bytes"))
}
