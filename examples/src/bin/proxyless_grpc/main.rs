//! Configures gRPC clients and servers without a proxy: a service in two zones, with a canary.
//!
//! ```text
//! cargo run -p portolan-examples --bin proxyless_grpc
//! ```
//!
//! The program prints the commands that start three servers and a client. Enter a number to send this percentage of the
//! calls to the canary, or an empty line to list the connected nodes.

mod service;

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;

use portolan::core::node_hash::from_fn;
use portolan::files::{GrpcBootstrap, GrpcServer};
use portolan::prelude::*;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::service::{Service, translate};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let local = |port| vec![SocketAddr::from(([127, 0, 0, 1], port))];
    let service = Service {
        name: "greeter",
        stable: [("west", local(9001)), ("east", local(9002))].into(),
        canary: [("east", local(9003))].into(),
        canary_percent: 0,
    };
    let by_zone = from_fn(|node, _peer| Ok(node.locality().zone().to_owned()));
    let translator =
        |service: &Service, zone: &String, out: &mut SnapshotBuilder| translate(service, zone, out);
    let plane = ControlPlane::builder(by_zone, translator).start();
    plane.publish(service.clone()).await?;

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let bootstraps = tempfile::tempdir()?;
    print_commands(&service, incoming.local_addr()?, bootstraps.path())?;
    let admin = TcpListener::bind("127.0.0.1:0").await?;
    println!("the fleet page is at http://{}", admin.local_addr()?);
    tokio::spawn(plane.admin().serve(admin));

    let serving = plane.serve(incoming).until(shutdown_signal());
    tokio::select! {
        result = serving => Ok(result?),
        Err(error) = follow_input(&plane, service) => Err(error),
    }
}

/// Writes a bootstrap for each process, and prints its command.
fn print_commands(
    service: &Service,
    xds: SocketAddr,
    directory: &Path,
) -> Result<(), Box<dyn Error>> {
    let mut processes = Vec::new();
    for (zone, addresses) in service.stable.iter().chain(&service.canary) {
        for address in addresses {
            processes.push((
                format!("server-{}", address.port()),
                *zone,
                format!("--serve {address}"),
            ));
        }
    }
    processes.push((
        "client".to_owned(),
        "west",
        format!("xds:///{}", service.name),
    ));
    println!("after `pip install grpcio`, run each command in a terminal of its own:");
    for (id, zone, arguments) in processes {
        let path = directory.join(format!("{id}.json"));
        let mut node = build::node(id, service.name);
        node.locality.get_or_insert_default().zone = zone.to_owned();
        let bootstrap = GrpcBootstrap::new(node, GrpcServer::new(xds.to_string()));
        std::fs::write(&path, bootstrap.to_json()?)?;
        let path = path.display();
        println!("  GRPC_XDS_BOOTSTRAP={path} python3 tests/clients/python/client.py {arguments}");
    }
    Ok(())
}

async fn follow_input(
    plane: &ControlPlane<Service, String>,
    mut service: Service,
) -> Result<(), Box<dyn Error>> {
    // A blocking task would delay the shutdown until the next line.
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin()
            .lines()
            .try_for_each(|line| sender.blocking_send(line))
    });
    println!("enter the canary's percentage, or an empty line for the status");
    while let Some(line) = lines.recv().await.transpose()? {
        match line.trim().parse() {
            Ok(percent @ 0..=100) => {
                service.canary_percent = percent;
                plane.publish(service.clone()).await?;
                println!("the canary receives {percent} % of the calls");
            }
            _ if line.is_empty() => print_status(plane),
            _ => eprintln!("{line:?} is not a number from 0 to 100"),
        }
    }
    Ok(())
}

fn print_status(plane: &ControlPlane<Service, String>) {
    println!("open streams: {}", plane.xds().streams());
    for status in plane.xds().status().nodes() {
        let state = match (status.is_rejecting(), status.is_settled()) {
            (true, _) => "NACKed a resource",
            (false, true) => "up to date",
            (false, false) => "updating",
        };
        println!(
            "  {} in {}: {state}",
            status.id(),
            status.node().locality().zone()
        );
    }
}
