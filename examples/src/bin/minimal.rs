//! A complete control plane: a listener, its routes, and a cluster with its endpoints.

use std::net::SocketAddr;

use portolan::prelude::*;

/// The model: the addresses of one service.
struct Web(Vec<SocketAddr>);

/// Builds the resources of a group of nodes from the model.
fn translate(web: &Web, _group: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    let all = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
    let address = SocketAddr::from(([0, 0, 0, 0], 10000));
    out.add(&build::http_listener("ingress", address, "routes"))?
        .add(&build::route_configuration("routes", [all]))?
        .add(&build::eds_cluster("web"))?
        .add(&build::assignment("web", web.0.iter().copied()))?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    // Makes `publish` check the group "edge" even before one of its proxies connects.
    plane.publisher().serve_group(&"edge".to_owned());
    // Call `publish` again whenever the model changes.
    plane.publish(Web(vec!["127.0.0.1:9001".parse()?])).await?;

    let incoming = Incoming::bind("127.0.0.1:18000")?;
    plane.serve(incoming).until(shutdown_signal()).await?;
    Ok(())
}
