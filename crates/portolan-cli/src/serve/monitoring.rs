//! Metrics for Prometheus, and the probes of an orchestrator.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use http::{StatusCode, header};
use metrics_exporter_prometheus::PrometheusBuilder;
use portolan::admin::internal::serve_http;
use portolan::server::XdsServer;

use super::page::bind;
use crate::print::{queue, say};

/// In seconds. The alerts in `docs/operate/monitoring` need buckets.
const BUCKETS: [f64; 10] = [0.001, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 60.0];
const UPKEEP: Duration = Duration::from_secs(5);

/// Whether the process has resources, accepts xDS clients, and is not shutting down.
///
/// A replica that has never had a resource is not ready, so that proxies use another one. Invalid files do not end the readiness. All replicas read the same files, so none would be left for the proxies.
#[derive(Clone, Debug, Default)]
pub(super) struct Readiness {
    is_listening: Arc<AtomicBool>,
    has_resources: Arc<AtomicBool>,
}

impl Readiness {
    pub(super) fn set(&self, is_listening: bool) {
        self.is_listening.store(is_listening, Ordering::Relaxed);
    }

    /// Records the first resource, also for the gRPC health service.
    pub(super) fn fill(&self, xds: &XdsServer) {
        if !self.has_resources.swap(true, Ordering::Relaxed) {
            xds.set_ready(true);
        }
    }

    fn answer(&self) -> (StatusCode, &'static str) {
        match [&self.is_listening, &self.has_resources].map(|flag| flag.load(Ordering::Relaxed)) {
            [true, true] => (StatusCode::OK, "ready\n"),
            [true, false] => (
                StatusCode::SERVICE_UNAVAILABLE,
                "no file has had a resource yet\n",
            ),
            [false, _] => (
                StatusCode::SERVICE_UNAVAILABLE,
                "starting or shutting down\n",
            ),
        }
    }
}

/// Must precede the start of the control plane, which registers each series once.
pub(super) async fn spawn(address: SocketAddr, readiness: Readiness) -> Result<(), String> {
    let recorder = PrometheusBuilder::new().set_buckets(&BUCKETS);
    let recorder = recorder.and_then(PrometheusBuilder::install_recorder);
    let recorder = recorder.map_err(|error| format!("--metrics: {error}"))?;
    let (listener, address) = bind("--metrics", address).await?;
    let upkeep = recorder.clone();
    // Without a scraper, the samples of histograms would pile up.
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(UPKEEP).await;
            upkeep.run_upkeep();
        }
    });
    let content_type = [(header::CONTENT_TYPE, "text/plain; version=0.0.4")];
    let routes = Router::new()
        .route(
            "/metrics",
            get(move || async move { (content_type, recorder.render() + &dropped_lines()) }),
        )
        .route("/livez", get(|| async { "alive\n" }))
        .route("/readyz", get(move || async move { readiness.answer() }));
    say(format_args!("metrics and probes are at http://{address}"));
    tokio::spawn(serve_http(listener, routes));
    Ok(())
}

/// The only metric of the command itself. The queue starts before the recorder, so it has its own counter.
fn dropped_lines() -> String {
    const NAME: &str = "portolan_dropped_log_lines_total";
    let lines = queue::dropped_lines();
    format!(
        "# HELP {NAME} Lines of output that could not be written\n# TYPE {NAME} counter\n{NAME} {lines}\n"
    )
}
