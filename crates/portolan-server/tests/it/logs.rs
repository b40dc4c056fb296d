//! The log events, and their documentation.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use portolan_core::well_known::{self, CLUSTER, ENDPOINT, ROUTE};
use portolan_core::{Facts, ReadyWhen, Reference, References, Resource, Snapshot, TypeUrl};
use portolan_server::{Callbacks, SafeTimes, SessionConfig, StreamInfo, Transitions, XdsServer};
use portolan_types::envoy::service::discovery::v3::DiscoveryRequest;
use tonic::transport::server::TcpConnectInfo;
use tracing::callsite::rebuild_interest_cache;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{DefaultGuard, set_default};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{Layer, registry};

use crate::client::{Client, DELTA, SOTW, clusters, delta_clusters, nack};
use crate::large_responses;
use crate::own_node_only::OwnNodeOnly;
use crate::source::TestSource;
use crate::warnings::Warnings;

/// Records the messages and fields of log events as rows of the tables in the documentation.
#[derive(Clone, Debug, Default)]
struct Lines(Arc<Mutex<Seen>>);

#[derive(Debug, Default)]
struct Seen {
    events: BTreeSet<String>,
    /// The number of events with the level WARN or INFO.
    important: usize,
    span_fields: BTreeSet<&'static str>,
    /// The value of `node` that was recorded after the start of a span.
    nodes: Vec<String>,
}

/// The fields and the message of an event or span.
#[derive(Debug, Default)]
struct Fields(Vec<(&'static str, String)>);

impl Fields {
    fn value(&self, name: &str) -> &str {
        let mut fields = self.0.iter();
        fields
            .find(|field| field.0 == name)
            .map_or("", |field| &field.1)
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.push((field.name(), format!("{value:?}")));
    }
}

/// The message is the first field of an event. The row also lists fields without a value.
fn row(event: &Event<'_>) -> String {
    let mut fields = Fields::default();
    event.record(&mut fields);
    let (_, message) = fields.0.remove(0);
    let names = event.fields().skip(1).map(|name| format!("`{name}`"));
    let level = event.metadata().level();
    format!(
        "| {level} | `{message}` | {} |",
        names.collect::<Vec<_>>().join(", ")
    )
}

impl<S: Subscriber> Layer<S> for Lines {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        metadata.target().starts_with("portolan_server")
    }

    fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
        assert_eq!(span.metadata().name(), "xds_stream");
        let fields = span.metadata().fields().iter().map(|field| field.name());
        self.0.lock().unwrap().span_fields.extend(fields);
    }

    fn on_record(&self, _: &Id, values: &Record<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        values.record(&mut fields);
        let node = fields.value("node").to_owned();
        self.0.lock().unwrap().nodes.push(node);
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let row = row(event);
        let mut seen = self.0.lock().unwrap();
        seen.important += usize::from(*event.metadata().level() <= tracing::Level::INFO);
        seen.events.insert(row);
    }
}

#[derive(Debug)]
struct Panics;

impl Callbacks for Panics {
    fn stream_opened(&self, _: &StreamInfo) {
        // The first poll moves the paused clock, as if the callback had blocked.
        let blocked = std::pin::pin!(tokio::time::advance(Duration::from_millis(100)));
        let _ = blocked.poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
        panic!("opened");
    }
}

fn documentation() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/logs.md");
    std::fs::read_to_string(path).unwrap()
}

/// Causes each log event at least once.
async fn open_stream_with_all_events(xds: &XdsServer, source: &TestSource) {
    let mut client = Client::of_clusters(xds, "n").await;
    let first = client.response().await;
    client.ack(&first);
    client.ack(&first);
    source.publish(&[("a", b"2")]);
    let second = client.response().await;
    client.ack(&second);
    source.publish(&[("a", b"3")]);
    let third = client.response().await;
    // The next response waits for a timeout.
    source.publish(&[("a", b"4")]);
    let fourth = client.response().await;
    nack(&client, &third, "no");
    client.ack(&fourth);
    let mut another = clusters("m");
    another.type_url = "acme.Unknown".into();
    client.send(&another);
    another.type_url = well_known::LOCALITY_ENDPOINT.as_str().into();
    client.send(&another);
    another.type_url = fourth.type_url.clone();
    another.response_nonce = fourth.nonce.clone();
    another.resource_names = vec!["a".into()];
    client.send(&another);
    client.response().await;
    let mut claims = delta_clusters("c");
    claims.resource_names_subscribe = vec!["other".into()];
    claims.initial_resource_versions = [("a".into(), "1".into())].into();
    let mut reconnected = Client::open(xds, DELTA).await;
    reconnected.send(&claims);
    reconnected.frame().await;
    drop(reconnected);
    let mut nameless = Client::open(xds, SOTW).await;
    nameless.send(&DiscoveryRequest::default());
    nameless.ended().await;
    xds.drain();
    client.ended().await;
    Client::open(xds, SOTW).await.ended().await;
    xds.drained().await;
}

/// The body of a route configuration is the name of its cluster, and the body of a cluster that of its assignment.
#[derive(Debug)]
struct Tables;

impl References for Tables {
    fn facts(&self, type_url: &TypeUrl, body: &Bytes) -> Facts {
        let target = match type_url {
            url if *url == ROUTE => Some((CLUSTER, "cluster")),
            url if *url == CLUSTER => Some((ENDPOINT, "eds")),
            _ => None,
        };
        let name = std::str::from_utf8(body).unwrap_or_default();
        let references = target.map(|(url, path)| Reference::new(url, name, path));
        let facts = Facts::new(Vec::from_iter(references), ReadyWhen::Acked);
        facts.with_empty(*type_url == ENDPOINT && body.is_empty())
    }
}

fn leading_to(cluster: &'static str) -> Snapshot {
    let mut snapshot = Snapshot::builder();
    for resource in [
        Resource::builder(CLUSTER, cluster, cluster),
        Resource::builder(ROUTE, "r", cluster),
        Resource::builder(ENDPOINT, cluster, ""),
    ] {
        snapshot.insert(resource).unwrap();
    }
    snapshot.build()
}

/// Moves a route for a client that sends ACKs, and for one that does not.
async fn open_stream_with_transitions() {
    let source = TestSource::default();
    source.publish_snapshot(leading_to("a"));
    let times = SafeTimes::default()
        .with_max_update_delay(Duration::from_secs(1))
        .with_max_removal_delay(Duration::from_secs(1))
        .with_grace_period(Duration::from_secs(1));
    let session = SessionConfig::default()
        .with_references(Arc::new(Tables))
        .with_unread_after(Duration::from_secs(1))
        .with_transitions(Transitions::Safe(times));
    let xds = XdsServer::builder(Arc::new(source.clone()))
        .with_session(|_| session)
        .build();
    let mut client = Client::of_clusters(&xds, "n").await;
    let response = client.response().await;
    client.ack(&response);
    let mut routes = clusters("n");
    routes.type_url = ROUTE.as_str().into();
    routes.resource_names = vec!["r".into()];
    client.send(&routes);
    routes.response_nonce = client.response().await.nonce;
    client.send(&routes);
    source.publish_snapshot(leading_to("b"));
    let response = client.response().await;
    client.ack(&response);
    routes.response_nonce = client.response().await.nonce;
    client.send(&routes);
    let response = client.response().await;
    client.ack(&response);
    source.publish_snapshot(leading_to("c"));
    for expected in [CLUSTER, ROUTE, CLUSTER] {
        assert_eq!(client.response().await.type_url, expected.as_str());
    }
}

async fn reconnect_with_unknown_clusters() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source)).build();
    let mut request = clusters("n");
    request.version_info = "a label of the previous process".into();
    let mut client = Client::open(&xds, SOTW).await;
    client.send(&request);
    client.response().await;
}

async fn wait_for_a_snapshot_and_a_name() {
    let source = TestSource::default();
    let xds = XdsServer::builder(Arc::new(source.clone())).build();
    let mut request = clusters("n");
    request.resource_names = vec!["b".into()];
    request.type_url = ROUTE.as_str().into();
    let mut client = Client::open(&xds, SOTW).await;
    client.send(&request);
    client.discard_for(Duration::from_secs(20)).await;
    source.publish(&[("a", b"1")]);
    client.discard_for(Duration::from_secs(20)).await;
}

async fn live() {
    wait_for_a_snapshot_and_a_name().await;
    reconnect_with_unknown_clusters().await;
    open_stream_with_transitions().await;
    crate::resync::cause_resend().await;
    let starting_envoy = large_responses::first_request("envoy", &CLUSTER);
    large_responses::read_all(&large_responses::server(&CLUSTER), &starting_envoy).await;
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source.clone()))
        .with_callbacks(Arc::new(Panics))
        .with_max_response_size(0)
        .build();
    open_stream_with_all_events(&xds, &source).await;
}

/// Records the log events of this thread.
///
/// If another test logs an event for the first time while a subscriber is added, `tracing` can cache it as disabled.
/// All events are therefore logged once, and then the cache is rebuilt.
async fn listen() -> (Lines, DefaultGuard) {
    let lines = Lines::default();
    let guard = set_default(registry().with(lines.clone()));
    live().await;
    rebuild_interest_cache();
    *lines.0.lock().unwrap() = Seen::default();
    (lines, guard)
}

#[tokio::test(start_paused = true)]
async fn each_log_event_is_documented() {
    let (lines, _guard) = listen().await;
    live().await;

    let documentation = documentation();
    let seen = lines.0.lock().unwrap();
    for row in &seen.events {
        let row = row.replace("a callback panicked", "… panicked");
        assert!(
            documentation.contains(&row),
            "not documented:\n{row}\n{:#?}",
            seen.events
        );
    }
    let documented = documentation.lines().filter(|line| {
        let levels = ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
        levels
            .iter()
            .any(|level| line.starts_with(&format!("| {level} |")))
    });
    let rare = "assuming that the oldest was ACKed";
    let missed = documented
        .map(|row| row.replace("… panicked", "a callback panicked"))
        .filter(|row| !seen.events.contains(row) && !row.contains(rare));
    assert_eq!(missed.collect::<Vec<_>>(), [""; 0], "{:#?}", seen.events);
}

#[tokio::test(start_paused = true)]
async fn a_client_cannot_cause_any_number_of_log_lines() {
    let (lines, _guard) = listen().await;
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")]))).build();
    let mut client = Client::of_clusters(&xds, "n").await;
    let mut response = client.response().await;
    let mut request = clusters("n");
    for n in 0..50 {
        request.type_url = format!("acme.Unknown{n}");
        client.send(&request);
        nack(&client, &response, "no");
        response.nonce = "1".into();
    }
    client.assert_quiet().await;
    // One for the node, one for its types, and one for its NACKs.
    assert_eq!(lines.0.lock().unwrap().important, 3);
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_a_span_with_its_node() {
    let (lines, _guard) = listen().await;
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source)).build();
    let mut client = Client::of_clusters(&xds, "n").await;
    client.response().await;
    let seen = lines.0.lock().unwrap();
    assert_eq!(seen.nodes, ["\"n\""]);
    let expected = ["id", "method", "node", "peer", "service"];
    assert_eq!(
        seen.span_fields.iter().copied().collect::<Vec<_>>(),
        expected
    );
    let documentation = documentation();
    for field in expected {
        assert!(documentation.contains(&format!("`{field}`")), "{field}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_names_the_transport_only_if_the_call_has_no_connection_data() {
    let warnings = Warnings::record();
    let source = Arc::new(TestSource::default());
    let xds = XdsServer::builder(source)
        .with_admission(OwnNodeOnly)
        .build();

    let mut unknown = Client::open(&xds, SOTW).await;
    unknown.send(&clusters("n"));
    unknown.ended().await;
    let line = warnings.one_with("client denied");
    assert!(line.contains("another version of tonic"), "{line}");

    let connection = TcpConnectInfo {
        local_addr: None,
        remote_addr: Some(([127, 0, 0, 1], 1).into()),
    };
    let mut known = Client::open_with(&xds, SOTW, |call| call.extension(connection)).await;
    known.send(&clusters("n"));
    known.ended().await;
    let line = warnings.one_with("client denied");
    assert!(!line.contains("remedy"), "{line}");
}
