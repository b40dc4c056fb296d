//! Incremental translation: of 1,000 services, only the changed one is translated.
//!
//! ```text
//! cargo run -p portolan-examples --bin incremental_translator
//! ```
//!
//! A client receives all clusters. Then one service moves and another is removed; both updates name the changed
//! service. The last update does not name a service, so everything is translated. The result is unchanged, so nothing
//! is sent.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::resources::TypedResource;
use portolan::translator::{Change, IncrementalTranslator};
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan_examples::{DemoClient, node};
use tonic::Status;

/// The model: the address of each service.
type Services = BTreeMap<String, SocketAddr>;

fn cluster(name: &str, address: SocketAddr) -> Cluster {
    build::static_cluster(name, [address])
}

/// Translates all services: for a new group, or if an update does not name the changed services.
fn translate(
    services: &Services,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    println!("translating all of {} services", services.len());
    for (name, address) in services {
        out.add(&cluster(name, *address))?;
    }
    Ok(())
}

struct ChangedServices;

impl IncrementalTranslator<Services, String> for ChangedServices {
    type Error = ResourceError;
    /// The name of an added, changed or removed service.
    type Detail = String;

    /// Translates the changed services. `out` starts with the current snapshot of the group.
    fn translate_details(
        &self,
        services: &Services,
        _: &String,
        names: &[&String],
        out: &mut SnapshotBuilder,
    ) -> Result<(), ResourceError> {
        println!("translating {} of {} services", names.len(), services.len());
        for name in names {
            match services.get(*name) {
                Some(address) => out.upsert(cluster(name, *address).to_resource())?,
                None => out.remove(&CLUSTER, name),
            };
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_incremental_translator(ChangedServices)
        .start();
    let publisher = plane.publisher();

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));
    let mut client = DemoClient::connect(address, node("proxy-1")).await?;
    client.subscribe(&CLUSTER, &["*"]).await;

    let name = |number| format!("service-{number}");
    let mut services = Services::new();
    for number in 1..=1000 {
        services.insert(name(number), ([10, 0, 0, 1], 8000 + number).into());
    }
    publisher.publish(services.clone()).await?;
    print_next(&mut client).await?;

    services.insert(name(7), "10.0.0.2:8007".parse()?);
    let moved = Change::config().with_detail(name(7));
    publisher.publish_with(services.clone(), moved).await?;
    print_next(&mut client).await?;

    services.remove(&name(8));
    let removed = Change::config().with_detail(name(8));
    publisher.publish_with(services.clone(), removed).await?;
    print_next(&mut client).await?;

    for (group, report) in publisher.publish(services).await?.iter() {
        println!("{group}: {}", report.outcome);
    }
    Ok(())
}

async fn print_next(client: &mut DemoClient) -> Result<(), Status> {
    if let Some(response) = client.next().await? {
        let (sent, removed) = (response.resources.len(), response.removed_resources.len());
        println!("client received {sent} clusters, {removed} removed");
        client.accept(&response).await;
    }
    Ok(())
}
