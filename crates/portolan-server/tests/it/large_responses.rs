//! The reports for responses above the size limit.

use std::sync::Arc;
use std::time::Duration;

use portolan_core::TypeUrl;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_server::XdsServer;
use portolan_types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use tokio::time::sleep;

use crate::client::{Client, DELTA, SOTW, clusters, delta_clusters};
use crate::source::TestSource;
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const SPLIT: &str = "can become ready after the first part";

/// A server with two resources that each fit into a response, but not together.
pub(crate) fn server(type_url: &TypeUrl) -> XdsServer {
    let source = TestSource::default();
    source.publish_of(type_url, &[("a", &[0; 1000]), ("b", &[0; 1100])]);
    let builder = XdsServer::builder(Arc::new(source));
    builder.with_max_response_size(2000).build()
}

pub(crate) fn first_request(user_agent: &str, type_url: &TypeUrl) -> DeltaDiscoveryRequest {
    let mut request = delta_clusters("n");
    request.type_url = type_url.to_string();
    request.node.as_mut().unwrap().user_agent_name = user_agent.into();
    request
}

pub(crate) async fn read_all(xds: &XdsServer, request: &DeltaDiscoveryRequest) {
    let mut client = Client::open(xds, DELTA).await;
    client.send(request);
    client.discard_for(SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn split_listeners_or_clusters_for_starting_envoys_cause_one_warning() {
    let warnings = Warnings::record();
    for type_url in [LISTENER, CLUSTER] {
        let xds = server(&type_url);
        for _ in 0..2 {
            read_all(&xds, &first_request("envoy", &type_url)).await;
            sleep(120 * SECOND).await;
        }
        let line = warnings.one_with(SPLIT);
        assert!(line.contains(type_url.as_str()), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_split_that_cannot_make_an_envoy_ready_early_causes_no_warning() {
    let warnings = Warnings::record();
    read_all(&server(&CLUSTER), &first_request("other", &CLUSTER)).await;

    let mut running = first_request("envoy", &CLUSTER);
    running.initial_resource_versions = [("a".into(), "old".into())].into();
    read_all(&server(&CLUSTER), &running).await;

    let mut by_name = first_request("envoy", &ROUTE);
    by_name.resource_names_subscribe = vec!["a".into(), "b".into()];
    read_all(&server(&ROUTE), &by_name).await;

    let small = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")]))).build();
    read_all(&small, &first_request("envoy", &CLUSTER)).await;
    warnings.assert_none();
}

#[tokio::test(start_paused = true)]
async fn only_the_own_grpc_client_of_envoy_has_no_default_limit() {
    let body = vec![0; 3 << 20];
    let source = TestSource::with_clusters(&[("a", &body), ("b", &body)]);
    let xds = XdsServer::builder(Arc::new(source)).build();
    for (user_agent, header, in_first_part) in [
        ("envoy", None, 2),
        ("envoy", Some("grpc-c++/1.70.0"), 1),
        ("other", None, 1),
    ] {
        let mut client = Client::open_with(&xds, DELTA, |request| match header {
            Some(value) => request.header("user-agent", value),
            None => request,
        })
        .await;
        client.send(&first_request(user_agent, &CLUSTER));
        let response: DeltaDiscoveryResponse = client.message().await;
        assert_eq!(
            response.resources.len(),
            in_first_part,
            "{user_agent} {header:?}"
        );
    }
}

/// How a SotW client ends its stream after the first response.
#[derive(Clone, Copy, Debug)]
enum End {
    Cancel,
    AckAndCancel,
    HalfClose,
}

/// The number of nodes that the server reports after one node has ended its streams in these ways.
async fn failing_nodes(xds: &XdsServer, ends: &[End]) -> usize {
    for end in ends {
        let mut client = Client::open(xds, SOTW).await;
        client.send(&clusters("n"));
        let response = client.response().await;
        match end {
            End::Cancel => {}
            End::AckAndCancel => {
                client.ack(&response);
                client.assert_quiet().await;
            }
            End::HalfClose => {
                client.half_close();
                client.ended().await;
            }
        }
        drop(client);
        sleep(SECOND).await;
    }
    xds.status().oversized_failures().len()
}

#[tokio::test(start_paused = true)]
async fn the_failure_at_a_response_with_several_resources_names_the_largest() {
    let xds = server(&CLUSTER);
    assert_eq!(failing_nodes(&xds, &[End::Cancel; 3]).await, 1);
    let response = &xds.status().oversized_failures()[0].response;
    assert_eq!((&*response.largest, response.resources), ("b", 2));
}

#[tokio::test(start_paused = true)]
async fn the_limit_of_grpc_applies_to_failures_although_the_limit_of_the_server_is_higher() {
    let source = TestSource::with_clusters(&[("a", &vec![0; 4 << 20])]);
    let builder = XdsServer::builder(Arc::new(source));
    let xds = builder.with_max_response_size(8 << 20).build();
    assert_eq!(failing_nodes(&xds, &[End::Cancel; 3]).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_accepts_oversized_responses_is_not_reported() {
    use End::{AckAndCancel, Cancel, HalfClose};
    let sometimes_stopped = [Cancel, Cancel, AckAndCancel, Cancel, Cancel];
    for ends in [sometimes_stopped, [AckAndCancel; 5], [HalfClose; 5]] {
        assert_eq!(failing_nodes(&server(&CLUSTER), &ends).await, 0, "{ends:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn short_streams_without_an_oversized_response_are_not_reported() {
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")]))).build();
    assert_eq!(failing_nodes(&xds, &[End::Cancel; 5]).await, 0);
}
