//! Embeds the control plane in an existing axum application. Your routes and the discovery services share one server
//! and one port.
//!
//! ```text
//! cargo run -p portolan-examples --bin embed_in_axum
//! curl -X POST 127.0.0.1:18000/backends/127.0.0.1:9001
//! curl 127.0.0.1:18000/nodes
//! ```
//!
//! Each backend that you post becomes a cluster. A built-in xDS client prints the clusters that it receives. Ctrl-C
//! closes the xDS streams, then stops the server. An optional argument sets the listen address.
//!
//! Portolan serves the router, because `axum::serve` has no HTTP/2 keepalive: a frozen proxy would appear connected
//! forever and block shutdown. If your routes need WebSockets or `ConnectInfo`, keep `axum::serve` for them and serve
//! xDS on a dedicated port.

use std::collections::BTreeSet;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan_examples::{DemoClient, node};
use tonic::Status;

type Backends = BTreeSet<SocketAddr>;

/// Builds a cluster for each backend.
fn clusters(
    backends: &Backends,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for backend in backends {
        out.add(&build::static_cluster(backend.to_string(), [*backend]))?;
    }
    Ok(())
}

/// The state of the application.
struct App {
    backends: Mutex<Backends>,
    plane: ControlPlane<Backends, String>,
}

async fn add_backend(State(app): State<Arc<App>>, Path(backend): Path<SocketAddr>) -> StatusCode {
    let mut backends = app.backends.lock().unwrap_or_else(PoisonError::into_inner);
    backends.insert(backend);
    match app.plane.publisher().update(backends.clone()) {
        Ok(_) => StatusCode::ACCEPTED,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// Lists each stream with its node and its peer's address.
async fn nodes(State(app): State<Arc<App>>) -> String {
    let mut lines = String::new();
    for node in app.plane.xds().status().nodes() {
        for stream in node.streams() {
            let address = stream.info().peer().address();
            lines += &format!("{:?} from {address:?}\n", node.id());
        }
    }
    lines
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let plane = ControlPlane::builder(NodeId::default(), clusters).start();
    let xds = plane.xds().clone();
    // Load your stored backends here. Otherwise, the first POST after a restart removes all other clusters.
    let backends = Mutex::default();
    let router = Router::new()
        .route("/backends/{backend}", post(add_backend))
        .route("/nodes", get(nodes))
        .with_state(Arc::new(App { backends, plane }))
        // Remove tonic's fallback, so that the application answers unknown paths.
        .merge(xds.routes().into_axum_router().reset_fallback());

    let address = std::env::args().nth(1);
    let incoming = Incoming::bind(address.as_deref().unwrap_or("127.0.0.1:18000"))?;
    let address = incoming.local_addr()?;
    println!("serving on {address}");
    tokio::spawn(async move {
        if let Err(status) = follow(address).await {
            eprintln!("client disconnected: {status}");
        }
    });

    xds.serve(incoming)
        .with_transport(xds.transport().accept_http1(true))
        .with_routes(router.into())
        .until(shutdown_signal())
        .await?;
    println!("stopped");
    Ok(())
}

async fn follow(server: SocketAddr) -> Result<(), Status> {
    let mut client = DemoClient::connect(server, node("proxy-1")).await?;
    client.subscribe(&CLUSTER, &["*"]).await;
    while let Some(response) = client.next().await? {
        for cluster in &response.resources {
            println!("client received cluster {}", cluster.name);
        }
        client.accept(&response).await;
    }
    Ok(())
}
