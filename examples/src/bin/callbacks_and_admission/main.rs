//! Admission control with an inventory of nodes, and two observers for stream events.
//!
//! ```text
//! cargo run -p portolan-examples --bin callbacks_and_admission
//! ```
//!
//! The server denies a client that is not in the inventory. A second client is admitted: it ACKs the first response and
//! NACKs the second, and the server sends a correction. Then the node is removed from the inventory, and the server
//! closes the stream at the next request. One observer prints the events, the other counts NACKs.

mod observers;

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;

use portolan::core::StreamError;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::server::{Admission, AdmissionRequest};
use portolan_examples::{DemoClient, node};
use tokio::sync::RwLock;

use crate::observers::{Nacks, Print};

/// The registered nodes. The lookup is asynchronous, like a database query.
#[derive(Debug)]
struct Inventory(RwLock<BTreeSet<&'static str>>);

impl Admission for Inventory {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        match request.node().id() {
            id if self.0.read().await.contains(id) => Ok(()),
            id => Err(StreamError::denied(format!(
                "no node {id:?}; register it first"
            ))),
        }
    }
}

/// Builds a cluster for each name in the model.
fn clusters(
    names: &Vec<&'static str>,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for name in names {
        out.add(&build::strict_dns_cluster(*name, "example.org", 443))?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let inventory = Arc::new(Inventory(RwLock::new(["edge-1"].into())));
    let nacks = Arc::new(Nacks::default());
    let plane = ControlPlane::builder(NodeId::default(), clusters)
        .with_admission(Arc::clone(&inventory))
        .with_server(|server| server.with_admission_per_request(true))
        .with_callbacks(Print)
        .with_callbacks(Arc::clone(&nacks))
        .start();
    plane.publish(vec!["cart"]).await?;
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));

    let mut stranger = DemoClient::connect(address, node("edge-2")).await?;
    stranger.subscribe(&CLUSTER, &["*"]).await;
    if let Err(status) = stranger.next().await {
        println!("edge-2 was denied: {}", status.message());
    }

    let mut client = DemoClient::connect(address, node("edge-1")).await?;
    client.subscribe(&CLUSTER, &["*"]).await;
    if let Some(response) = client.next().await? {
        client.accept(&response).await;
    }
    plane.publish(vec!["cart", "search"]).await?;
    if let Some(response) = client.next().await? {
        client.reject(&response, "search is down").await;
    }
    plane.publish(vec!["cart"]).await?;
    if let Some(response) = client.next().await? {
        inventory.0.write().await.clear();
        client.accept(&response).await;
    }
    if let Err(status) = client.next().await {
        println!("edge-1 was disconnected: {}", status.message());
    }
    plane.xds().drained().await;
    println!("NACKs: {}", nacks.count());
    Ok(())
}
