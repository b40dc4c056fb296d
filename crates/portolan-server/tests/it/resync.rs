//! The re-send to an Envoy whose previous stream the server does not know.

use std::sync::Arc;
use std::time::Duration;

use portolan_server::{XdsServer, XdsServerBuilder};
use portolan_types::envoy::service::discovery::v3::DeltaDiscoveryResponse;
use tokio::time::{Instant, sleep};

use crate::client::{Client, DELTA, delta_answer, delta_clusters};
use crate::source::TestSource;

const MINUTE: Duration = Duration::from_mins(1);

fn builder() -> XdsServerBuilder {
    XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")])))
}

/// A server with the full re-send.
fn server() -> XdsServer {
    builder().with_resend_after_restart(true).build()
}

/// Connects a client that has the current version of the cluster from another server.
async fn resume(xds: &XdsServer, agent: &str) -> Client {
    let mut request = delta_clusters("n");
    request.node.as_mut().unwrap().user_agent_name = agent.to_owned();
    let other = server();
    let mut first = Client::open(&other, DELTA).await;
    first.send(&request);
    let response: DeltaDiscoveryResponse = first.message().await;
    let versions = response.resources.into_iter();
    request.initial_resource_versions = versions.map(|of| (of.name, of.version)).collect();
    let client = Client::open(xds, DELTA).await;
    client.send(&request);
    client
}

async fn expect_empty_response_after_a_second(client: &mut Client) {
    let start = Instant::now();
    let response: DeltaDiscoveryResponse = client.message().await;
    assert_eq!(start.elapsed().as_secs(), 1);
    assert!(response.resources.is_empty() && response.removed_resources.is_empty());
    client.send(&delta_answer(&response, None));
}

async fn expect_one_resend(client: &mut Client) {
    let start = Instant::now();
    expect_empty_response_after_a_second(client).await;
    client.pass(Duration::from_millis(1_999)).await;
    let response: DeltaDiscoveryResponse = client.message().await;
    assert!(start.elapsed() <= Duration::from_secs(10));
    assert_eq!(response.resources.len(), 1);
    client.send(&delta_answer(&response, None));
    client.pass(MINUTE).await;
}

/// For the test of the log.
pub(crate) async fn cause_resend() {
    let xds = server();
    expect_one_resend(&mut resume(&xds, "envoy").await).await;
}

#[tokio::test(start_paused = true)]
async fn the_full_resend_reaches_an_envoy_from_an_unknown_stream_once() {
    let xds = server();
    let mut client = resume(&xds, "envoy").await;
    expect_one_resend(&mut client).await;
    drop(client);
    sleep(Duration::from_secs(6)).await;

    let mut client = resume(&xds, "envoy").await;
    expect_empty_response_after_a_second(&mut client).await;
    client.pass(MINUTE).await;
    drop(client);
    // The node had time for a stream to another replica.
    sleep(MINUTE).await;
    expect_one_resend(&mut resume(&xds, "envoy").await).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_ends_before_the_resend_leaves_the_node_unknown() {
    let xds = server();
    resume(&xds, "envoy")
        .await
        .pass(Duration::from_millis(900))
        .await;
    sleep(Duration::from_secs(6)).await;
    expect_one_resend(&mut resume(&xds, "envoy").await).await;
}

#[tokio::test(start_paused = true)]
async fn other_clients_get_one_empty_response_and_no_resend() {
    let xds = server();
    let mut client = resume(&xds, "another proxy").await;
    let response: DeltaDiscoveryResponse = client.message().await;
    assert!(response.resources.is_empty() && response.removed_resources.is_empty());
    client.send(&delta_answer(&response, None));
    client.pass(MINUTE).await;
}

#[tokio::test(start_paused = true)]
async fn without_the_full_resend_a_delta_envoy_gets_one_empty_response_and_is_settled() {
    for builder in [builder(), builder().with_resend_after_restart(false)] {
        let xds = builder.build();
        let mut client = resume(&xds, "envoy").await;
        expect_empty_response_after_a_second(&mut client).await;
        client.pass(MINUTE).await;
        assert_eq!(xds.status().unsettled().count(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_that_recognizes_snapshots_has_the_full_resend_unless_it_is_turned_off() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    source.state().recognizes_snapshots = true;
    let builder = || XdsServer::builder(Arc::new(source.clone()));

    let by_default = builder().build();
    expect_one_resend(&mut resume(&by_default, "envoy").await).await;

    let turned_off = builder().with_resend_after_restart(false).build();
    let mut client = resume(&turned_off, "envoy").await;
    expect_empty_response_after_a_second(&mut client).await;
    client.pass(MINUTE).await;
}

/// A source with rollouts, whose last process has handed over a settled stream.
fn source_with_handover() -> TestSource {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    source.state().recognizes_snapshots = true;
    source.state().handover = Some(true);
    source
}

/// Ends a stream, and returns how the server has handed it over.
async fn handover_of(client: Client, source: &TestSource) -> Option<bool> {
    drop(client);
    sleep(Duration::from_secs(6)).await;
    source.state().handover
}

#[tokio::test(start_paused = true)]
async fn an_envoy_that_was_handed_over_as_settled_gets_no_resend_unless_the_user_asks_for_it() {
    let source = source_with_handover();
    let builder = || XdsServer::builder(Arc::new(source.clone()));
    for _ in 0..2 {
        let xds = builder().build();
        let mut client = resume(&xds, "envoy").await;
        expect_empty_response_after_a_second(&mut client).await;
        client.pass(MINUTE).await;
        assert_eq!(handover_of(client, &source).await, Some(true));
    }
    let explicit = builder().with_resend_after_restart(true).build();
    expect_one_resend(&mut resume(&explicit, "envoy").await).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_only_handed_over_as_settled_if_its_last_response_was_acked() {
    for (answer, is_settled) in [
        (Some(None), true),
        (Some(Some("invalid")), false),
        (None, false),
    ] {
        let source = source_with_handover();
        let xds = XdsServer::builder(Arc::new(source.clone())).build();
        let mut client = resume(&xds, "envoy").await;
        expect_empty_response_after_a_second(&mut client).await;
        source.publish(&[("a", b"2")]);
        let response: DeltaDiscoveryResponse = client.message().await;
        if let Some(error) = answer {
            client.send(&delta_answer(&response, error));
        }
        sleep(Duration::from_millis(100)).await;
        let handover = handover_of(client, &source).await;
        assert_eq!(handover, Some(is_settled), "{answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_ends_before_its_resend_is_not_handed_over_as_settled() {
    let source = source_with_handover();
    source.state().handover = None;
    let xds = XdsServer::builder(Arc::new(source.clone())).build();
    let mut client = resume(&xds, "envoy").await;
    expect_empty_response_after_a_second(&mut client).await;
    assert_eq!(handover_of(client, &source).await, Some(false));
}
