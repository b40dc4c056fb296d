//! A mesh with a group for each sidecar, in which a change costs only the translation of the changed object.
//!
//! ```text
//! cargo run -p portolan-examples --bin sidecar_mesh
//! ```
//!
//! Each of 200 workloads calls 5 of 100 services. One service moves; then another one becomes invalid, and keeps its last good
//! cluster while other changes go on. `cargo xtask interop` runs the same translator with real Envoys.

mod translate;

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::well_known::ENDPOINT;
use portolan::prelude::*;
use portolan::tracked::{Tables, Tracked};
use portolan_examples::{DemoClient, node};

use crate::translate::{SERVICE, SERVICES, Service, WORKLOADS, Workload, sidecar};

fn service(port: u16, ca_file: Option<&str>) -> Service {
    Service {
        endpoints: vec![SocketAddr::from(([127, 0, 0, 1], port))],
        ca_file: ca_file.map(str::to_owned),
    }
}

fn mesh() -> Tables {
    let name = |number: u16| format!("service-{}", number % 100);
    let workload = |number| Workload {
        port: 15001,
        calls: (number..number + 5).map(name).collect(),
    };
    let mut model = Tables::new();
    model.replace(
        SERVICES,
        (0..100).map(|n| (name(n), service(9000 + n, None))),
    );
    model.replace(
        WORKLOADS,
        (0..200).map(|n| (format!("pod-{n}"), workload(n))),
    );
    model
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let plane = ControlPlane::builder(NodeId::default(), Tracked::new(sidecar)).start();
    let (model, publisher) = (mesh(), plane.publisher());
    // Only one sidecar connects here, so the other groups are registered.
    for (pod, _) in model.entries(WORKLOADS, "") {
        publisher.serve_group(&pod.to_owned());
    }
    let reports = plane.publish(model).await?;
    println!("published for {} sidecars", reports.iter().count());

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));
    let mut client = DemoClient::connect(address, node("pod-0")).await?;
    client
        .subscribe(&ENDPOINT, &["service-0", "service-1"])
        .await;
    client.next_update().await?;

    let moved = plane.edit(|model| model.insert(SERVICES, "service-0", service(8080, None)));
    println!(
        "service-0 moved: {} sidecars affected",
        moved.await?.iter().count()
    );
    client.next_update().await?;
    publisher
        .wait(WaitScope::all(), Duration::from_secs(10))
        .await?;
    println!("service-0: {}", plane.part_status(SERVICE, "service-0"));

    let edit = plane.edit(|model| {
        model.insert(SERVICES, "service-0", service(8081, None));
        model.insert(SERVICES, "service-1", service(9001, Some("ca.pem")));
    });
    // The edit succeeds, because each sidecar gets the other changes.
    if let Some(report) = edit.await?.get(&"pod-0".to_owned()) {
        report
            .failed_parts
            .iter()
            .for_each(|error| println!("kept: {error}"));
    }
    for resource in client.next_update().await?.resources {
        println!("pod-0 received the endpoints of {}", resource.name);
    }
    Ok(())
}
