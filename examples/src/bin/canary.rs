//! Sends each change to a canary first. A change whose health check fails never reaches the other proxy.
//!
//! ```text
//! cargo run -p portolan-examples --bin canary
//! ```
//!
//! `docs/operate/rollouts.md` describes rollouts and the quarantine for the person on call.

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use portolan::core::node_hash::Constant;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::steering::{Canary, RolloutPlan, Steering, Step};
use portolan_examples::{DemoClient, node};

/// Replaces a monitoring system.
static IS_SLOW: AtomicBool = AtomicBool::new(true);

async fn check_latency(canary: Canary) -> Result<(), String> {
    match IS_SLOW.load(Ordering::Relaxed) {
        true => Err(format!("{} is slow", canary.nodes.join(", "))),
        false => Ok(()),
    }
}

/// The model is the host of a service. The label shows it as the version of the responses.
fn translate(host: &&str, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    out.add(&build::strict_dns_cluster("cart", *host, 80))?;
    out.set_label(CLUSTER, *host);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // `Step::percent` and `Step::label` select nodes too. Real soak times are minutes.
    let first =
        Step::nodes(|node| node.id() == "canary").with_soak_time(Duration::from_millis(100));
    let plan = RolloutPlan::new([first]).with_health_check(check_latency);
    let plane = ControlPlane::builder(Constant::new("edge".to_owned()), translate)
        .with_steering(Steering::builder().with_rollout(plan))
        .start();
    plane.publish("cart-v1").await?;

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(std::future::pending::<()>()));
    let mut canary = DemoClient::connect(address, node("canary")).await?;
    let mut other = DemoClient::connect(address, node("other")).await?;
    for proxy in [&mut canary, &mut other] {
        proxy.subscribe(&CLUSTER, &["cart"]).await;
        proxy.next_update().await?;
    }

    plane.publish("cart-slow").await?;
    println!(
        "canary gets {}",
        canary.next_update().await?.system_version_info
    );
    let restored = canary.next_update().await?.system_version_info;
    let status = plane
        .steering()
        .and_then(|steering| steering.status("edge"));
    println!(
        "{}",
        status.ok_or("the group has no snapshot")?.events[0].text
    );
    println!("canary gets {restored}");

    IS_SLOW.store(false, Ordering::Relaxed);
    plane.publish("cart-v2").await?;
    println!(
        "canary gets {}",
        canary.next_update().await?.system_version_info
    );
    println!(
        "other gets {}",
        other.next_update().await?.system_version_info
    );
    Ok(())
}
