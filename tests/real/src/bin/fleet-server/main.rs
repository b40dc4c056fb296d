//! A control plane with clients in the same process, for the tests in `tests/real/page` and `tests/real/status`.
//!
//! It prints the addresses of the fleet page, of xDS and of the metrics. Then it reads commands from standard input, each a
//! list in JSON, and prints `done` after each:
//!
//! | command | effect |
//! |---|---|
//! | `["publish", GROUP, CLUSTER…]` | replaces the clusters of a group |
//! | `["try", GROUP, CLUSTER…]` | the same for a model that the loop may not publish |
//! | `["confirm", GROUP]` | confirms a denied deletion |
//! | `["rollback", GROUP]`, `["release", GROUP]` | rolls a group back to its first configuration, and ends that |
//! | `["source", STATE]` | makes the source `away`, `invalid`, `silent` or `current` |
//! | `["store", STATE]` | lets the decision store work, unless the state is `fails` |
//! | `["connect", NODE…]` | connects nodes. The group of a node is its id up to the last `-` |
//! | `["join", ADDRESS, NODE…]` | connects nodes to another xDS server, and waits for no response |
//! | `["replica", NAME, ADDRESS]` | adds the nodes of another replica to the page |
//!
//! Clusters whose name starts with `invalid` have an invalid field, and clients NACK them. If the name starts with `slow`,
//! clients do not answer. A node whose id ends in `-tls` requests the secret `invalid`, and NACKs it.
//! The group `grpc` has a listener for gRPC clients. The translator `fails`, `panics` or `hangs`
//! for a cluster with this name. The cluster `missing` has only a route, and `torn` a malformed body. A cluster has as
//! many endpoints as a number after `*` in its name, or else one. The route to `slashless` matches no request.

mod client;
mod faults;

use std::collections::BTreeMap;
use std::future::pending;
use std::net::Ipv4Addr;

use axum::Router;
use clap::Parser;
use metrics_exporter_prometheus::PrometheusBuilder;
use portolan::admin::{Commands, Replica, Token};
use portolan::consistency::Checks;
use portolan::consistency::schema::RegexLimit;
use portolan::core::well_known::CLUSTER;
use portolan::core::{NodeHash, Resource};
use portolan::prelude::*;
use portolan::steering::{MemoryStore, RolloutPlan, Steering, Until};
use portolan::translator::{BoxError, Follower, MassDeletionGuard};
use portolan::types::prost_types::Duration;
use portolan_tests::TestError;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::faults::{ByName, Source, Store};

#[derive(Debug, Parser)]
struct Args {
    /// The port of the fleet page. By default a free one.
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Roll changes out without ever completing, and quarantine NACKed resources.
    #[arg(long)]
    steering: bool,
    /// Use every kind of gate, and allow rollbacks.
    #[arg(long, conflicts_with = "steering")]
    guarded: bool,
    /// Run all checks, which also find settings without effect.
    #[arg(long)]
    all_checks: bool,
    /// Close the connection of a client that does not answer after 7 s instead of 50 s.
    #[arg(long)]
    short_keepalive: bool,
}

/// The clusters of each group.
type Clusters = BTreeMap<String, Vec<String>>;

#[tokio::main]
async fn main() -> Result<(), TestError> {
    let args = Args::parse();
    let recorder = PrometheusBuilder::new()
        .set_buckets(&[0.01, 0.1, 1.0, 10.0, 60.0])?
        .install_recorder()?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let metrics = listener.local_addr()?;
    let render = move || async move { recorder.render() };
    tokio::spawn(axum::serve(listener, Router::new().fallback(render)).into_future());

    let by_prefix = NodeId::default().map(|id: String| group_of(&id).to_owned());
    // The tests need clients that receive invalid resources.
    let only_warn = Checks::new(portolan::resources::EnvoyReferences::default());
    let mut plane = ControlPlane::builder(by_prefix, translate).with_checks(only_warn);
    let (store, fails) = watch::channel(false);
    let steering = Steering::builder().with_decisions(Store(MemoryStore::default(), fails));
    if args.steering {
        let plan = RolloutPlan::new([]).with_health_check(|_| pending());
        plane = plane.with_steering(steering.with_rollout(plan).with_quarantine());
    } else if args.guarded {
        let guard = MassDeletionGuard::default().with_max_endpoint_percent(50);
        plane = plane
            .with_steering(steering)
            .with_checks(Checks::strict())
            .with_gate(ByName)
            .with_publish_loop(|publish_loop| publish_loop.with_mass_deletion_guard(guard));
    }
    if args.all_checks {
        plane = plane.with_all_checks(RegexLimit::RAISED);
    }
    let plane = plane.start();
    let (source, state) = watch::channel(String::new());
    let follower = Follower::spawn("services", Source(state), drop);
    plane.publisher().show_source(&follower);
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let xds = incoming.local_addr()?;
    let mut serve = plane.serve(incoming);
    if args.short_keepalive {
        let [interval, timeout] = [1, 6].map(std::time::Duration::from_secs);
        let transport = plane
            .xds()
            .transport()
            .http2_keepalive_interval(Some(interval));
        serve = serve.with_transport(transport.http2_keepalive_timeout(Some(timeout)));
    }
    tokio::spawn(serve.until(pending::<()>()));

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.port)).await?;
    println!("http://{}/ {xds} {metrics}", listener.local_addr()?);
    let (replicas, listed) = watch::channel(Vec::new());
    let commands = Commands::for_token(Token::new("the-token-of-the-operators")?);
    let admin = plane.admin_with_commands(commands).with_replica("test");
    let admin = admin.with_replicas(move || listed.borrow().clone());
    tokio::spawn(admin.serve(listener));

    let mut clusters = Clusters::new();
    // This blocks only the main thread. The control plane and the clients run on others.
    for line in std::io::stdin().lines() {
        let line = line?;
        let command: Vec<String> = serde_json::from_str(&line)?;
        match command.split_first() {
            Some((name, [state])) if name == "source" => drop(source.send_replace(state.clone())),
            Some((name, [state])) if name == "store" => drop(store.send_replace(state == "fails")),
            Some((name, nodes)) if name == "connect" => client::connect(xds, nodes).await?,
            Some((name, [address, nodes @ ..])) if name == "join" => {
                client::join(address.parse()?, nodes).await?
            }
            Some((name, [replica, address])) if name == "replica" => {
                let replica = Replica::new(replica.as_str(), address)?;
                replicas.send_modify(|replicas| replicas.push(replica));
            }
            _ => change(&plane, &mut clusters, &command).await?,
        }
        println!("done");
    }
    Ok(())
}

/// Runs a command that changes the model or the decisions.
async fn change(
    plane: &ControlPlane<Clusters, String>,
    clusters: &mut Clusters,
    command: &[String],
) -> Result<(), TestError> {
    let steering = plane.steering().ok_or("there is no steering");
    match command {
        [name, group, names @ ..] if name == "publish" || name == "try" => {
            clusters.insert(group.clone(), names.to_vec());
            let result = plane.publish(clusters.clone()).await;
            if name == "publish" {
                result?;
            }
        }
        [name, group] if name == "confirm" => plane.publisher().confirm_deletion(group).await?,
        [name, group] if name == "rollback" => {
            let status = steering?.status(group).ok_or("there is no such group")?;
            let first = status.history.last().ok_or("the group has no history")?;
            steering?.rollback(group, first.id, Until::Released).await?;
        }
        // While the store fails, this replica obeys the command and returns an error.
        [name, group] if name == "release" => drop(steering?.release(group).await),
        _ => return Err(format!("unknown command: {command:?}").into()),
    }
    Ok(())
}

fn group_of(id: &str) -> &str {
    id.rsplit_once('-').map_or(id, |(group, _)| group)
}

/// A listener with a route to each cluster.
fn translate(model: &Clusters, group: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let clusters = model.get(group).map_or(&[][..], Vec::as_slice);
    let clusters = clusters
        .iter()
        .map(|name| name.split_once('*').unwrap_or((name, "1")));
    let routes = clusters.clone().map(|(name, _)| match name {
        "slashless" => build::prefix_route(name, name),
        _ => build::prefix_route(format!("/{name}/"), name),
    });
    let all = build::virtual_host("all", ["*"], routes);
    let address = (Ipv4Addr::LOCALHOST, 0).into();
    let listener = match group.as_str() {
        "grpc" => build::api_listener("ingress", &build::http_connection_manager("routes")),
        _ => build::http_listener("ingress", address, "routes"),
    };
    out.add(&listener)?
        .add(&build::route_configuration("routes", [all]))?;
    for (name, endpoints) in clusters {
        match name {
            "fails" => return Err("the service \"cart\" has no port".into()),
            "panics" => panic!("index out of bounds"),
            "hangs" => loop {
                std::thread::park();
            },
            "missing" => continue,
            "torn" => {
                out.insert(Resource::builder(CLUSTER, name, &b"\x0a\x04to"[..]))?;
                continue;
            }
            _ => {}
        }
        let mut cluster = build::eds_cluster(name);
        if name.starts_with(client::INVALID) {
            cluster.connect_timeout = Some(Duration::default());
        }
        let ports = (9..).take(endpoints.parse()?);
        let endpoints = ports.map(|port| (Ipv4Addr::LOCALHOST, port).into());
        out.add(&cluster)?
            .add(&build::assignment(name, endpoints))?;
    }
    Ok(())
}
