//! Restarts while the source of the model is unreachable, and serves the last snapshot from the disk.
//!
//! ```text
//! cargo run -p portolan-examples --bin restart_without_source
//! ```
//!
//! `docs/operate/restart.md` describes this state for the person on call.

use std::error::Error;
use std::path::Path;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::steering::{DiskStore, Steering, StoreError};
use portolan_examples::{DemoClient, node};

/// The model is the number of services.
fn translate(services: &usize, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    for number in 0..*services {
        out.add(&build::strict_dns_cluster(
            format!("service-{number}"),
            "example.org",
            443,
        ))?;
    }
    Ok(())
}

fn start(file: &Path) -> Result<ControlPlane<usize, String>, StoreError> {
    let steering = Steering::builder().with_disk(DiskStore::open(file)?);
    Ok(ControlPlane::builder(NodeId::default(), translate)
        .with_steering(steering)
        .start())
}

/// Each run has a runtime of its own, and only the file remains of it.
fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("state.db");
    first_run(&file)?;
    second_run(&file)
}

#[tokio::main]
async fn first_run(file: &Path) -> Result<(), Box<dyn Error>> {
    let plane = start(file)?;
    // The group is translated and stored although it has no nodes.
    plane.publisher().serve_group(&"edge".to_owned());
    plane.publish(30).await?;
    Ok(())
}

#[tokio::main]
async fn second_run(file: &Path) -> Result<(), Box<dyn Error>> {
    let plane = start(file)?;
    let report = || {
        for status in plane.steering().into_iter().flat_map(Steering::statuses) {
            println!(
                "{} is restored from the disk: {}",
                status.name, status.is_restored
            );
        }
    };

    // Serve before connecting to the source.
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(std::future::pending::<()>()));
    let mut proxy = DemoClient::connect(address, node("edge")).await?;
    proxy.subscribe(&CLUSTER, &["*"]).await;
    println!(
        "a new proxy gets {} clusters",
        proxy.next_update().await?.resources.len()
    );
    report();

    if let Err(error) = plane.publish(2).await {
        println!("the source provides an incomplete model: {error}");
    }

    plane.publish(31).await?;
    for resource in proxy.next_update().await?.resources {
        println!(
            "the source has recovered, and the proxy gets {}",
            resource.name
        );
    }
    report();
    Ok(())
}
