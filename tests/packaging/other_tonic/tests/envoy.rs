//! A real Envoy with a client certificate connects to ADS on the other tonic. `ENVOY_BIN` names its binary.
//!
//! ```text
//! cargo xtask other-tonic
//! ```

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use other_tonic::{PortolanService, serve};
use portolan::core::node_hash::PeerIdentity;
use portolan::prelude::*;
use portolan::server::transport::TlsFiles;
use portolan_harness::{Authority, Bootstrap, Envoy, TestError, ensure, eventually};
use tempfile::NamedTempFile;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};

const HOST: &str = "localhost";
const IDENTITY: &str = "spiffe://example.org/edge";
const CLUSTER: &str = "edge";
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn wrapped_connections_keep_the_identity_and_shut_down() -> Result<(), TestError> {
    let authority = Authority::default();
    let plane = plane(PeerIdentity::default()).await?;
    let server = WrappedServer::start(plane.xds(), &authority)?;
    let envoy = envoy(server.address, &authority).await?;
    wait_for_group(&envoy, IDENTITY).await?;

    drop(server.stop);
    timeout(TIMEOUT, server.task).await???;
    Ok(())
}

#[tokio::test]
async fn a_standby_closes_wrapped_connections() -> Result<(), TestError> {
    let authority = Authority::default();
    let plane = plane(PeerIdentity::default()).await?;
    plane.xds().set_ready(false);
    let server = WrappedServer::start(plane.xds(), &authority)?;
    let envoy = envoy(server.address, &authority).await?;
    let closed = eventually("the server closes the connection", TIMEOUT, || async {
        let stat = "cluster.control_plane.upstream_cx_destroy_remote";
        ensure(envoy.stat(stat).await? > 0, "it is open")
    });
    closed.await?;

    plane.xds().set_ready(true);
    wait_for_group(&envoy, IDENTITY).await
}

#[tokio::test]
async fn the_other_listener_serves_a_node_without_an_identity_check() -> Result<(), TestError> {
    let authority = Authority::default();
    let plane = plane(NodeCluster::default()).await?;
    let address = serve_on_other_listener(plane.xds(), &authority)?;
    let envoy = envoy(address, &authority).await?;
    wait_for_group(&envoy, CLUSTER).await
}

#[tokio::test]
async fn on_the_other_listener_an_identity_check_denies_and_the_log_names_the_cause()
-> Result<(), TestError> {
    let log = NamedTempFile::new()?;
    tracing_subscriber::fmt().with_writer(log.reopen()?).init();
    let authority = Authority::default();
    let plane = plane(PeerIdentity::default()).await?;
    let address = serve_on_other_listener(plane.xds(), &authority)?;
    let envoy = envoy(address, &authority).await?;

    let denied = eventually("Envoy logs the denial", TIMEOUT, || async {
        let log = envoy.log();
        // 16 is UNAUTHENTICATED.
        ensure(log.contains("stream to control_plane closed: 16,"), log)
    });
    denied.await?;
    assert!(envoy.resources().await?.active.is_empty());

    let log = fs::read_to_string(log.path())?;
    let line = log.lines().find(|line| line.contains("client denied"));
    let names_tonic = line.is_some_and(|line| line.contains("another version of tonic"));
    assert!(names_tonic, "{log}");
    Ok(())
}

/// Each group has one cluster, which is named after the group. The clusters of an Envoy thus show how the server identified it.
fn translate((): &(), group: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let endpoints: [SocketAddr; 0] = [];
    out.add(&build::static_cluster(group, endpoints))?;
    Ok(())
}

async fn plane(hash: impl NodeHash<Key = String>) -> Result<ControlPlane<(), String>, TestError> {
    let plane = ControlPlane::builder(hash, translate).start();
    plane.publish(()).await?;
    Ok(plane)
}

/// The server of this crate, with mutual TLS.
struct WrappedServer {
    address: SocketAddr,
    /// Dropping it starts the shutdown.
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), tonic::transport::Error>>,
}

impl WrappedServer {
    fn start(xds: &XdsServer, authority: &Authority) -> Result<Self, TestError> {
        let [chain, key] = authority.issue_files(HOST);
        let tls = TlsFiles::new(chain, key).with_client_ca(authority.file());
        let incoming = Incoming::bind("127.0.0.1:0")?;
        let address = incoming.local_addr()?;
        let incoming = incoming.with_tls(tls.load()?);
        let (stop, stopped) = oneshot::channel();
        let shutdown = async move {
            let _ = stopped.await;
        };
        let xds = xds.clone();
        let task = tokio::spawn(async move { serve(&xds, incoming, shutdown).await });
        Ok(Self {
            address,
            stop,
            task,
        })
    }
}

/// Wraps only the service. The other tonic accepts the connections and verifies the client certificates.
fn serve_on_other_listener(
    xds: &XdsServer,
    authority: &Authority,
) -> Result<SocketAddr, TestError> {
    let identity = authority.issue(&[HOST]);
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(identity.chain(), identity.key()))
        .client_ca_root(Certificate::from_pem(authority.pem()));
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let address = incoming.local_addr()?;
    let router = Server::builder()
        .tls_config(tls)?
        .add_service(PortolanService(xds.ads()));
    tokio::spawn(router.serve_with_incoming(incoming));
    Ok(address)
}

async fn envoy(server: SocketAddr, authority: &Authority) -> Result<Envoy, TestError> {
    let path = PathBuf::from(std::env::var_os("ENVOY_BIN").ok_or("set ENVOY_BIN")?);
    let [chain, key] = authority.issue_files(IDENTITY);
    let tls = build::upstream_tls_from_file(HOST, authority.file())
        .with_client_certificate_files(chain, key);
    let server = build::static_cluster("control_plane", [server]).with_tls(&tls);
    Envoy::start_with(&path, Bootstrap::DELTA, "edge-1", CLUSTER, server).await
}

async fn wait_for_group(envoy: &Envoy, group: &str) -> Result<(), TestError> {
    let served = eventually("the group's cluster is active", TIMEOUT, || async {
        let active = envoy.resources().await?.active;
        ensure(active.contains(group), envoy.log())
    });
    Ok(served.await?)
}
