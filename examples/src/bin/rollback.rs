//! Rolls a bad change back, and keeps it away from the proxies when the source provides it again.
//!
//! ```text
//! cargo run -p portolan-examples --bin rollback
//! ```
//!
//! `docs/operate/rollback.md` describes the procedure for the person on call.

use std::error::Error;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::steering::{Steering, Until};
use portolan_examples::{DemoClient, node};

/// The model is the host of a service. The label shows it as the version of the responses.
fn translate(host: &&str, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    out.add(&build::strict_dns_cluster("cart", *host, 80))?;
    out.set_label(CLUSTER, *host);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_steering(Steering::builder())
        .start();
    let steering = plane.steering().ok_or("steering is off")?;
    let status = || steering.status("edge").ok_or("the group has no snapshot");

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(std::future::pending::<()>()));
    let mut proxy = DemoClient::connect(address, node("edge")).await?;
    proxy.subscribe(&CLUSTER, &["cart"]).await;

    plane.publish("cart-v1").await?;
    println!(
        "first model: {}",
        proxy.next_update().await?.system_version_info
    );
    plane.publish("cart-v2").await?;
    println!(
        "bad change: {}",
        proxy.next_update().await?.system_version_info
    );

    // The history starts with the model.
    let previous = status()?.history[1].id;
    steering
        .rollback("edge", previous, Until::ModelChanges)
        .await?;
    println!(
        "after the rollback: {}",
        proxy.next_update().await?.system_version_info
    );

    plane.publish("cart-v3").await?;
    println!(
        "corrected model: {}",
        proxy.next_update().await?.system_version_info
    );

    plane.publish("cart-v2").await?;
    println!("bad change again: {}", status()?.events[0].text);

    steering.release("edge").await?;
    println!(
        "after the release: {}",
        proxy.next_update().await?.system_version_info
    );
    Ok(())
}
