//! A `SnapshotCache` and the server, without a `ControlPlane`: your own loop sets the snapshots.
//!
//! The proxies of the cluster `edge` forward port 10000 to port 9001. To move them, type another address, such as `127.0.0.1:9002`.
//! The optional argument is the address of the xDS server.

use std::net::SocketAddr;
use std::sync::Arc;

use portolan::cache::SnapshotCacheWriter;
use portolan::consistency::schema::RegexLimit;
use portolan::{Checks, prelude::*};

/// Replaces all resources of the group `edge`.
fn set_backend(writer: &SnapshotCacheWriter<String>, backend: &str) -> Result<(), BoxError> {
    let all = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
    let address = SocketAddr::from(([0, 0, 0, 0], 10000));
    let mut out = Snapshot::builder();
    out.add(&build::http_listener("ingress", address, "routes"))?
        .add(&build::route_configuration("routes", [all]))?
        .add(&build::eds_cluster("web"))?
        .add(&build::assignment("web", [backend.parse()?]))?;
    let snapshot = out.build();

    // The cache publishes any snapshot, so check it first.
    let report = Checks::all(RegexLimit::ENVOY_DEFAULT).check(&snapshot);
    if report.is_denied() {
        return Err(report.to_string().into());
    }
    // The result only says whether the snapshot differs from the last one.
    let _ = writer.set(&"edge".to_owned(), snapshot);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt::init();
    let (writer, reader) = SnapshotCache::new(NodeCluster::default()).split();
    let xds = XdsServer::builder(Arc::new(reader)).build();

    set_backend(&writer, "127.0.0.1:9001")?;
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if let Err(error) = set_backend(&writer, line.trim()) {
                println!("{line:?} is not published: {error}");
            }
        }
    });

    let address = std::env::args().nth(1);
    let incoming = Incoming::bind(address.as_deref().unwrap_or("127.0.0.1:18000"))?;
    println!("serving xDS on {}", incoming.local_addr()?);
    xds.serve(incoming).until(shutdown_signal()).await?;
    Ok(())
}
