//! A control plane with the shape of production: a translator with settings, a polled source, a store, the discovery services
//! beside another gRPC service, the fleet page with commands, and metrics.
//!
//! ```text
//! mkdir state; openssl rand -hex 32 > state/token; echo 'web 127.0.0.1:9001' > state/services.txt
//! cargo run -p portolan-examples --bin production -- state
//! portolan status
//! portolan rollback edge --token-file state/token
//! ```
//!
//! `docs/guide/steering.md` explains the parts.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use clap::Parser;
use metrics_exporter_prometheus::PrometheusBuilder;
use portolan::admin::{Commands, Token};
use portolan::prelude::*;
use portolan::steering::{DiskStore, Steering};
use portolan::translator::Polled;
use tokio::net::TcpListener;

#[derive(Debug, Parser)]
struct Args {
    /// A directory with `services.txt` and `token`. It also gets the store.
    state: PathBuf,
    /// The address for xDS.
    #[arg(long, default_value = "127.0.0.1:18000")]
    xds: SocketAddr,
    /// The address for the fleet page and the commands.
    #[arg(long, default_value = "127.0.0.1:18001")]
    admin: SocketAddr,
    /// The address for the metrics.
    #[arg(long, default_value = "127.0.0.1:18002")]
    metrics: SocketAddr,
}

/// The model: the endpoints of each service.
type Services = BTreeMap<String, Vec<SocketAddr>>;

/// Routes `/NAME` to each service.
#[derive(Debug)]
struct Gateway {
    listen: SocketAddr,
}

impl Translator<Services, String> for Gateway {
    type Error = ResourceError;

    fn translate(
        &self,
        services: &Services,
        _: &String,
        out: &mut SnapshotBuilder,
    ) -> Result<(), ResourceError> {
        let mut routes = Vec::new();
        // Envoy takes the first route that matches, so `/web/v2` must precede `/web`.
        for (name, endpoints) in services.iter().rev() {
            out.add(&build::eds_cluster(name))?
                .add(&build::assignment(name, endpoints.iter().copied()))?;
            // A plain prefix would also send `/web2` to `web`.
            routes.push(build::prefix_route("/", name).with_path_segments(format!("/{name}")));
        }
        let host = build::virtual_host("all", ["*"], routes);
        out.add(&build::http_listener("ingress", self.listen, "routes"))?
            .add(&build::route_configuration("routes", [host]))?;
        Ok(())
    }
}

/// Stands for the query of a database. Each line has the name of a service and one of its endpoints.
async fn query(file: PathBuf) -> Result<Services, BoxError> {
    let text = tokio::task::spawn_blocking(|| std::fs::read_to_string(file)).await??;
    let mut services = Services::new();
    for line in text.lines() {
        let endpoint = line
            .split_once(' ')
            .and_then(|(name, address)| Some((name, address.parse().ok()?)));
        let (name, address) =
            endpoint.ok_or_else(|| format!("expected NAME IP:PORT, found {line:?}"))?;
        services.entry(name.to_owned()).or_default().push(address);
    }
    Ok(services)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args = Args::parse();
    tracing_subscriber::fmt().init();
    serve_metrics(args.metrics).await?;

    let plane = start(&args.state)?;
    // Nothing waits for the source: while it is away, nodes get the stored snapshots. Dropping the follower stops the polls.
    let file = args.state.join("services.txt");
    let source = Polled::every(Duration::from_secs(1), move || query(file.clone()));
    let _follower = plane.publisher().follow("services", source);

    let token = Token::from_file(args.state.join("token"))?;
    let mut admin = plane.admin_with_commands(Commands::for_token(token.clone()));
    if !args.admin.ip().is_loopback() {
        admin = admin.with_token(token);
    }
    let listener = TcpListener::bind(args.admin).await?;
    println!("the fleet is at {}", listener.local_addr()?);
    tokio::spawn(admin.serve(listener));

    // `transport` has the keepalive that notices a frozen proxy, and `drain_after` ends the streams for the shutdown. The health
    // service stands for a service of your own.
    let (xds, incoming) = (plane.xds(), Incoming::bind(args.xds)?);
    let shutdown = xds.drain_after(shutdown_signal());
    println!("serving on {}", incoming.local_addr()?);
    xds.transport()
        .add_service(xds.ads())
        .add_service(xds.health())
        .serve_with_incoming_shutdown(incoming, shutdown)
        .await?;
    println!("stopped");
    Ok(())
}

fn start(state: &Path) -> Result<ControlPlane<Services, String>, Box<dyn Error>> {
    let gateway = Gateway {
        listen: ([127, 0, 0, 1], 10000).into(),
    };
    let steering = Steering::builder().with_disk(DiskStore::open(state.join("state.db"))?);
    Ok(ControlPlane::builder(NodeCluster::default(), gateway)
        .with_steering(steering)
        .start())
}

/// Must precede the start of the control plane, which registers each series once.
async fn serve_metrics(address: SocketAddr) -> Result<(), Box<dyn Error>> {
    let recorder = PrometheusBuilder::new()
        .set_buckets(&[0.01, 0.1, 1.0, 10.0, 60.0])?
        .install_recorder()?;
    let upkeep = recorder.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    let routes = Router::new().route("/metrics", get(move || async move { recorder.render() }));
    let listener = TcpListener::bind(address).await?;
    println!("the metrics are at {}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(())
}
