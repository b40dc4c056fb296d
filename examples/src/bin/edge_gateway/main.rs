//! An edge gateway: ten services behind one listener with TLS, JWTs, rate limits, an access log, a canary, and the
//! endpoints in the proxy's own zone first.
//!
//! ```text
//! cargo run -p portolan-examples --bin edge_gateway
//! ```
//!
//! `translate.rs` has the whole translation. A built-in client prints the resources that it receives when the canary
//! gets more requests, the certificate is renewed, and a service is removed. With `--envoy PATH`, an Envoy validates
//! each configuration before it is published.
//!
//! `tests.rs` sends requests through a real Envoy:
//!
//! ```text
//! cargo test -p portolan-examples --bin edge_gateway -- --ignored
//! ```

#[cfg(test)]
mod tests;

use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan::core::node_hash::NodeLocality;
use portolan::core::well_known::{ROUTE, SECRET};
use portolan::core::{Locality, TypeUrl};
use portolan::envoy_gate::EnvoyGate;
use portolan::prelude::*;
use portolan::types::envoy::config::core::v3 as wire;
use portolan_examples::edge_gateway::services::{Certificate, DOMAIN, Gateway, ZONES};
use portolan_examples::edge_gateway::translate::translate;
use portolan_examples::{DemoClient, node};

/// Serves the configuration of an edge gateway, and changes it step by step.
#[derive(Debug, Parser)]
#[command(name = "edge_gateway")]
struct Args {
    /// Validate each configuration with this Envoy binary before it is published.
    #[arg(long, value_name = "PATH")]
    envoy: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Args::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: Args) -> Result<(), Box<dyn Error>> {
    let builder = ControlPlane::builder(NodeLocality::zone(), translate);
    let plane = match args.envoy {
        Some(envoy) => builder
            .with_gate(EnvoyGate::new(envoy))
            // Envoy starts once for each zone, which takes seconds on a busy machine.
            .with_publish_loop(|publish_loop| publish_loop.with_deadline(Duration::from_mins(1)))
            .start(),
        None => builder.start(),
    };
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));
    for zone in ZONES {
        plane.publisher().serve_group(&Locality::new("", zone, ""));
    }

    let mut gateway = Gateway::new()?;
    println!("publish {} services", gateway.services.len());
    plane.publish(gateway.clone()).await?;
    let mut proxy = DemoClient::connect(address, in_zone("proxy-1", ZONES[0])).await?;
    subscribe(&mut proxy, &ROUTE, "services").await?;
    subscribe(&mut proxy, &SECRET, DOMAIN).await?;

    println!("send 25 % of the requests for checkout to the canary");
    if let Some((percent, _)) = gateway
        .services
        .get_mut("checkout")
        .and_then(|checkout| checkout.canary.as_mut())
    {
        *percent = 25;
    }
    plane.publish(gateway.clone()).await?;
    print_next(&mut proxy).await?;

    println!("renew the certificate");
    gateway.certificate = Certificate::new()?;
    plane.publish(gateway.clone()).await?;
    print_next(&mut proxy).await?;

    println!("remove the service reviews");
    gateway.services.remove("reviews");
    plane.publish(gateway).await?;
    print_next(&mut proxy).await
}

fn in_zone(id: &str, zone: &str) -> wire::Node {
    wire::Node {
        locality: Some(wire::Locality {
            zone: zone.to_owned(),
            ..wire::Locality::default()
        }),
        ..node(id)
    }
}

async fn subscribe(
    proxy: &mut DemoClient,
    type_url: &TypeUrl,
    name: &str,
) -> Result<(), Box<dyn Error>> {
    proxy.subscribe(type_url, &[name]).await;
    print_next(proxy).await
}

async fn print_next(proxy: &mut DemoClient) -> Result<(), Box<dyn Error>> {
    let response = proxy.next().await?.ok_or("the server closed the stream")?;
    for resource in &response.resources {
        let kind = response.type_url.rsplit('.').next().unwrap_or_default();
        println!("  the proxy received {kind} {}", resource.name);
    }
    proxy.accept(&response).await;
    Ok(())
}
