//! `Transitions` for individual clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use portolan_server::{Transitions, XdsServer};
use portolan_types::envoy::service::discovery::v3::DeltaDiscoveryResponse;

use crate::client::{Client, DELTA, delta_answer, delta_clusters};
use crate::source::TestSource;

/// The first response to a reconnecting client with this id, which still has a removed cluster.
async fn reconnect(xds: &XdsServer, id: &str) -> (Client, DeltaDiscoveryResponse) {
    let mut client = Client::open(xds, DELTA).await;
    let mut request = delta_clusters(id);
    request.initial_resource_versions = BTreeMap::from([("old".to_owned(), "1".to_owned())]);
    client.send(&request);
    let response = client.message().await;
    (client, response)
}

#[tokio::test(start_paused = true)]
async fn transitions_can_depend_on_the_node() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source))
        .with_transitions_for(|node, _| {
            let is_sidecar = node.id().starts_with("sidecar");
            is_sidecar.then_some(Transitions::Ordered)
        })
        .build();
    let (_sidecar, first) = reconnect(&xds, "sidecar-1").await;
    assert_eq!(first.resources.len(), 1);
    assert_eq!(first.removed_resources, ["old"]);

    let (mut client, first) = reconnect(&xds, "gateway-1").await;
    assert_eq!(first.resources.len(), 1);
    assert!(first.removed_resources.is_empty());
    client.send(&delta_answer(&first, None));
    client.pass(Duration::from_secs(5)).await;
    let second: DeltaDiscoveryResponse = client.message().await;
    assert_eq!(second.removed_resources, ["old"]);
}

/// The session compares so many versions without copying them.
#[tokio::test(start_paused = true)]
async fn a_client_that_reconnects_with_many_clusters_gets_only_the_differences() {
    let names = Vec::from_iter((0..300).map(|number| format!("c{number}")));
    let clusters = Vec::from_iter(names.iter().map(|name| (name.as_str(), &b"1"[..])));
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&clusters))).build();
    let (_new_client, all) = reconnect(&xds, "new").await;
    let versions = all
        .resources
        .into_iter()
        .map(|resource| (resource.name, resource.version));
    let mut request = delta_clusters("returning");
    let claims = &mut request.initial_resource_versions;
    claims.extend(versions);
    claims.remove("c1");
    claims.insert("c2".to_owned(), "outdated".to_owned());
    claims.insert("old".to_owned(), "1".to_owned());

    let mut client = Client::open(&xds, DELTA).await;
    client.send(&request);
    let first: DeltaDiscoveryResponse = client.message().await;
    let sent = first
        .resources
        .iter()
        .map(|resource| resource.name.as_str());
    assert_eq!(Vec::from_iter(sent), ["c1", "c2"]);
    assert!(first.removed_resources.is_empty());
    client.send(&delta_answer(&first, None));
    client.pass(Duration::from_secs(5)).await;
    let second: DeltaDiscoveryResponse = client.message().await;
    assert!(second.resources.is_empty());
    assert_eq!(second.removed_resources, ["old"]);
}

#[tokio::test(start_paused = true)]
async fn an_operator_ends_the_delays_of_one_node() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source)).build();
    let (mut client, first) = reconnect(&xds, "meant").await;
    let (_other, _) = reconnect(&xds, "other").await;
    client.send(&delta_answer(&first, None));
    let started = tokio::time::Instant::now();
    let ended = xds.end_delays(|stream| stream.node().is_some_and(|node| node.id() == "meant"));
    assert_eq!(ended, 1);
    let second: DeltaDiscoveryResponse = client.message().await;
    assert_eq!(second.removed_resources, ["old"]);
    assert!(started.elapsed() < Duration::from_secs(1));
    assert_eq!(xds.end_delays(|_| true), 1, "the other node still waits");
}
