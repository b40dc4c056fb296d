//! `ControlPlane` connects its publisher with the server's nodes.

use std::net::Ipv4Addr;
use std::time::Duration;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::translator::WaitScope;
use portolan::types::envoy::service::discovery::v3::DiscoveryRequest;
use portolan_tests::{Sotw, TestError};
use tokio::net::TcpListener;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};

fn clusters(
    names: &Vec<String>,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for name in names {
        out.add(&build::strict_dns_cluster(name, "localhost", 80))?;
    }
    Ok(())
}

/// Subscribes to all clusters, ACKs the first response, and NACKs the following ones.
async fn run_client(address: String) -> Result<(), TestError> {
    let channel = Endpoint::try_from(address)?.connect().await?;
    let mut stream = Sotw::open(channel, "edge-1", &[CLUSTER]).await?;
    let first = stream.next().await?;
    stream.ack(&first);
    loop {
        let response = stream.next().await?;
        stream.requests.send(DiscoveryRequest {
            type_url: response.type_url,
            version_info: first.version_info.clone(),
            response_nonce: response.nonce,
            error_detail: Some(portolan::types::google::rpc::Status {
                message: "enough is enough".to_owned(),
                ..Default::default()
            }),
            ..DiscoveryRequest::default()
        })?;
    }
}

#[tokio::test]
async fn the_publisher_of_a_control_plane_can_wait_for_its_nodes() -> Result<(), TestError> {
    let plane = ControlPlane::builder(NodeId::default(), clusters).start();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = format!("http://{}", listener.local_addr()?);
    let router = Server::builder().add_routes(plane.xds().routes());
    let server = tokio::spawn(router.serve_with_incoming(TcpIncoming::from(listener)));
    let client = tokio::spawn(async move { run_client(address).await.map_err(|e| e.to_string()) });

    // The publisher waits only for nodes that are connected.
    while plane.snapshots().streams(&"edge-1".to_owned()) == 0 {
        tokio::task::yield_now().await;
    }
    let roll_out = async |names: &[&str]| -> Result<String, TestError> {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        plane.publish(names).await?;
        let deadline = Duration::from_secs(30);
        let rollout = plane.publisher().wait(WaitScope::all(), deadline).await?;
        let outcomes = rollout
            .nodes()
            .map(|(_, node, outcome)| format!("{node} {outcome}"));
        Ok(outcomes.collect())
    };
    assert_eq!(roll_out(&["a"]).await?, "edge-1 ACKed");
    assert_eq!(
        roll_out(&["a", "b"]).await?,
        "edge-1 NACKed: envoy.config.cluster.v3.Cluster: enough is enough"
    );
    client.abort();
    server.abort();
    Ok(())
}
