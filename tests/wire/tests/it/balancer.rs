//! The settings of the balancer, with real connections.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use portolan::prelude::*;
use portolan_replicas::{Balancer, Replica, rank};
use portolan_tests::{Delta, TestError, connect};
use tokio::time::{self, sleep};

const NODES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// The replica with all nodes, and one without any.
fn replicas() -> [Replica; 2] {
    [Replica::new("127.0.0.1", 1), Replica::new("127.0.0.1", 2)]
}

/// The nodes that are still connected after the first step that can move any.
async fn nodes_after_a_step(configure: fn(Balancer) -> Balancer) -> Result<Vec<String>, TestError> {
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    let xds = XdsServer::builder(Arc::new(reader)).build();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    let mut balancer = configure(Balancer::new(&xds, incoming.connections()));
    tokio::spawn(xds.serve(incoming).until(pending::<()>()));

    let mut clients = Vec::new();
    for node in NODES {
        let _ = writer.set(&node.to_owned(), Snapshot::empty());
        let mut client = Delta::open(connect(address).await?, node, &[well_known::CLUSTER]).await?;
        client.accept().await?;
        clients.push(client);
    }

    // The rest needs no network. The other replica takes clients 10 s after the first step.
    time::pause();
    let [own, other] = replicas();
    for pause in [10, 2] {
        balancer.balance(&own, &[(other.clone(), 0)]);
        sleep(Duration::from_secs(pause)).await;
    }
    time::resume();

    let mut connected = Vec::new();
    for node in xds.status().nodes() {
        if !node.streams().is_empty() {
            connected.push(node.id().to_owned());
        }
    }
    connected.sort();
    Ok(connected)
}

#[tokio::test]
async fn max_moves_limits_the_connections_that_a_step_closes() -> Result<(), TestError> {
    let by_default = nodes_after_a_step(|balancer| balancer).await?;
    assert_eq!(by_default.len(), NODES.len() / 2);
    let with_one = nodes_after_a_step(|balancer| balancer.with_max_moves(1)).await?;
    assert_eq!(with_one.len(), NODES.len() - 1);
    let with_zero = nodes_after_a_step(|balancer| balancer.with_max_moves(0)).await?;
    assert_eq!(with_zero, NODES);
    Ok(())
}

#[tokio::test]
async fn with_owners_a_replica_keeps_exactly_the_nodes_of_its_own_groups() -> Result<(), TestError>
{
    let replicas = replicas();
    let mut owned = NODES.to_vec();
    owned.retain(|group| *rank(&replicas, group)[0] == replicas[0]);
    assert_ne!(
        owned.len(),
        NODES.len() / 2,
        "a move by load could give the same result"
    );

    let kept =
        nodes_after_a_step(|balancer| balancer.with_owners(|node| node.id().to_owned())).await?;
    assert_eq!(kept, owned);
    Ok(())
}
