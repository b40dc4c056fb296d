use std::net::SocketAddr;

use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan::prelude::build;
use portolan::types::envoy::service::discovery::v3::DeltaDiscoveryResponse;
use portolan_tests::{Delta, TestError};

/// The start of the names of clusters that clients NACK.
pub(crate) const INVALID: &str = "invalid";
/// The start of the names of clusters that clients do not answer.
const SLOW: &str = "slow";
/// The number of nodes that share a connection.
const PER_CONNECTION: usize = 50;

/// Connects these nodes, and waits until each has received a response. Their groups are then published, so that a later
/// change is a publication of its own. The streams remain open until the program ends.
pub(crate) async fn connect(server: SocketAddr, nodes: &[String]) -> Result<(), TestError> {
    for nodes in nodes.chunks(PER_CONNECTION) {
        let channel = portolan_tests::connect(server).await?;
        for node in nodes {
            let mut stream = Delta::open(channel.clone(), node, &[CLUSTER, LISTENER]).await?;
            stream.subscribe(&ENDPOINT, &["*"]);
            stream.subscribe(&ROUTE, &["*"]);
            let first = stream.next().await?;
            answer(&stream, &first);
            tokio::spawn(follow(stream));
        }
    }
    Ok(())
}

/// Connects these nodes to a server that groups them by their clusters.
pub(crate) async fn join(server: SocketAddr, nodes: &[String]) -> Result<(), TestError> {
    let channel = portolan_tests::connect(server).await?;
    for id in nodes {
        let node = build::node(id, crate::group_of(id));
        let mut stream = Delta::open_as(channel.clone(), node, &[CLUSTER, LISTENER]).await?;
        stream.subscribe(&ENDPOINT, &["*"]);
        if id.ends_with("-tls") {
            stream.subscribe(&SECRET, &[INVALID]);
        }
        tokio::spawn(follow(stream));
    }
    Ok(())
}

async fn follow(mut stream: Delta) {
    while let Ok(Some(response)) = stream.responses.message().await {
        answer(&stream, &response);
    }
}

fn answer(stream: &Delta, response: &DeltaDiscoveryResponse) {
    if response.type_url == SECRET.as_str() && !response.resources.is_empty() {
        return stream.nack(response, "the key is not valid");
    }
    if response.type_url != CLUSTER.as_str() {
        return stream.ack(response);
    }
    let mut names = response.resources.iter().map(|resource| &resource.name);
    if let Some(name) = names.clone().find(|name| name.starts_with(INVALID)) {
        stream.nack(response, &format!("cluster {name} is not valid"));
    } else if !names.any(|name| name.starts_with(SLOW)) {
        stream.ack(response);
    }
}
