//! The warnings for a client that waits for a snapshot or a name that does not exist.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE, RUNTIME, SECRET, VIRTUAL_HOST};
use portolan_core::{Facts, ReadyWhen, Reference, References, Resource, Snapshot, TypeUrl};
use portolan_server::XdsServer;
use portolan_types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DiscoveryRequest, DiscoveryResponse,
};
use tokio::time::timeout;

use crate::client::{Client, DELTA, SOTW, clusters, delta_clusters};
use crate::loopback::server;
use crate::source::TestSource;
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_mins(5);

fn subscription(type_url: &TypeUrl, names: &[&str]) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest {
        type_url: type_url.to_string(),
        resource_names_subscribe: names.iter().map(|&name| name.to_owned()).collect(),
        ..delta_clusters("n")
    }
}

fn source_with(type_url: &TypeUrl, name: &str) -> TestSource {
    let source = TestSource::default();
    source.publish_of(type_url, &[(name, b"")]);
    source
}

/// Returns the client one second after its request.
async fn connect(source: &TestSource, request: &DeltaDiscoveryRequest) -> Client {
    let mut client = Client::open(&server(source), DELTA).await;
    client.send(request);
    client.discard_for(SECOND).await;
    client
}

#[tokio::test(start_paused = true)]
async fn the_nodes_of_a_group_without_a_snapshot_cause_one_warning_after_15_s() {
    let warnings = Warnings::record();
    let source = TestSource::default();
    source.state().group = Some("wrong\ngroup".into());
    let xds = server(&source);
    let mut first = Client::of_clusters(&xds, "first").await;
    let mut second = Client::of_clusters(&xds, "second").await;
    tokio::join!(first.pass(14 * SECOND), second.pass(14 * SECOND));
    warnings.assert_none();
    first.pass(2 * SECOND).await;
    let line = warnings.one_with("no snapshot");
    assert!(line.contains(r#"group="wrong\ngroup""#), "{line}");
    first.pass(LONG).await;
    warnings.assert_none();
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_arrives_in_time_causes_no_warning() {
    let warnings = Warnings::record();
    let source = TestSource::default();
    let mut client = connect(&source, &delta_clusters("n")).await;
    source.publish(&[]);
    client.discard_for(LONG).await;
    warnings.assert_none();
}

#[tokio::test(start_paused = true)]
async fn a_wrong_target_is_named_once_before_grpc_fails_its_calls() {
    let warnings = Warnings::record();
    let mut client = Client::open(&server(&source_with(&LISTENER, "greeter")), SOTW).await;
    client.send(&DiscoveryRequest {
        type_url: LISTENER.to_string(),
        resource_names: vec!["greeter".into(), "greeter:50051".into()],
        ..clusters("n")
    });
    client.discard_for(9 * SECOND).await;
    warnings.assert_none();
    client.discard_for(2 * SECOND).await;
    let line = warnings.one_with(r#"names=["greeter:50051"]"#);
    assert!(line.contains("including any port"), "{line}");
    client.discard_for(LONG).await;
    warnings.assert_none();
}

#[tokio::test(start_paused = true)]
async fn the_missing_listener_of_a_grpc_server_has_a_remedy_for_servers() {
    let warnings = Warnings::record();
    let mut client = Client::open(&server(&source_with(&LISTENER, "greeter")), SOTW).await;
    client.send(&DiscoveryRequest {
        type_url: LISTENER.to_string(),
        resource_names: vec!["grpc/server?xds.resource.listening_address=[::]:80".into()],
        ..clusters("n")
    });
    client.discard_for(11 * SECOND).await;
    let line = warnings.one_with("listening_address=[::]:80");
    assert!(line.contains("a gRPC server accepts no calls"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn a_later_subscription_to_a_missing_name_has_its_own_wait() {
    let warnings = Warnings::record();
    let source = source_with(&ROUTE, "routes");
    let mut client = connect(&source, &subscription(&ROUTE, &["first"])).await;
    client.discard_for(5 * SECOND).await;
    client.send(&subscription(&ROUTE, &["routes", "second"]));
    client.discard_for(5 * SECOND).await;
    warnings.one_with(r#"names=["first"]"#);
    client.discard_for(6 * SECOND).await;
    warnings.one_with(r#"names=["second"]"#);
}

#[tokio::test(start_paused = true)]
async fn names_that_are_removed_published_late_or_unsubscribed_cause_no_warning() {
    let warnings = Warnings::record();
    let source = source_with(&SECRET, "removed");
    let request = subscription(&SECRET, &["removed", "late", "unsubscribed", "wrong"]);
    let mut client = connect(&source, &request).await;
    source.publish_of(&SECRET, &[("late", b"")]);
    client.send(&DeltaDiscoveryRequest {
        resource_names_unsubscribe: vec!["unsubscribed".into()],
        ..subscription(&SECRET, &[])
    });
    client.discard_for(LONG).await;
    let line = warnings.one_with("do not exist");
    assert!(line.contains(r#"names=["wrong"]"#), "{line}");
}

#[tokio::test(start_paused = true)]
async fn a_reconnect_with_a_removed_name_causes_no_warning() {
    let warnings = Warnings::record();
    let mut request = subscription(&SECRET, &["kept", "removed"]);
    request.initial_resource_versions = [("kept".into(), "1".into())].into();
    let mut client = connect(&source_with(&SECRET, "kept"), &request).await;
    client.discard_for(LONG).await;
    warnings.assert_none();
}

/// The last response of each type, by its URL.
type LastResponses = HashMap<String, DiscoveryResponse>;

/// A request of a SotW Envoy that has ACKed these responses.
fn sotw_request(type_url: &str, routes: &[&str], acked: &LastResponses) -> DiscoveryRequest {
    let mut request = clusters("n");
    request.node.as_mut().unwrap().user_agent_name = "envoy".into();
    request.type_url = type_url.to_owned();
    if type_url == ROUTE.as_str() {
        request.resource_names = routes.iter().map(|&name| name.to_owned()).collect();
    }
    if let Some(response) = acked.get(type_url) {
        request.version_info.clone_from(&response.version_info);
        request.response_nonce.clone_from(&response.nonce);
    }
    request
}

/// Opens a stream to a new server, requests clusters, listeners and routes, and ACKs each response for a long time.
async fn run_sotw_envoy(source: &TestSource, routes: &[&str], acked: &mut LastResponses) -> Client {
    let xds = XdsServer::builder(Arc::new(source.clone()))
        .with_session(|session| session.with_references(Arc::new(ListenersNameRoutes)))
        .build();
    let mut client = Client::open(&xds, SOTW).await;
    for type_url in [CLUSTER, LISTENER, ROUTE] {
        client.send(&sotw_request(type_url.as_str(), routes, acked));
    }
    while let Ok(response) = timeout(LONG, client.message::<DiscoveryResponse>()).await {
        let type_url = response.type_url.clone();
        acked.insert(type_url.clone(), response);
        client.send(&sotw_request(&type_url, routes, acked));
    }
    client
}

/// The body of a listener is the name of its route configuration.
#[derive(Debug)]
struct ListenersNameRoutes;

impl References for ListenersNameRoutes {
    fn facts(&self, type_url: &TypeUrl, body: &Bytes) -> Facts {
        let mut references = Vec::new();
        if *type_url == LISTENER {
            let routes = std::str::from_utf8(body).unwrap();
            references.push(Reference::new(ROUTE, routes, "rds"));
        }
        Facts::new(references, ReadyWhen::Acked)
    }
}

/// A cluster, these route configurations, and listeners that each refer to the route configuration of their name.
fn source_with_listeners(listeners: &[&str], routes: &[&str]) -> TestSource {
    let mut snapshot = Snapshot::builder();
    snapshot
        .insert(Resource::builder(CLUSTER, "web", ""))
        .unwrap();
    for name in listeners {
        snapshot
            .insert(Resource::builder(LISTENER, *name, name.as_bytes().to_vec()))
            .unwrap();
    }
    for name in routes {
        snapshot
            .insert(Resource::builder(ROUTE, *name, ""))
            .unwrap();
    }
    let source = TestSource::default();
    source.publish_snapshot(snapshot.build());
    source
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_only_a_new_name_of_a_sotw_envoy_with_a_draining_listener_causes_a_warning()
{
    let warnings = Warnings::record();
    let routes = ["kept", "draining"];
    let mut acked = LastResponses::new();
    run_sotw_envoy(
        &source_with_listeners(&routes, &routes),
        &routes,
        &mut acked,
    )
    .await;

    let restarted = source_with_listeners(&["kept"], &["kept"]);
    let mut client = run_sotw_envoy(&restarted, &routes, &mut acked).await;
    warnings.assert_none();

    let routes = ["kept", "draining", "wrong"];
    client.send(&sotw_request(ROUTE.as_str(), &routes, &acked));
    client.discard_for(LONG).await;
    let line = warnings.one_with("do not exist");
    assert!(line.contains(r#"names=["wrong"]"#), "{line}");
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_a_missing_name_that_a_published_listener_needs_causes_a_warning() {
    let warnings = Warnings::record();
    let routes = ["kept", "draining", "wrong"];
    let mut acked = LastResponses::new();
    let first = source_with_listeners(&routes, &["kept", "draining"]);
    run_sotw_envoy(&first, &routes, &mut acked).await;
    warnings.one_with(r#"names=["wrong"]"#);

    let restarted = source_with_listeners(&["kept", "wrong"], &["kept"]);
    run_sotw_envoy(&restarted, &routes, &mut acked).await;
    let line = warnings.one_with("do not exist");
    assert!(line.contains(r#"names=["wrong"]"#), "{line}");
}

#[tokio::test(start_paused = true)]
async fn optional_resources_aliases_and_resources_on_request_cause_no_warning() {
    let warnings = Warnings::record();
    let mut snapshot = Snapshot::builder();
    let aliased = Resource::builder(ROUTE, "routes", "").alias("alias");
    snapshot.insert(aliased).unwrap();
    let source = TestSource::default();
    source.publish_snapshot(snapshot.build());
    let mut of_envoy = subscription(&CLUSTER, &["on-demand"]);
    of_envoy.node.as_mut().unwrap().user_agent_name = "envoy".into();
    for request in [
        of_envoy,
        subscription(&CLUSTER, &["*", "on-demand"]),
        subscription(
            &CLUSTER,
            &["xdstp://a/envoy.config.cluster.v3.Cluster/all/*"],
        ),
        subscription(&VIRTUAL_HOST, &["routes/unknown.example"]),
        subscription(&RUNTIME, &["overrides"]),
        subscription(&ROUTE, &["alias"]),
    ] {
        connect(&source, &request).await.discard_for(LONG).await;
    }
    source.state().looks_up = true;
    let mut client = connect(&source, &subscription(&SECRET, &["looked-up"])).await;
    client.discard_for(LONG).await;
    warnings.assert_none();
}

#[tokio::test(start_paused = true)]
async fn only_a_runtime_layer_of_envoy_that_was_never_published_causes_a_warning() {
    let warnings = Warnings::record();
    let source = source_with(&RUNTIME, "deleted");
    let mut client = Client::open(&server(&source), SOTW).await;
    client.send(&DiscoveryRequest {
        resource_names: vec!["deleted".into(), "misspelt".into()],
        ..sotw_request(RUNTIME.as_str(), &[], &LastResponses::new())
    });
    client.discard_for(SECOND).await;
    source.publish_of(&RUNTIME, &[]);
    client.discard_for(LONG).await;
    let line = warnings.one_with(r#"names=["misspelt"]"#);
    assert!(line.contains("empty runtime layer"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_wrong_names_cause_one_short_line() {
    let warnings = Warnings::record();
    let mut request = subscription(&ROUTE, &[&"\nforged".repeat(100)]);
    let names = (0..10_000).map(|number| number.to_string());
    request.resource_names_subscribe.extend(names);
    let mut client = connect(&source_with(&ROUTE, "routes"), &request).await;
    client.discard_for(LONG).await;
    let line = warnings.one_with("do not exist");
    assert!(line.contains("forged") && !line.contains('\n'), "{line}");
    assert!(line.len() < 700, "{line}");
}

#[tokio::test(start_paused = true)]
async fn only_a_client_without_resources_is_told_to_correct_its_bootstrap() {
    let warnings = Warnings::record();
    let xds = server(&TestSource::default());
    for (version, remedy) in [
        ("", "correct node.id"),
        ("1", "check that the source is valid"),
    ] {
        let mut client = Client::open(&xds, SOTW).await;
        client.send(&DiscoveryRequest {
            version_info: version.into(),
            ..clusters("n")
        });
        client.pass(16 * SECOND).await;
        warnings.one_with(remedy);
    }
}
