//! A custom node hash: groups nodes by role and region. Each group has its own snapshot.
//!
//! ```text
//! cargo run -p portolan-examples --bin custom_node_hash
//! ```
//!
//! Four clients connect. The role comes from the node metadata, or from `node.cluster` if the metadata has none. Two
//! clients have the same role and region, so they share a group, which is translated once. The last client has no role:
//! the server denies it with an error that names the missing field.

use std::error::Error;
use std::net::SocketAddr;

use portolan::core::NodeHash;
use portolan::core::node_hash::{NodeCluster, NodeLocality, NodeMetadata};
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::types::envoy::config::core::v3 as wire;
use portolan::types::prost_types::{Struct, Value, value::Kind};
use portolan_examples::DemoClient;
use tonic::Status;

/// The group key. Any type that can be a map key works.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Fleet {
    role: String,
    region: String,
}

/// Computes the group key of a node.
fn by_fleet() -> impl NodeHash<Key = Fleet> {
    let role = NodeMetadata::new("role").or(NodeCluster::default());
    (role, NodeLocality::region()).map(|(role, place)| Fleet {
        role,
        region: place.region().to_owned(),
    })
}

/// The model: each fleet has one instance of these hosts.
struct Hosts(Vec<&'static str>);

fn translate(model: &Hosts, fleet: &Fleet, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    let Fleet { role, region } = fleet;
    for host in &model.0 {
        let name = format!("{role}-{host}.{region}.example.org");
        out.add(&build::strict_dns_cluster(&name, &name, 443))?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let plane = ControlPlane::builder(by_fleet(), translate).start();
    plane.publish(Hosts(vec!["cart", "search"])).await?;

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));

    for node in [
        node("n1", "", "eu", Some("ingress")),
        node("n2", "ignored", "eu", Some("ingress")),
        node("n3", "egress", "us", None),
        node("n4", "", "us", None),
    ] {
        let id = node.id.clone();
        match clusters_of(node, address).await {
            Ok(clusters) => println!("{id} received {}", clusters.join(", ")),
            Err(status) => println!("{id} was denied: {}", status.message()),
        }
    }
    println!("groups: {:?}", plane.snapshots().groups());
    Ok(())
}

/// A node as in the client's bootstrap.
fn node(id: &str, cluster: &str, region: &str, role: Option<&str>) -> wire::Node {
    let role = role.map(|role| Value::from(Kind::StringValue(role.to_owned())));
    let fields = role.map(|role| ("role".to_owned(), role));
    wire::Node {
        id: id.to_owned(),
        cluster: cluster.to_owned(),
        locality: Some(wire::Locality {
            region: region.to_owned(),
            ..wire::Locality::default()
        }),
        metadata: Some(Struct {
            fields: fields.into_iter().collect(),
        }),
        ..wire::Node::default()
    }
}

/// The names of the clusters that a node receives.
async fn clusters_of(node: wire::Node, server: SocketAddr) -> Result<Vec<String>, Status> {
    let mut client = DemoClient::connect(server, node).await?;
    client.subscribe(&CLUSTER, &["*"]).await;
    let response = client
        .next()
        .await?
        .ok_or_else(|| Status::cancelled("the server closed the stream"))?;
    Ok(response
        .resources
        .into_iter()
        .map(|cluster| cluster.name)
        .collect())
}
