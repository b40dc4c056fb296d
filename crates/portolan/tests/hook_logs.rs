//! The log lines for hooks that panic or hang, for dropped handles, and for departed groups.
//!
//! These tests are a separate program, because they need a global subscriber and share the log limits of their process.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::fmt::{Debug, Write as _};
use std::future::pending;
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use portolan::cache::{OnDemandCache, RequestedName, Resolution, Resolver};
use portolan::core::node_hash::from_fn;
use portolan::core::well_known::CLUSTER;
use portolan::core::{DeliverySink, GroupObserver, Node, Peer, ResourceTypes, StreamError, ViewId};
use portolan::prelude::*;
use portolan::server::AdmissionRequest;
use portolan::translator::{Follower, Polled};
use portolan::{ControlPlaneBuilder, TokioClock};
use portolan_harness::Delta;
use tokio::time::sleep;
use tracing::field::Field;
use tracing::span::{Attributes, Id};
use tracing::{Event, Level, Metadata};
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::{Layer, Registry, registry};

const SECOND: Duration = Duration::from_secs(1);

static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Records each event and span, like the filter `info,portolan_server=warn`.
struct Log;

impl Layer<Registry> for Log {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, Registry>) -> bool {
        if metadata.target().starts_with("portolan_server") {
            return *metadata.level() <= Level::WARN;
        }
        *metadata.level() <= Level::INFO
    }

    fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, Registry>) {
        LINES
            .lock()
            .unwrap()
            .push(format!("span {}", span.metadata().name()));
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            write!(line, " {field}={value:?}").unwrap()
        });
        LINES.lock().unwrap().push(line);
    }
}

fn record_log() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| tracing::subscriber::set_global_default(registry().with(Log)).unwrap());
}

/// The number of lines that contain all these parts.
fn count(parts: &[&str]) -> usize {
    let lines = LINES.lock().unwrap();
    lines
        .iter()
        .filter(|line| parts.iter().all(|part| line.contains(part)))
        .count()
}

fn translate(port: &u16, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    out.add(&build::static_cluster(
        "web",
        [([127, 0, 0, 1], *port).into()],
    ))?;
    Ok(())
}

fn builder() -> ControlPlaneBuilder<u16, NodeCluster> {
    record_log();
    ControlPlane::builder(NodeCluster::default(), translate)
}

async fn connect(xds: &XdsServer, node: &str) -> Delta {
    let client = Delta::open(xds.ads(), node, &[CLUSTER])
        .await
        .unwrap()
        .reading_ahead();
    sleep(SECOND).await;
    client
}

#[derive(Debug)]
struct Faulty;

impl Admission for Faulty {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        match request.node().id() {
            "hangs" => pending().await,
            "takes-9s" => sleep(9 * SECOND).await,
            "takes-11s" => sleep(11 * SECOND).await,
            _ => panic!("in admit"),
        }
        Ok(())
    }
}

impl DeliverySink<String> for Faulty {
    fn opened(&self, _: &String, _: ViewId, _: &Node) {
        panic!("in opened");
    }
}

impl GroupObserver<String> for Faulty {
    fn first_node(&self, _: &String, _: &Node, _: &Peer) {
        panic!("in first_node");
    }

    fn last_node_left(&self, _: &String) {}
}

impl Resolver<String> for Faulty {
    async fn resolve(&self, _: &RequestedName<String>) -> Resolution {
        panic!("in resolve");
    }
}

#[tokio::test(start_paused = true)]
async fn an_admission_check_is_logged_after_10_s_and_continues() {
    let plane = builder().with_admission(Faulty).start();
    plane.publish(1).await.unwrap();
    let mut clients = Vec::new();
    for node in ["hangs", "hangs", "takes-9s", "takes-11s"] {
        clients.push(connect(plane.xds(), node).await);
    }
    assert_eq!(clients[3].accept_names().await, ["web"]);
    for (node, lines) in [("hangs", 1), ("takes-9s", 0), ("takes-11s", 1)] {
        assert_eq!(count(&["WARN", "admission check", node]), lines, "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_stream_is_logged_once_with_its_node() {
    let with_check = builder().with_admission(Faulty).start();
    let hash = from_fn(|_, _| -> Result<String, _> { panic!("in the hash") });
    let with_hash = ControlPlane::builder(hash, translate).start();
    for (plane, panic) in [(with_check, "in admit"), (with_hash, "in the hash")] {
        for _ in 0..3 {
            let ended = connect(plane.xds(), "unlucky").await.next().await;
            assert_eq!(ended.unwrap_err().code(), tonic::Code::Internal);
        }
        assert_eq!(count(&["ERROR", panic, "unlucky"]), 1, "{panic}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_nack_and_the_panic_of_its_reader_name_the_node_under_a_warn_filter() {
    let clusters = ResourceTypes::well_known()
        .get(CLUSTER)
        .with_nack_reader(|_| panic!("in the reader"));
    let types = ResourceTypes::well_known().with(clusters);
    let plane = builder()
        .with_server(|server| server.with_session(|session| session.with_types(types)))
        .start();
    plane.publish(1).await.unwrap();
    let mut client = connect(plane.xds(), "picky").await;
    let response = client.next().await.unwrap();
    client.nack(&response, "no");
    sleep(SECOND).await;
    assert_eq!(count(&["WARN", "NACKed", r#"error="no""#, "picky"]), 1);
    assert_eq!(count(&["ERROR", "in the reader", "picky"]), 1);
    // A `log` logger would print the span of every healthy stream.
    assert_eq!(count(&["span xds_stream"]), 0);
}

#[tokio::test(start_paused = true)]
async fn the_panics_of_sinks_and_observers_are_logged_ever_more_rarely() {
    record_log();
    let cache = SnapshotCache::new(NodeId::default()).with_observer(Arc::new(Faulty));
    let (_writer, reader) = cache.with_delivery_sink(Arc::new(Faulty)).split();
    let xds = XdsServer::builder(Arc::new(reader)).build();
    for node in 0..10 {
        connect(&xds, &node.to_string()).await;
    }
    assert_eq!(
        count(&["ERROR", "a delivery sink panicked", "in opened"]),
        4
    );
    assert_eq!(
        count(&["ERROR", "a group observer panicked", "in first_node"]),
        4
    );
}

#[tokio::test(start_paused = true)]
async fn the_panic_and_the_end_of_a_resolver_are_logged() {
    record_log();
    let cache = OnDemandCache::new(SnapshotCache::new(NodeId::default()), [CLUSTER]);
    let (_writer, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
    let task = tokio::spawn(resolutions.run(Faulty, TokioClock::new()));
    let xds = XdsServer::builder(Arc::new(reader)).build();
    let mut client = connect(&xds, "curious").await;
    client.subscribe(&CLUSTER, &["unknown"]);
    sleep(SECOND / 100).await;
    assert_eq!(count(&["ERROR", "in resolve"]), 1);
    assert_eq!(count(&["Resolutions was dropped"]), 0);
    task.abort();
    sleep(SECOND).await;
    assert_eq!(count(&["INFO", "Resolutions was dropped"]), 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_logs_its_panics_and_the_drop_of_its_last_clone() {
    record_log();
    let source = Polled::every(SECOND, || async { Ok::<_, BoxError>(1) });
    let follower = Follower::spawn("inventory", source, |_| panic!("in the sink"));
    drop(follower.clone());
    sleep(5 * SECOND).await;
    assert_eq!(count(&["ERROR", "inventory", "in the sink"]), 1);
    assert_eq!(count(&["inventory", "dropped"]), 0);
    drop(follower);
    sleep(SECOND).await;
    assert_eq!(count(&["INFO", "inventory", "dropped"]), 1);
}

#[tokio::test(start_paused = true)]
async fn the_panic_of_a_translator_is_logged_as_an_error() {
    record_log();
    let translate = |_: &u16, _: &String, _: &mut SnapshotBuilder| -> Result<(), BoxError> {
        panic!("in translate")
    };
    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    plane.publisher().serve_group(&"edge".to_owned());
    plane.publish(1).await.unwrap_err();
    assert_eq!(count(&["ERROR", "in translate"]), 1);
}

#[cfg(feature = "steering")]
mod steering {
    use std::sync::atomic::{AtomicBool, Ordering};

    use portolan::steering::{
        DecisionStore, MemoryStore, RolloutPlan, Steering, Step, StoreFuture,
    };

    use super::*;

    /// Panics in its first write.
    #[derive(Debug, Default)]
    struct Store(MemoryStore, AtomicBool);

    impl DecisionStore for Store {
        fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
            self.0.get(key)
        }

        fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
            self.0.list(prefix)
        }

        fn swap<'a>(
            &'a self,
            key: &'a str,
            expected: u64,
            value: Option<Vec<u8>>,
        ) -> StoreFuture<'a, bool> {
            assert!(self.1.swap(true, Ordering::Relaxed), "in swap");
            self.0.swap(key, expected, value)
        }

        fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
            self.0.changed(after)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rollout_survives_and_logs_the_panics_of_its_store_and_health_check() {
        let plan = RolloutPlan::new([Step::percent(100)])
            .with_health_check(|_| async { panic!("in the health check") });
        let steering = Steering::builder()
            .with_decisions(Store::default())
            .with_rollout(plan);
        let plane = builder().with_steering(steering).start();
        plane.publish(1).await.unwrap();
        let mut client = connect(plane.xds(), "canary").await;
        let first = client.accept().await.unwrap();
        sleep(60 * SECOND).await;
        plane.publish(2).await.unwrap();
        client.accept().await.unwrap();
        assert_eq!(client.accept().await.unwrap().resources, first.resources);
        assert_eq!(
            count(&["ERROR", "the decision store panicked", "in swap"]),
            1
        );
        assert_eq!(count(&["ERROR", "a health check panicked"]), 1);
    }
}

#[cfg(feature = "consistency")]
#[tokio::test(start_paused = true)]
async fn a_change_that_freezes_an_assignment_is_logged_although_the_error_stays_the_same() {
    fn translate(
        (prefix, has_mistake): &(&'static str, bool),
        _: &String,
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        let host = build::virtual_host("shop", ["*"], [build::prefix_route(*prefix, "cart")]);
        out.add(&build::http_listener(
            "http",
            "127.0.0.1:80".parse()?,
            "routes",
        ))?
        .add(&build::route_configuration("routes", [host]))?
        .add(&build::eds_cluster("cart"))?
        .add(&build::assignment("cart", ["127.0.0.1:8080".parse()?]))?;
        if *has_mistake {
            out.add(&build::tcp_listener(
                "tcp",
                "127.0.0.1:81".parse()?,
                "missing",
            ))?;
        }
        Ok(())
    }

    record_log();
    let plane = ControlPlane::builder(NodeCluster::default(), translate)
        .with_checks(portolan::Checks::strict())
        .start();
    plane.publisher().serve_group(&"freezing".to_owned());
    let line = ["WARN", "no longer follow the model", "freezing"];
    plane.publish(("/cart", false)).await.unwrap();
    plane.publish(("/cart", true)).await.unwrap_err();
    assert_eq!(count(&line), 0);
    for _ in 0..2 {
        plane.publish(("/basket", true)).await.unwrap_err();
    }
    let details = [
        "resources=1",
        "the change of the route for",
        "/cart",
        "shop",
    ];
    assert_eq!(count(&[&line[..], &details].concat()), 1);

    // Nobody can act on a warning about a departed group.
    plane.publisher().release_group(&"freezing".to_owned());
    sleep(120 * SECOND).await;
    plane.publish(("/bag", true)).await.unwrap();
    assert_eq!(count(&line), 1);
}

#[tokio::test(start_paused = true)]
async fn a_denied_group_stops_asking_for_a_confirmation_after_its_linger_time() {
    fn optional(port: &u16, group: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
        match port {
            0 => Ok(()),
            _ => translate(port, group, out),
        }
    }
    record_log();
    let plane = ControlPlane::builder(NodeCluster::default(), optional).start();
    let pod = "departed-pod".to_owned();
    plane.publisher().serve_group(&pod);
    plane.publish(80).await.unwrap();
    plane.publish(0).await.unwrap_err();
    assert_eq!(count(&["WARN", &pod, "confirm_deletion"]), 1);

    plane.publisher().release_group(&pod);
    // The log would repeat the cause after a minute.
    sleep(120 * SECOND).await;
    plane.publish(0).await.unwrap();
    assert_eq!(count(&["WARN", &pod]), 1);
}
