//! Waits until proxies have ACKed a change, before it stops the backend that the change replaces.
//!
//! ```text
//! cargo run -p portolan-examples --bin wait_for_acks
//! ```
//!
//! A service moves twice. All three proxies ACK the first move, so its old backend can stop. Then one proxy ACKs the second move, one
//! NACKs it, and one does not answer.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::node_hash::Constant;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::translator::WaitReport;
use portolan_examples::{DemoClient, node};
use tonic::Status;

/// The group key. All proxies are in one group.
type Group = &'static str;

const PROXIES: [&str; 3] = ["accepting", "rejecting", "silent"];

/// The model is the host name of the service's backend.
fn translate(host: &&str, _: &Group, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    out.add(&build::strict_dns_cluster("cart", *host, 443))?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let plane = ControlPlane::builder(Constant::new("edge"), translate).start();
    plane.publish("blue.example").await?;

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));
    for id in PROXIES {
        let proxy = with_first_configuration(address, id).await?;
        tokio::spawn(answer_as(id, proxy));
    }

    // A disconnected proxy still uses the old backend. Without their number, a wait would accept one proxy.
    let fleet = WaitScope::all().with_min_nodes(PROXIES.len());
    let publisher = plane.publisher();

    plane.publish("green.example").await?;
    let report = publisher.wait(fleet.clone(), Duration::from_secs(10));
    decide("blue", &report.await?);

    // This wait lasts until its deadline, because one proxy does not answer.
    plane.publish("red.example").await?;
    let report = publisher.wait(fleet, Duration::from_secs(5));
    decide("green", &report.await?);
    Ok(())
}

fn decide(old_backend: &str, report: &WaitReport<Group>) {
    // This is also false if the translator has failed, or a gate has denied the change.
    if report.is_accepted() {
        println!("{old_backend} can stop: {report}");
    } else {
        println!("{old_backend} must keep running: {report}");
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
    if let Some(first_move) = proxy.next().await? {
        proxy.accept(&first_move).await;
    }
    while let Some(response) = proxy.next().await? {
        match id {
            "accepting" => proxy.accept(&response).await,
            "rejecting" => proxy.reject(&response, "no room for red").await,
            _ => {}
        }
    }
    Ok(())
}
