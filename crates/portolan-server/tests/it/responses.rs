//! The content of responses, and the time when they are built.

use bytes::Bytes;
use portolan_core::well_known;
use portolan_server::XdsServer;
use portolan_types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use portolan_types::google::rpc::Status;
use prost::Message;
use std::sync::Arc;

use crate::client::{Client, DELTA, SOTW, bodies, clusters, delta_answer, delta_clusters};
use crate::source::TestSource;

fn server(source: &TestSource) -> XdsServer {
    XdsServer::builder(Arc::new(source.clone())).build()
}

#[tokio::test(start_paused = true)]
async fn sotw_requests_are_answered_and_changes_are_sent() {
    let source = TestSource::with_clusters(&[("a", b"1"), ("b", b"1")]);
    let xds = server(&source);
    let mut client = Client::of_clusters(&xds, "n").await;
    let first = client.response().await;
    assert_eq!(first.type_url, well_known::CLUSTER.as_str());
    assert_eq!(first.resources[0].type_url, first.type_url);
    assert_eq!(bodies(&first), [b"1", b"1"]);
    client.ack(&first);
    client.assert_quiet().await;

    source.publish(&[("a", b"2"), ("b", b"1")]);
    let second = client.response().await;
    assert_eq!(bodies(&second), [b"2", b"1"]);
    assert_ne!(second.nonce, first.nonce);
    assert_ne!(second.version_info, first.version_info);
}

/// Reconnects with the last ACKed version.
async fn reconnect(xds: &XdsServer, node: &str, accepted: &str) -> Client {
    let client = Client::open(xds, SOTW).await;
    let mut request = clusters(node);
    request.version_info = accepted.to_owned();
    client.send(&request);
    client
}

#[tokio::test(start_paused = true)]
async fn the_version_of_a_reconnecting_client_is_trusted_unless_it_had_sent_a_nack() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = server(&source);
    let mut client = Client::of_clusters(&xds, "n").await;
    let accepted = client.response().await;
    client.ack(&accepted);
    source.publish(&[("a", b"2")]);
    let rejected = client.response().await;
    let mut nack = clusters("n");
    nack.version_info = accepted.version_info.clone();
    nack.response_nonce = rejected.nonce;
    nack.error_detail = Some(Status::default());
    client.send(&nack);
    client.assert_quiet().await;
    drop(client);
    xds.drained().await;

    source.publish(&[("a", b"1")]);
    let mut other = reconnect(&xds, "other", &accepted.version_info).await;
    other.assert_quiet().await;
    let mut client = reconnect(&xds, "n", &accepted.version_info).await;
    let again = client.response().await;
    assert_eq!(bodies(&again), [b"1"]);
    client.ack(&again);
    client.assert_quiet().await;
    drop(client);
    let mut client = reconnect(&xds, "n", &again.version_info).await;
    client.assert_quiet().await;
}

#[tokio::test(start_paused = true)]
async fn delta_requests_are_answered_and_missing_names_are_reported() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = server(&source);
    let mut client = Client::open(&xds, DELTA).await;
    let mut request = delta_clusters("n");
    request.resource_names_subscribe = vec!["a".into(), "missing".into()];
    client.send(&request);
    let response: DeltaDiscoveryResponse = client.message().await;
    assert_eq!(response.type_url, well_known::CLUSTER.as_str());
    assert_eq!(response.resources[0].name, "a");
    assert_eq!(
        &*response.resources[0].resource.as_ref().unwrap().value,
        b"1"
    );
    assert_eq!(response.removed_resources, ["missing"]);
}

/// A delta response contained resources without their wrapper, and proxies applied an empty filter.
#[tokio::test(start_paused = true)]
async fn b45_each_delta_resource_has_a_name_a_version_and_a_type() {
    let source = TestSource::default();
    source.publish_of(&well_known::EXTENSION_CONFIG, &[("f", b"1"), ("g", b"2")]);
    let xds = server(&source);
    let mut client = Client::open(&xds, DELTA).await;
    client.send(&DeltaDiscoveryRequest {
        type_url: well_known::EXTENSION_CONFIG.to_string(),
        resource_names_subscribe: vec!["f".into(), "g".into()],
        ..delta_clusters("n")
    });
    let response: DeltaDiscoveryResponse = client.message().await;
    assert_eq!(response.type_url, well_known::EXTENSION_CONFIG.as_str());
    assert!(!response.nonce.is_empty() && !response.system_version_info.is_empty());
    let names: Vec<_> = response.resources.iter().map(|r| &*r.name).collect();
    assert_eq!(names, ["f", "g"]);
    for resource in &response.resources {
        assert!(!resource.version.is_empty());
        let any = resource.resource.as_ref().unwrap();
        assert_eq!(any.type_url, response.type_url);
        assert!(!any.value.is_empty());
    }
}

/// The default size limit of gRPC clients for received messages.
const GRPC_LIMIT: usize = 4 << 20;

/// A proxy with many resources could not reconnect, because its first request exceeded the default limit of gRPC.
#[tokio::test(start_paused = true)]
async fn b53_c423_a_client_can_reconnect_with_a_hundred_thousand_resources() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = server(&source);
    let mut client = Client::open(&xds, DELTA).await;
    let name = |number| format!("cluster-{number:05}.of.a.rather.long.name.example.com");
    let version = "0123456789abcdef0123456789abcdef";
    let request = DeltaDiscoveryRequest {
        initial_resource_versions: (0..100_000)
            .map(|number| (name(number), version.to_owned()))
            .collect(),
        ..delta_clusters("n")
    };
    assert!(request.encoded_len() > 8_000_000);
    client.send(&request);
    let (mut names, mut removed) = (Vec::new(), 0);
    while removed < 100_000 {
        let response: DeltaDiscoveryResponse = client.message().await;
        assert!(response.encoded_len() <= GRPC_LIMIT);
        names.extend(response.resources.into_iter().map(|r| r.name));
        removed += response.removed_resources.len();
    }
    assert_eq!((&*names, removed), (&["a".to_owned()][..], 100_000));
    client.assert_quiet().await;
}

/// A response exceeded the limit of gRPC clients, and they reconnected in a loop.
#[tokio::test(start_paused = true)]
async fn b53_c424_responses_do_not_exceed_the_limit_of_grpc_clients() {
    let names: Vec<_> = (0..100).map(|number| format!("{number:03}")).collect();
    let body = vec![b'x'; 100_000];
    let resources: Vec<_> = names.iter().map(|name| (&**name, &*body)).collect();
    let source = TestSource::default();
    source.publish_of(&well_known::ENDPOINT, &resources);
    let xds = server(&source);
    let mut sotw = Client::open(&xds, SOTW).await;
    sotw.send(&DiscoveryRequest {
        type_url: well_known::ENDPOINT.to_string(),
        resource_names: names.clone(),
        ..clusters("n")
    });
    let mut delta = Client::open(&xds, DELTA).await;
    delta.send(&DeltaDiscoveryRequest {
        type_url: well_known::ENDPOINT.to_string(),
        resource_names_subscribe: names,
        ..delta_clusters("n")
    });
    let (mut sotw_count, mut delta_count) = (0, 0);
    while sotw_count < 100 {
        let response = sotw.response().await;
        assert!(response.encoded_len() <= GRPC_LIMIT);
        sotw_count += response.resources.len();
    }
    while delta_count < 100 {
        let response: DeltaDiscoveryResponse = delta.message().await;
        assert!(response.encoded_len() <= GRPC_LIMIT);
        delta_count += response.resources.len();
    }
    assert_eq!((sotw_count, delta_count), (100, 100));
}

#[tokio::test(start_paused = true)]
async fn c129_no_response_is_sent_without_a_publication() {
    let source = TestSource::default();
    let xds = server(&source);
    let mut client = Client::of_clusters(&xds, "n").await;
    client.assert_quiet().await;
    source.publish(&[("a", b"1")]);
    assert_eq!(bodies(&client.response().await), [b"1"]);
}

#[tokio::test(start_paused = true)]
async fn c015_c019_a_slow_client_receives_the_newest_publication_and_delays_no_other() {
    let source = TestSource::with_clusters(&[("a", b"0")]);
    let xds = server(&source);
    let mut slow = Client::of_clusters(&xds, "slow").await;
    let mut fast = Client::of_clusters(&xds, "fast").await;
    for body in [&b"1"[..], b"2", b"3", b"4"] {
        source.publish(&[("a", body)]);
        let response = loop {
            let response = fast.response().await;
            fast.ack(&response);
            if bodies(&response) == [body] {
                break response;
            }
        };
        assert_eq!(bodies(&response), [body]);
    }
    let first = slow.response().await;
    assert_eq!(bodies(&first), [b"4"]);
    slow.ack(&first);
    slow.assert_quiet().await;
}

#[tokio::test(start_paused = true)]
async fn c143_c430_all_streams_share_the_encoded_bytes() {
    let source = TestSource::with_clusters(&[("a", &[b'x'; 20_000]), ("b", &[b'y'; 20_000])]);
    let xds = server(&source);
    let mut shared: Vec<(*const u8, usize)> = Vec::new();
    for node in ["n1", "n2", "n3"] {
        let mut client = Client::of_clusters(&xds, node).await;
        let head = client.frame().await.into_data().unwrap();
        assert!(head.len() < 200, "this stream's own fields: {head:?}");
        let resources: Bytes = client.frame().await.into_data().unwrap();
        assert!(resources.len() > 40_000);
        shared.push((resources.as_ptr(), resources.len()));
        client.assert_quiet().await;
    }
    // A set stores its encoding once it has a second reader.
    assert_eq!(shared[1], shared[2]);
}

#[tokio::test(start_paused = true)]
async fn c419_c420_c421_c422_responses_contain_the_identifier_of_the_control_plane_if_it_is_set() {
    let source = TestSource::with_clusters(&[("a", b"0")]);
    let named = XdsServer::builder(Arc::new(source.clone()))
        .with_control_plane("cp-1")
        .build();
    for (xds, name) in [(&named, Some("cp-1")), (&server(&source), None)] {
        let mut sotw = Client::of_clusters(xds, "n").await;
        let mut delta = Client::open(xds, DELTA).await;
        delta.send(&delta_clusters("n"));
        let mut identifiers = Vec::new();
        for body in [b"1", b"2", b"3"] {
            source.publish(&[("a", body)]);
            let response = sotw.response().await;
            sotw.ack(&response);
            identifiers.push(response.control_plane);
            let response: DeltaDiscoveryResponse = delta.message().await;
            delta.send(&delta_answer(&response, None));
            identifiers.push(response.control_plane);
        }
        let identifiers: Vec<_> = identifiers
            .into_iter()
            .map(|c| c.map(|c| c.identifier))
            .collect();
        assert_eq!(identifiers, vec![name.map(str::to_owned); 6]);
    }
}

#[tokio::test(start_paused = true)]
async fn c050_unused_fields_have_their_default_values() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = server(&source);
    let mut client = Client::of_clusters(&xds, "n").await;
    let response = client.response().await;
    let expected = DiscoveryResponse {
        version_info: response.version_info.clone(),
        resources: response.resources.clone(),
        type_url: well_known::CLUSTER.to_string(),
        nonce: response.nonce.clone(),
        ..DiscoveryResponse::default()
    };
    assert!(!response.canary);
    assert_eq!(response, expected);
}

#[tokio::test(start_paused = true)]
async fn c423_a_request_can_have_a_hundred_thousand_names() {
    let source = TestSource::default();
    source.publish_of(&well_known::ENDPOINT, &[("a", b"1")]);
    let xds = server(&source);
    let mut client = Client::open(&xds, SOTW).await;
    let long = |number| format!("{number:060}");
    let request = DiscoveryRequest {
        type_url: well_known::ENDPOINT.to_string(),
        resource_names: (0..100_000).map(long).chain(["a".to_owned()]).collect(),
        ..clusters("n")
    };
    assert!(request.encoded_len() > GRPC_LIMIT);
    client.send(&request);
    assert_eq!(bodies(&client.response().await), [b"1"]);
}

#[tokio::test(start_paused = true)]
async fn c429_responses_are_not_compressed_even_if_the_client_accepts_it() {
    let source = TestSource::with_clusters(&[("a", &[b'x'; 10_000])]);
    let xds = server(&source);
    let accepts = |request: http::request::Builder| request.header("grpc-accept-encoding", "gzip");
    let mut client = Client::open_with(&xds, SOTW, accepts).await;
    client.send(&clusters("n"));
    assert!(!client.headers.contains_key("grpc-encoding"));
    let head = client.frame().await.into_data().unwrap();
    assert_eq!(head[0], 0, "the flag of a compressed message");
    assert!(client.frame().await.into_data().unwrap().len() > 10_000);
}

#[tokio::test(start_paused = true)]
async fn the_source_receives_subscriptions_nacks_and_settlements() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = server(&source);
    let mut client = Client::of_clusters(&xds, "n").await;
    let first = client.response().await;
    client.ack(&first);
    client.assert_quiet().await;
    source.publish(&[("a", b"2")]);
    let second = client.response().await;
    let mut rejection = clusters("n");
    rejection.version_info = first.version_info;
    rejection.response_nonce = second.nonce;
    rejection.error_detail = Some(Status {
        message: "bad cluster".into(),
        ..Default::default()
    });
    client.send(&rejection);
    client.assert_quiet().await;
    // Each turn repeats the state of the client.
    let mut events = source.state().events.clone();
    events.dedup();
    let mut settled = source.state().settled.clone();
    settled.dedup();
    let expected = ["subscription [] wildcard=true", "nacked bad cluster"];
    assert_eq!(events, expected);
    assert_eq!(settled, [1, 2]);
}
