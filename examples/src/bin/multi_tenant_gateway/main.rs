//! A gateway that many tenants configure at once. The mistake of one tenant appears in its own status, and does not stop the others.
//!
//! ```text
//! mkdir state; openssl rand -hex 32 > state/token
//! cargo run -p portolan-examples --bin multi_tenant_gateway -- state
//! curl -X PUT localhost:18003/tenants/shop --data-binary @examples/tenant.json
//! curl localhost:18003/tenants/shop
//! ```
//!
//! `docs/guide/multi-tenant-gateway.md` explains the parts. `cargo xtask day` runs this program with four Envoys.

mod api;
mod database;
mod host_edit;
mod metrics;
mod model;
mod replicas;
mod translate;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use portolan::admin::{Commands, Token};
use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::server::{SafeTimes, Transitions};
use portolan::steering::{DiskStore, RolloutPlan, Steering, Step};
use portolan::tracked::{Fleet, Tables};
use tokio::net::TcpListener;

use crate::api::Api;
use crate::database::Database;
use crate::model::Settings;
use crate::replicas::Replicas;

/// The `cluster` in the bootstrap of the proxies.
const GROUP: &str = "edge";

#[derive(Debug, Parser)]
struct Args {
    /// A directory with the file `token`. It also gets the store, so each replica needs its own.
    state: PathBuf,
    /// The directory of the tenants, which all replicas share. Default: `tenants` in the state.
    #[arg(long)]
    tenants: Option<PathBuf>,
    /// The address for xDS.
    #[arg(long, default_value = "127.0.0.1:18000")]
    xds: SocketAddr,
    /// The local port for the fleet page and the commands.
    #[arg(long, default_value_t = 18001)]
    admin: u16,
    /// The local port for the API of the tenants.
    #[arg(long, default_value_t = 18003)]
    api: u16,
    /// The local port for the questions of the replicas. Default: any free one.
    #[arg(long, default_value_t = 0)]
    questions: u16,
    /// The address at which another replica answers questions. Can be given several times.
    #[arg(long)]
    replica: Vec<SocketAddr>,
    /// The number of proxies that must have the edit of a host, besides each connected one.
    #[arg(long, default_value_t = 1)]
    min_nodes: usize,
    /// The local port for Prometheus metrics.
    #[arg(long)]
    metrics: Option<u16>,
    #[command(flatten)]
    settings: Settings,
    /// The value of `--drain-time-s` of the proxies.
    #[arg(long, default_value_t = 600)]
    drain_seconds: u32,
    /// Withhold the virtual hosts and clusters that proxies NACK, so that the changes of other tenants reach them.
    #[arg(long)]
    quarantine: bool,
    /// Send each change to the proxies with the metadata `canary: "true"` first, and to the others after this time.
    #[arg(long)]
    canary_seconds: Option<u32>,
    /// The number of proxies that must NACK a change to quarantine it or to roll it back.
    #[arg(long, default_value_t = 3)]
    quorum: usize,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let args = Args::parse();
    tracing_subscriber::fmt().init();
    let token = Token::from_file(args.state.join("token"))?;
    if let Some(port) = args.metrics {
        metrics::serve(port).await?;
    }
    let plane = start(&args)?;
    // Tenants get their errors even while no proxy is connected.
    plane.publisher().serve_group(&GROUP.to_owned());

    // A controller would write each change to the status of its object.
    let mut hosts = plane.watch_parts(translate::HOST).with_includes();
    tokio::spawn(async move {
        while let Some((host, status)) = hosts.next().await {
            println!("{host}: {status}");
        }
    });

    let tenants = args.tenants.unwrap_or_else(|| args.state.join("tenants"));
    let database = Database::open(tenants)?;
    let _follower = database.follow(plane.publisher());

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.questions)).await?;
    let mut addresses = args.replica;
    addresses.push(listener.local_addr()?);
    let questions = replicas::routes(plane.publisher().clone());
    tokio::spawn(axum::serve(listener, questions).into_future());

    let replicas = Replicas::new(addresses, Fleet::at_least(args.min_nodes));
    let api = Api::new(&plane, database, replicas);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.api)).await?;
    println!("the API is at {}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, api.routes()).into_future());

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.admin)).await?;
    println!("the fleet is at {}", listener.local_addr()?);
    tokio::spawn(
        plane
            .admin_with_commands(Commands::for_token(token))
            .serve(listener),
    );

    let (xds, incoming) = (plane.xds(), Incoming::bind(args.xds)?);
    let shutdown = xds.drain_after(shutdown_signal());
    println!("serving on {}", incoming.local_addr()?);
    let server = xds
        .transport()
        .add_service(xds.ads())
        .add_service(xds.health());
    Ok(server
        .serve_with_incoming_shutdown(incoming, shutdown)
        .await?)
}

fn start(args: &Args) -> Result<ControlPlane<Tables, String>, BoxError> {
    let store = DiskStore::open(args.state.join("state.db"))?;
    let mut steering = Steering::builder()
        .with_disk(store)
        .with_quorum(args.quorum);
    if args.quarantine {
        steering = steering.with_quarantine();
    }
    if let Some(soak) = args.canary_seconds {
        let canaries = Step::label("canary", "true").with_soak_time(seconds(soak));
        steering = steering.with_rollout(RolloutPlan::new([canaries]));
    }
    let times = SafeTimes::default().with_drain_time(seconds(args.drain_seconds));
    let translator = translate::translator(args.settings.clone());
    Ok(ControlPlane::builder(NodeCluster::default(), translator)
        // `portolan bootstrap` raises Envoy's limit for regular expressions to this value.
        .with_all_checks(RegexLimit::RAISED)
        .with_session(move |session| session.with_transitions(Transitions::Safe(times)))
        .with_steering(steering)
        .start())
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}
