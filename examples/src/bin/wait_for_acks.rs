//! Waits until proxies have answered a change, and prints which of them ACKed, NACKed or did not answer.
//!
//! ```text
//! cargo run -p portolan-examples --bin wait_for_acks
//! ```
//!
//! Three proxies ACK the first configuration. Then one ACKs the second configuration, one NACKs it, and one does not
//! answer. A wait for the first two ends when both have answered. A wait for all three ends with its timeout.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::node_hash::Constant;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::translator::{WaitReport, WaitScope};
use portolan_examples::{DemoClient, node};
use tonic::Status;

/// The group key. All proxies are in one group.
type Group = &'static str;

/// Builds a cluster for each name in the model.
fn clusters(
    names: &Vec<&'static str>,
    _: &Group,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for name in names {
        out.add(&build::strict_dns_cluster(*name, "example.org", 443))?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let plane = ControlPlane::builder(Constant::new("edge"), clusters).start();
    plane.publish(vec!["cart"]).await?;

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));
    for id in ["accepting", "rejecting", "silent"] {
        let proxy = with_first_configuration(address, id).await?;
        tokio::spawn(answer_as(id, proxy));
    }

    plane.publish(vec!["cart", "search"]).await?;
    let publisher = plane.publisher();
    let two = WaitScope::nodes(["accepting", "rejecting"]);
    print(&publisher.wait(two, Duration::from_secs(10)).await?);
    let all = WaitScope::all();
    print(&publisher.wait(all, Duration::from_millis(100)).await?);
    Ok(())
}

fn print(report: &WaitReport<Group>) {
    println!("ACKed by all: {}", report.is_accepted());
    // If the translation fails or a gate rejects the snapshot, the change is not published.
    for (group, failed) in report.not_published() {
        println!("  {group} was not published: {:?}", failed.report());
    }
    for (_, node, outcome) in report.nodes() {
        println!("  {node}: {outcome}");
    }
}

async fn with_first_configuration(server: SocketAddr, id: &str) -> Result<DemoClient, Status> {
    let mut proxy = DemoClient::connect(server, node(id)).await?;
    proxy.subscribe(&CLUSTER, &["*"]).await;
    if let Some(response) = proxy.next().await? {
        proxy.accept(&response).await;
    }
    Ok(proxy)
}

async fn answer_as(id: &'static str, mut proxy: DemoClient) -> Result<(), Status> {
    while let Some(response) = proxy.next().await? {
        match id {
            "accepting" => proxy.accept(&response).await,
            "rejecting" => proxy.reject(&response, "no room for search").await,
            _ => {}
        }
    }
    Ok(())
}
