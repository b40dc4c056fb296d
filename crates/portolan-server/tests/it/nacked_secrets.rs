//! The warning for a NACK of secrets names them, and the warning for any NACK hides their values.

use std::time::Duration;

use portolan_core::well_known::SECRET;
use portolan_types::envoy::service::discovery::v3::{DeltaDiscoveryResponse, DiscoveryRequest};
use portolan_types::google::rpc::Status;

use crate::client::{Client, DELTA, SOTW, clusters, delta_answer, nack};
use crate::large_responses::first_request;
use crate::loopback::server;
use crate::source::TestSource;
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const ERROR: &str = "Failed to load certificate chain from <inline>";
const NACKED: &str = "client NACKed response";

/// Publishes secrets with these names, and subscribes to them.
async fn delta_client(user_agent: &str, names: &[&str]) -> Client {
    let source = TestSource::default();
    let secrets = Vec::from_iter(names.iter().map(|name| (*name, &b"content"[..])));
    source.publish_of(&SECRET, &secrets);
    let mut request = first_request(user_agent, &SECRET);
    request.resource_names_subscribe = names.iter().map(ToString::to_string).collect();
    let client = Client::open(&server(&source), DELTA).await;
    client.send(&request);
    client
}

#[tokio::test(start_paused = true)]
async fn equal_errors_for_two_secrets_cause_a_warning_for_each() {
    let warnings = Warnings::record();
    let mut client = delta_client("envoy", &["a", "b\nc"]).await;
    let first: DeltaDiscoveryResponse = client.message().await;
    let second: DeltaDiscoveryResponse = client.message().await;
    for response in [first, second] {
        client.send(&delta_answer(&response, Some(ERROR)));
        client.discard_for(SECOND).await;
        let line = warnings.one_with(NACKED);
        let secrets = format!("secrets=[{:?}] ", response.resources[0].name);
        assert!(line.contains(&secrets), "{line}");
        assert!(!line.contains("content") && !line.contains('\n'), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_warning_has_few_of_many_long_names() {
    let warnings = Warnings::record();
    let names = Vec::from_iter((0..50).map(|number| format!("{number:-<900}")));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let mut client = delta_client("other", &names).await;
    let response = client.message().await;
    client.send(&delta_answer(&response, Some(ERROR)));
    client.discard_for(SECOND).await;
    let line = warnings.one_with(NACKED);
    assert!(
        line.contains("] and 40 more") && line.len() < 3000,
        "{line}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_warning_omits_the_acked_secrets_that_a_sotw_response_repeats() {
    let warnings = Warnings::record();
    let source = TestSource::default();
    source.publish_of(&SECRET, &[("a", b"1"), ("b", b"1")]);
    let mut request = DiscoveryRequest {
        type_url: SECRET.to_string(),
        resource_names: vec!["a".into(), "b".into()],
        ..clusters("n")
    };
    let mut client = Client::open(&server(&source), SOTW).await;
    client.send(&request);
    request.response_nonce = client.response().await.nonce;
    client.send(&request);
    client.assert_quiet().await;

    source.publish_of(&SECRET, &[("a", b"1"), ("b", b"2")]);
    let response = client.response().await;
    assert_eq!(response.resources.len(), 2);
    request.response_nonce = response.nonce;
    request.error_detail = Some(Status {
        message: ERROR.to_owned(),
        ..Status::default()
    });
    client.send(&request);
    client.discard_for(SECOND).await;
    let line = warnings.one_with(NACKED);
    assert!(line.contains(r#"secrets=["b"] "#), "{line}");
}

#[tokio::test(start_paused = true)]
async fn the_warning_for_another_type_has_no_secrets() {
    let warnings = Warnings::record();
    let xds = server(&TestSource::with_clusters(&[("a", b"1")]));
    let mut client = Client::of_clusters(&xds, "n").await;
    let response = client.response().await;
    nack(&client, &response, ERROR);
    client.assert_quiet().await;
    assert!(!warnings.one_with(NACKED).contains("secrets"));
}

#[tokio::test(start_paused = true)]
async fn a_server_without_the_schema_hides_the_quoted_values_of_a_nacked_resource() {
    let warnings = Warnings::record();
    let xds = server(&TestSource::with_clusters(&[("a", b"\x12\x08key-4711")]));
    let mut client = Client::of_clusters(&xds, "n").await;
    let response = client.response().await;
    let text = "Error adding/updating cluster(s) a: Duplicated key: 'key-4711' in 'credentials'";
    nack(&client, &response, text);
    client.discard_for(SECOND).await;
    let line = warnings.one_with(NACKED);
    let shown = "cluster(s) a: Duplicated key: [redacted] in 'credentials'";
    assert!(line.contains(shown), "{line}");
}
