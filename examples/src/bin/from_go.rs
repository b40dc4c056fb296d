//! A go-control-plane program, line by line. The comments name the Go calls.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use portolan::cache::SnapshotCacheWriter;
use portolan::consistency::schema::RegexLimit;
use portolan::server::{CloseReason, RequestInfo, ResponseInfo};
use portolan::tonic::transport::Server;
use portolan::{Checks, StreamError, StreamInfo, prelude::*};

/// `cache.NodeHash`. For `cache.IDHash{}`, use `NodeId::default()` instead.
#[derive(Debug)]
struct ByRole;

impl NodeHash for ByRole {
    type Key = String;

    fn key(&self, node: &Node, _: &Peer) -> Result<String, StreamError> {
        let role = node.metadata().get("role").and_then(|role| role.as_str());
        Ok(role.unwrap_or_else(|| node.cluster()).to_owned())
    }
}

/// `server.Callbacks`. Each method is optional, and also runs for delta streams.
#[derive(Debug, Default)]
struct Log {
    requests: AtomicU64,
}

impl Callbacks for Log {
    fn stream_opened(&self, stream: &StreamInfo) {
        tracing::info!("stream {} opened", stream.id());
    }

    fn stream_closed(&self, stream: &StreamInfo, reason: &CloseReason) {
        tracing::info!("stream {} closed: {reason}", stream.id());
    }

    fn request(&self, stream: &StreamInfo, request: &RequestInfo<'_>) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let node = stream.node().map_or("?", |node| node.id());
        if let Some(error) = request.error() {
            tracing::warn!("{node} NACKed {}: {}", request.type_url(), error.message);
        }
    }

    fn response(&self, stream: &StreamInfo, response: &ResponseInfo<'_>) {
        let (id, count) = (stream.id(), response.resources());
        tracing::info!("stream {id}: sent {count} of {}", response.type_url());
    }
}

/// `cache.NewSnapshot`. `add` takes any resource, and versions are content hashes.
fn make_snapshot(backends: &[SocketAddr]) -> Result<Snapshot, BoxError> {
    let mut cluster = build::eds_cluster("web");
    cluster.connect_timeout = Some(build::duration(Duration::from_secs(5)));
    let host = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
    let address: SocketAddr = "0.0.0.0:10000".parse()?;
    let mut out = Snapshot::builder();
    out.add(&cluster)?
        .add(&build::assignment("web", backends.iter().copied()))?
        .add(&build::route_configuration("routes", [host]))?
        .add(&build::http_listener("ingress", address, "routes"))?;
    Ok(out.build())
}

fn set_snapshot(cache: &SnapshotCacheWriter<String>, backend: &str) -> Result<(), BoxError> {
    let snapshot = make_snapshot(&[backend.parse()?])?;
    // `snapshot.Consistent()`. After an error, the last known good snapshot stays.
    let report = Checks::all(RegexLimit::ENVOY_DEFAULT).check(&snapshot);
    if report.is_denied() {
        return Err(report.to_string().into());
    }
    // `SetSnapshot`. It neither blocks nor fails; the result says whether anything changed.
    let _ = cache.set(&"edge".to_owned(), snapshot);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    // `log.Logger`: the library writes to `tracing`.
    tracing_subscriber::fmt::init();

    // `cache.NewSnapshotCache`. You keep the writer, and the server takes the reader.
    let (cache, reader) = SnapshotCache::new(ByRole).split();
    set_snapshot(&cache, "127.0.0.1:9001")?;

    // Your update loop. This one reads a backend's address from each line of input.
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if let Err(error) = set_snapshot(&cache, &line) {
                tracing::error!("snapshot not set: {error}");
            }
        }
    });

    // `server.NewServer`
    let log = Arc::new(Log::default());
    let xds = XdsServer::builder(Arc::new(reader))
        .with_callbacks(Arc::clone(&log))
        .build();

    // `net.Listen`, `grpc.NewServer`, `RegisterAggregatedDiscoveryServiceServer` and `Serve`
    let address = std::env::args().nth(1);
    let incoming = Incoming::bind(address.as_deref().unwrap_or("127.0.0.1:18000"))?;
    tracing::info!("serving on {}", incoming.local_addr()?);
    Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(30)))
        .http2_keepalive_timeout(Some(Duration::from_secs(5)))
        .add_service(xds.ads())
        .serve_with_incoming_shutdown(incoming, xds.drain_after(shutdown_signal()))
        .await?;
    tracing::info!("{} requests", log.requests.load(Ordering::Relaxed));
    Ok(())
}
