//! The metrics page for Prometheus.

use std::net::Ipv4Addr;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusBuilder;
use portolan::prelude::*;
use tokio::net::TcpListener;

/// Must precede the start of the control plane, which registers each series once.
pub(crate) async fn serve(port: u16) -> Result<(), BoxError> {
    let recorder = PrometheusBuilder::new()
        .set_buckets(&[0.01, 0.1, 1.0, 10.0, 60.0])?
        .install_recorder()?;
    // Histogram samples accumulate until upkeep runs.
    let upkeep = recorder.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    let routes = Router::new().route("/metrics", get(move || async move { recorder.render() }));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
    println!("the metrics are at {}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(())
}
