//! ADS on your own tonic server.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::prelude::*;
use portolan::tonic::transport::Server;

/// Your data: the addresses of one service.
struct Web(Vec<SocketAddr>);

struct Gateway(SocketAddr);

impl Translator<Web, String> for Gateway {
    type Error = BoxError;

    // Runs for each group of proxies. The `String` is their `node.cluster`.
    fn translate(&self, web: &Web, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
        let all = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
        out.add(&build::http_listener("ingress", self.0, "routes"))?
            .add(&build::route_configuration("routes", [all]))?
            .add(&build::eds_cluster("web"))?
            .add(&build::assignment("web", web.0.iter().copied()))?;
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt::init();
    let gateway = Gateway("0.0.0.0:10000".parse()?);
    let plane = ControlPlane::builder(NodeCluster::default(), gateway).start();
    // Makes `publish` check the group "edge" even before one of its proxies connects.
    plane.publisher().serve_group(&"edge".to_owned());
    // Publish again whenever your data changes.
    plane.publish(Web(vec!["127.0.0.1:9001".parse()?])).await?;

    let xds = plane.xds();
    let shutdown = xds.drain_after(shutdown_signal()); // also ends the xDS streams
    Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(30))) // detects frozen proxies
        .initial_connection_window_size(8 * 1024 * 1024) // absorbs bursts of requests
        .add_service(xds.ads()) // and your own services
        .add_service(xds.health()) // omit this if you have a gRPC health service
        .serve_with_incoming_shutdown(Incoming::bind("127.0.0.1:18000")?, shutdown)
        .await?;
    Ok(())
}
