//! Starts a Kubernetes API server, a [control plane](gateway) and a simulated node. Changes an `EndpointSlice` and a
//! custom resource, and prints how long each change takes to reach the node.

use kube::runtime::watcher::Config;
use portolan::prelude::*;
use portolan::translator::BoxError;
use portolan_adapter_examples::gateway;
use portolan_adapter_examples::local::{ApiServer, SimulatedNode};
use portolan_replicas::Replica;
use serde_json::json;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let server = ApiServer::start().await?;
    // In a cluster: `kube::Client::try_default().await?`.
    let client = server.client(server.port)?;

    let plane = ControlPlane::builder(NodeId::default(), gateway::translate).start();
    let source = gateway::source(&client, &Config::default());
    let follower = plane.publisher().follow("kubernetes", source);
    follower.loaded().await;
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = Replica::new("127.0.0.1", incoming.local_addr()?.port());
    tokio::spawn(plane.serve(incoming).until(std::future::pending::<()>()));

    let node = SimulatedNode::start("proxy", "edge", &[address]);
    for (service, port) in [("web", 8080), ("web", 8081), ("shop", 9090)] {
        server.put_endpoint(service, port).await?;
        server
            .put_route("all", json!({"prefix": "/", "service": service}))
            .await?;
        let time = node.routes_to(service, port).await?;
        println!("the node routes to {service} on port {port} after {time:.0?}");
    }
    println!("the source is {}", follower.status());
    Ok(())
}
