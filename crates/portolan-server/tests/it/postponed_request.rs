//! The request of a client that reconnects with many versions waits for the first publication of its group.

use std::sync::Arc;
use std::time::Duration;

use portolan_core::{Resource, Snapshot, well_known};
use portolan_server::XdsServer;
use portolan_types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use tokio::time::Instant;

use crate::client::{Client, DELTA, delta_clusters};
use crate::source::TestSource;

const CLUSTERS: usize = 100;

/// Each cluster has the version `1`, except for the first.
fn clusters(first_version: &str) -> Snapshot {
    let mut builder = Snapshot::builder();
    for number in 0..CLUSTERS {
        let version = if number == 0 { first_version } else { "1" };
        let cluster = Resource::builder(well_known::CLUSTER, number.to_string(), &b""[..]);
        builder.insert(cluster.version(version)).unwrap();
    }
    builder.build()
}

async fn reconnect(source: &TestSource) -> (XdsServer, Client) {
    let xds = XdsServer::builder(Arc::new(source.clone())).build();
    let client = Client::open(&xds, DELTA).await;
    let versions = (0..CLUSTERS).map(|number| (number.to_string(), "1".to_owned()));
    client.send(&DeltaDiscoveryRequest {
        initial_resource_versions: versions.collect(),
        ..delta_clusters("sidecar")
    });
    (xds, client)
}

async fn assert_only_the_change_arrives_at_once(source: &TestSource, client: &mut Client) {
    let published = Instant::now();
    source.publish_snapshot(clusters("2"));
    let response: DeltaDiscoveryResponse = client.message().await;
    assert!(published.elapsed() < Duration::from_millis(50));
    let names = Vec::from_iter(response.resources.iter().map(|resource| &resource.name));
    assert_eq!(names, ["0"]);
    assert!(response.removed_resources.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_first_publication_ends_the_wait() {
    let source = TestSource::default();
    let (_xds, mut client) = reconnect(&source).await;
    client.pass(Duration::from_millis(100)).await;
    assert!(source.state().events.is_empty());
    assert_only_the_change_arrives_at_once(&source, &mut client).await;
    assert!(
        source.state().settled.is_empty(),
        "the client has not ACKed"
    );
}

#[tokio::test(start_paused = true)]
async fn the_source_learns_of_the_subscription_after_a_second_without_a_publication() {
    let source = TestSource::default();
    let (_xds, mut client) = reconnect(&source).await;
    client.pass(Duration::from_millis(1100)).await;
    assert_eq!(source.state().events, ["subscription [] wildcard=true"]);
    assert_only_the_change_arrives_at_once(&source, &mut client).await;
}
