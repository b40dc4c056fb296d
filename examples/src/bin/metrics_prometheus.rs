//! Exports metrics to Prometheus. The server records them through the `metrics` facade; you choose the recorder.
//!
//! ```text
//! cargo run -p portolan-examples --bin metrics_prometheus
//! curl 127.0.0.1:18000/metrics
//! ```
//!
//! A built-in client ACKs one response and NACKs the next, so that the metrics have values. The metrics page and the
//! discovery services share a port until Ctrl-C. An optional argument sets the listen address.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusBuilder;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::translator::{Publisher, WaitScope};
use portolan_examples::{DemoClient, node};

/// Builds a cluster for each name in the model.
fn clusters(
    names: &Vec<&'static str>,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for name in names {
        out.add(&build::static_cluster(
            *name,
            [([127, 0, 0, 1], 9001).into()],
        ))?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Install the recorder before the first stream opens: the server registers each series once, on first use.
    let recorder = PrometheusBuilder::new()
        .set_buckets(&[0.001, 0.01, 0.1, 1.0, 10.0])?
        .install_recorder()?;
    let plane = ControlPlane::builder(NodeId::default(), clusters).start();

    let address = std::env::args().nth(1);
    let incoming = Incoming::bind(address.as_deref().unwrap_or("127.0.0.1:18000"))?;
    let address = incoming.local_addr()?;
    println!("serving on {address}");
    let publisher = plane.publisher().clone();
    tokio::spawn(async move {
        if let Err(error) = be_a_client(address, publisher).await {
            eprintln!("the client failed: {error}");
        }
    });

    // Histogram samples accumulate until upkeep runs, so run it even if nothing scrapes the page.
    let upkeep = recorder.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    let page = move || async move { recorder.render() };
    let xds = plane.xds();
    let router = Router::new()
        .route("/metrics", get(page))
        .merge(xds.routes().into_axum_router().reset_fallback());
    // `axum::serve` has no HTTP/2 keepalive, so a frozen proxy would block its shutdown.
    xds.serve(incoming)
        .with_transport(xds.transport().accept_http1(true))
        .with_routes(router.into())
        .until(shutdown_signal())
        .await?;
    println!("stopped");
    Ok(())
}

async fn be_a_client(
    server: SocketAddr,
    publisher: Publisher<Vec<&'static str>, String>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let mut client = DemoClient::connect(server, node("proxy-1")).await?;
    client.subscribe(&CLUSTER, &["*"]).await;
    publisher.publish(vec!["cart"]).await?;
    if let Some(response) = client.next().await? {
        client.accept(&response).await;
    }
    publisher.publish(vec!["cart", "search"]).await?;
    if let Some(response) = client.next().await? {
        client.reject(&response, "search is down").await;
    }
    let settled = publisher.wait(WaitScope::all(), Duration::from_secs(10));
    for (_, node, outcome) in settled.await?.nodes() {
        println!("{node}: {outcome}");
    }
    // Keep the stream open until the server closes it.
    client.next().await?;
    Ok(())
}
