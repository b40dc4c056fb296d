//! Starts a Kubernetes API server, a [control plane](gateway) and a simulated node. Changes an `EndpointSlice` and a
//! custom resource, and prints how long each change takes to reach the node. Then adds an invalid route, and prints the
//! status of both routes.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::Parser;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use portolan::prelude::*;
use portolan::translator::BoxError;
use portolan_adapter_examples::gateway::{self, Gateway, State};
use portolan_adapter_examples::local::{ApiServer, SimulatedNode};
use portolan_replicas::Replica;
use serde_json::json;
use tokio::net::TcpListener;

/// A gateway for the Routes in the namespace `default`. Without options, it demonstrates itself on an API server of its own.
#[derive(Debug, Parser)]
struct Args {
    /// Follow the cluster of this file until Ctrl-C. Apply `route-crd.yaml` first.
    #[arg(long, value_name = "PATH")]
    kubeconfig: Option<PathBuf>,
    /// The address for xDS.
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "127.0.0.1:18000",
        requires = "kubeconfig"
    )]
    listen: SocketAddr,
    /// The address of the fleet page.
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "127.0.0.1:18001",
        requires = "kubeconfig"
    )]
    page: SocketAddr,
    /// The address on which the proxies receive requests.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:10000")]
    ingress: SocketAddr,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let args = Args::parse();
    let Some(kubeconfig) = &args.kubeconfig else {
        return demonstrate(args.ingress).await;
    };
    tracing_subscriber::fmt::init();
    let gateway = Gateway::start(&client(kubeconfig).await?, args.ingress);
    let serve = gateway.plane.serve(Incoming::bind(args.listen)?);
    let page = TcpListener::bind(args.page).await?;
    tokio::select! {
        served = serve.until(shutdown_signal()) => Ok(served?),
        failed = gateway.plane.admin().serve(page) => Ok(failed?),
    }
}

/// In a pod, use `Client::try_default` instead.
async fn client(kubeconfig: &Path) -> Result<Client, BoxError> {
    let file = Kubeconfig::read_from(kubeconfig)?;
    let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
    Ok(config.try_into()?)
}

async fn demonstrate(ingress: SocketAddr) -> Result<(), BoxError> {
    let server = ApiServer::start().await?;
    server.permit_gateway().await?;
    let gateway = Gateway::start(&client(&server.kubeconfig()).await?, ingress);
    gateway.source.loaded().await;
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = Replica::new("127.0.0.1", incoming.local_addr()?.port());
    tokio::spawn(
        gateway
            .plane
            .serve(incoming)
            .until(std::future::pending::<()>()),
    );

    let node = SimulatedNode::start("proxy", "edge", &[address]);
    for (service, port) in [("web", 8080), ("web", 8081), ("shop", 9090)] {
        server.put_endpoint(service, port).await?;
        server
            .put_route("all", json!({"prefix": "/", "service": service}))
            .await?;
        let time = node.routes_to(service, port).await?;
        println!("the node routes to {service} on port {port} after {time:.0?}");
    }
    server
        .put_route("typo", json!({"regex": "/(cart", "service": "shop"}))
        .await?;
    for (name, state) in [("all", State::Accepted), ("typo", State::Invalid)] {
        let gateway::Status { message, .. } = server.route_in(name, state).await?;
        println!("the route {name} is {state:?}: {message}");
    }
    println!("the source is {}", gateway.source.status());
    Ok(())
}
