//! A control plane with clients in the same process, for the tests in `tests/page` and `tests/status`.
//!
//! It prints the addresses of the fleet page, of xDS and of the metrics. Then it reads commands from standard input, each a
//! list in JSON, and prints `done` after each:
//!
//! | command | effect |
//! |---|---|
//! | `["publish", GROUP, CLUSTER…]` | replaces the clusters of a group |
//! | `["connect", NODE…]` | connects nodes. The group of a node is its id up to the last `-` |
//! | `["replica", NAME, ADDRESS]` | adds the nodes of another replica to the page |
//!
//! Clusters whose name starts with `invalid` have an invalid field, and clients NACK them. If the name starts with `slow`,
//! clients do not answer. The group `grpc` has a listener for gRPC clients.

mod client;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::net::Ipv4Addr;

use axum::Router;
use clap::Parser;
use metrics_exporter_prometheus::PrometheusBuilder;
use portolan::admin::Replica;
use portolan::core::NodeHash;
use portolan::prelude::*;
use portolan::steering::{RolloutPlan, Steering};
use portolan::translator::{BoxError, Feed, ModelSource};
use portolan::types::prost_types::Duration;
use portolan_tests::TestError;
use tokio::net::TcpListener;
use tokio::sync::watch;

#[derive(Debug, Parser)]
struct Args {
    /// The port of the fleet page. By default a free one.
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Roll changes out without ever completing, and quarantine NACKed resources.
    #[arg(long)]
    steering: bool,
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
    let mut plane = ControlPlane::builder(by_prefix, translate);
    if args.steering {
        let plan = RolloutPlan::new([]).with_health_check(|_| pending());
        plane = plane.with_steering(Steering::builder().with_rollout(plan).with_quarantine());
    }
    let plane = plane.start();
    let _source = plane.publisher().follow("silent", Silent);
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let xds = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(pending::<()>()));

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.port)).await?;
    println!("http://{}/ {xds} {metrics}", listener.local_addr()?);
    let (replicas, listed) = watch::channel(Vec::new());
    let admin = plane.admin().with_replica("test");
    let admin = admin.with_replicas(move || listed.borrow().clone());
    tokio::spawn(admin.serve(listener));

    let mut clusters = Clusters::new();
    // This blocks only the main thread. The control plane and the clients run on others.
    for line in std::io::stdin().lines() {
        let line = line?;
        let command: Vec<String> = serde_json::from_str(&line)?;
        match command.split_first() {
            Some((name, [group, names @ ..])) if name == "publish" => {
                clusters.insert(group.clone(), names.to_vec());
                plane.publish(clusters.clone()).await?;
            }
            Some((name, nodes)) if name == "connect" => client::connect(xds, nodes).await?,
            Some((name, [replica, address])) if name == "replica" => {
                let replica = Replica::new(replica.as_str(), address)?;
                replicas.send_modify(|replicas| replicas.push(replica));
            }
            _ => return Err(format!("unknown command: {line}").into()),
        }
        println!("done");
    }
    Ok(())
}

/// A source that never responds, so that the metrics have a lag.
struct Silent;

impl ModelSource for Silent {
    type Model = Clusters;

    async fn watch(&mut self, _: &mut Feed<Clusters>) -> Result<Infallible, BoxError> {
        pending().await
    }
}

fn group_of(id: &str) -> &str {
    id.rsplit_once('-').map_or(id, |(group, _)| group)
}

/// A listener with a route to each cluster.
fn translate(
    model: &Clusters,
    group: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let clusters = model.get(group).map_or(&[][..], Vec::as_slice);
    let routes = clusters
        .iter()
        .map(|name| build::prefix_route(format!("/{name}/"), name));
    let all = build::virtual_host("all", ["*"], routes);
    let address = (Ipv4Addr::LOCALHOST, 0).into();
    let listener = match group.as_str() {
        "grpc" => build::api_listener("ingress", &build::http_connection_manager("routes")),
        _ => build::http_listener("ingress", address, "routes"),
    };
    out.add(&listener)?
        .add(&build::route_configuration("routes", [all]))?;
    for name in clusters {
        let mut cluster = build::eds_cluster(name);
        if name.starts_with(client::INVALID) {
            cluster.connect_timeout = Some(Duration::default());
        }
        let endpoint = (Ipv4Addr::LOCALHOST, 9).into();
        out.add(&cluster)?
            .add(&build::assignment(name, [endpoint]))?;
    }
    Ok(())
}
