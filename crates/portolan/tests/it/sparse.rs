//! Clients that subscribe to a few names: waits, the page, further sources, and values from admission.

#![cfg(all(
    feature = "admin",
    feature = "consistency",
    feature = "metrics",
    feature = "steering"
))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use portolan::cache::{LinearCache, OnDemandCache, RequestedName, Resolution, Resolver};
use portolan::consistency::Checks;
use portolan::core::node_hash::{Constant, from_fn};
use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::core::{StreamError, TypeUrl};
use portolan::prelude::*;
use portolan::server::{AdmissionRequest, StreamInfo, TurnInfo};
use portolan::steering::{RolloutPlan, Steering, Step, Until};
use portolan::translator::NodeOutcome;
use portolan::{ControlPlaneBuilder, TokioClock};
use portolan_harness::Delta;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tower::ServiceExt as _;

/// The port of each service. A service without one has only a cluster.
type Model = BTreeMap<&'static str, Option<u16>>;
type Plane = ControlPlane<Model, String>;

fn translate(model: &Model, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    for (name, port) in model {
        out.add(&build::eds_cluster(*name))?;
        if let Some(port) = port {
            out.add(&build::assignment(*name, [([127, 0, 0, 1], *port).into()]))?;
        }
    }
    Ok(())
}

fn builder() -> ControlPlaneBuilder<Model, Constant<String>> {
    ControlPlane::builder(Constant::new("g".to_owned()), translate)
}

fn ports(a: u16, b: u16) -> Model {
    [("a", Some(a)), ("b", Some(b))].into()
}

/// Subscribes to a name, and ACKs the first `acks` responses. Returns the names of the received resources.
async fn client(
    plane: &Plane,
    id: &str,
    (url, name): (TypeUrl, &str),
    acks: usize,
) -> mpsc::UnboundedReceiver<String> {
    let mut stream = Delta::open(plane.xds().ads(), id, &[]).await.unwrap();
    stream.subscribe(&url, &[name]);
    let (names, received) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut acks = 0..acks;
        while let Ok(Some(response)) = stream.responses.message().await {
            for resource in &response.resources {
                drop(names.send(resource.name.clone()));
            }
            if acks.next().is_some() {
                stream.ack(&response);
            }
        }
    });
    // With a paused clock, a sleep ends when all other work is done.
    sleep(Duration::from_secs(1)).await;
    received
}

async fn outcomes(plane: &Plane) -> Vec<NodeOutcome> {
    let wait = plane
        .publisher()
        .wait(WaitScope::all(), Duration::from_secs(2));
    wait.await
        .unwrap()
        .nodes()
        .map(|(.., outcome)| outcome.clone())
        .collect()
}

async fn get(routes: &axum::Router, path: &str) -> Value {
    let client = axum::extract::ConnectInfo(std::net::SocketAddr::from(([127, 0, 0, 1], 1)));
    let request = Request::get(path).extension(client);
    let request = request.body(Body::empty()).unwrap();
    let response = routes.clone().oneshot(request).await.unwrap();
    serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap()
}

/// Counts the turns of the node `b`, and the publications that they report as superseded.
#[derive(Clone, Debug, Default)]
struct Turns(Arc<[AtomicUsize; 2]>);

impl Turns {
    fn take(&self) -> [usize; 2] {
        self.0
            .each_ref()
            .map(|count| count.swap(0, Ordering::SeqCst))
    }
}

impl Callbacks for Turns {
    fn turn(&self, stream: &StreamInfo, turn: &TurnInfo) {
        if stream.node().is_some_and(|node| node.id() == "b") {
            self.0[0].fetch_add(1, Ordering::SeqCst);
            self.0[1].fetch_add(turn.superseded() as usize, Ordering::SeqCst);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn waits_and_the_page_count_a_stream_that_was_not_woken() {
    let secrets = LinearCache::new(well_known::SECRET).split();
    secrets.0.replace_all([]).map(drop).unwrap();
    for builder in [
        builder(),
        builder().with_steering(Steering::builder().with_quarantine()),
        builder().with_source([well_known::SECRET], secrets.1),
    ] {
        let turns = Turns::default();
        let plane = builder.with_callbacks(turns.clone()).start();
        let routes = plane.admin().routes();
        plane.publish(ports(1, 1)).await.unwrap();
        let _a = client(&plane, "a", (ENDPOINT, "a"), 3).await;
        let _b = client(&plane, "b", (ENDPOINT, "b"), usize::MAX).await;
        turns.take();
        for port in [2, 3] {
            plane.publish(ports(port, 1)).await.unwrap();
            assert_eq!(
                outcomes(&plane).await,
                [NodeOutcome::Acked, NodeOutcome::Acked]
            );
            sleep(Duration::from_secs(5)).await;
            let fleet = get(&routes, "/api/v1/fleet").await;
            assert_eq!(fleet["nodes"][1]["publication"], port, "{fleet}");
        }
        plane.publish(ports(4, 1)).await.unwrap();
        assert_eq!(
            outcomes(&plane).await,
            [NodeOutcome::Pending, NodeOutcome::Acked]
        );
        let group = get(&routes, "/api/v1/groups/g").await;
        assert_eq!(
            group["publications"][0]["not_acked_by"],
            serde_json::json!(["a"])
        );
        assert_eq!(group["publications"][1]["acked_by"], 2);
        assert_eq!(turns.take(), [0, 0]);

        plane.publish(ports(4, 2)).await.unwrap();
        assert_eq!(outcomes(&plane).await[1], NodeOutcome::Acked);
        assert_matches!(turns.take(), [turns, 0] if turns > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_does_not_count_an_unaffected_node_from_which_a_rollout_withholds_the_model() {
    let first = Step::nodes(|node| node.id() == "a").with_soak_time(Duration::from_hours(1));
    let plan = RolloutPlan::new([first]);
    let plane = builder()
        .with_steering(Steering::builder().with_rollout(plan))
        .start();
    plane.publish(ports(1, 1)).await.unwrap();
    let _a = client(&plane, "a", (CLUSTER, "c"), usize::MAX).await;
    let mut b = client(&plane, "b", (CLUSTER, "c"), usize::MAX).await;
    for port in [2, 3] {
        let mut model = ports(port, 1);
        model.insert("c", Some(1));
        plane.publish(model).await.unwrap();
        assert_eq!(outcomes(&plane).await[1], NodeOutcome::Pending);
    }
    assert!(b.try_recv().is_err());
}

#[tokio::test(start_paused = true)]
async fn a_wait_does_not_count_the_acks_of_a_model_that_was_rolled_back() {
    let plane = builder().with_steering(Steering::builder()).start();
    plane.publish(ports(1, 1)).await.unwrap();
    let _a = client(&plane, "a", (CLUSTER, "c"), usize::MAX).await;
    let steering = plane.steering().unwrap();
    let first = steering.status("g").unwrap().model;
    let mut model = ports(1, 1);
    model.insert("c", Some(1));
    plane.publish(model).await.unwrap();
    assert_eq!(outcomes(&plane).await, [NodeOutcome::Acked]);
    let until = Until::Released;
    steering.rollback("g", first, until).await.unwrap();
    assert_eq!(outcomes(&plane).await, [NodeOutcome::Pending]);
    steering.release("g").await.unwrap();
    assert!(outcomes(&plane).await[0].is_accepted());
}

#[tokio::test(start_paused = true)]
async fn the_time_of_a_change_does_not_start_at_an_earlier_one_that_left_the_stream_out() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let plane = builder().start();
    plane.publish(ports(1, 1)).await.unwrap();
    let _b = client(&plane, "b", (ENDPOINT, "b"), usize::MAX).await;
    for model in [ports(2, 1), ports(2, 2)] {
        plane.publish(model).await.unwrap();
        sleep(Duration::from_secs(100)).await;
    }
    let metrics = recorder.handle().render();
    let value = |suffix: &str| {
        let series =
            format!("portolan_change_to_settled_seconds_{suffix}{{outcome=\"accepted\"}} ");
        let value = metrics.lines().find_map(|line| line.strip_prefix(&series));
        value.unwrap().parse::<f64>().unwrap()
    };
    assert_eq!(value("count"), 1.0);
    assert!(value("sum") < 100.0, "{metrics}");
}

#[tokio::test(start_paused = true)]
async fn a_source_serves_its_types_and_the_checks_know_them() {
    let (endpoints, reader) = LinearCache::new(ENDPOINT).split();
    let builder = builder().with_checks(Checks::strict());
    let plane = builder.with_source([ENDPOINT], reader).start();
    let mut clusters = client(&plane, "a", (CLUSTER, "a"), usize::MAX).await;
    let mut assignments = client(&plane, "a", (ENDPOINT, "a"), usize::MAX).await;
    plane.publish(Model::from([("a", None)])).await.unwrap();
    assert_eq!(clusters.recv().await.unwrap(), "a");
    sleep(Duration::from_secs(1)).await;
    let fleet = get(&plane.admin().routes(), "/api/v1/fleet").await;
    assert_eq!(fleet["nodes"][0]["reason"], "waits for the source of EDS");
    for port in [1, 2] {
        let assignment = build::assignment("a", [([127, 0, 0, 1], port).into()]);
        endpoints
            .upsert(assignment.to_resource())
            .map(drop)
            .unwrap();
        assert_eq!(assignments.recv().await.unwrap(), "a");
    }
    assert_eq!(outcomes(&plane).await, [NodeOutcome::Acked]);
    let group = get(&plane.admin().routes(), "/api/v1/groups/g").await;
    assert_eq!(group["publications"][0]["acked_by"], 1, "{group}");

    let report = plane.publish(ports(1, 1)).await;
    let group = get(&plane.admin().routes(), "/api/v1/groups/g").await;
    assert!(
        group["findings"].to_string().contains("served-elsewhere"),
        "{report:?} {group}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_fallback_source_resolves_the_names_that_the_translator_lacks() {
    struct Any;

    impl Resolver<String> for Any {
        async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
            Resolution::found(
                build::eds_cluster(requested.name.as_str())
                    .to_resource()
                    .build()
                    .unwrap(),
            )
        }
    }

    let cache = OnDemandCache::new(SnapshotCache::new(NodeId::default()), [CLUSTER]);
    let (_writer, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
    tokio::spawn(resolutions.run(Any, TokioClock::new()));
    let plane = builder().with_fallback_source([CLUSTER], reader).start();
    plane.publish(ports(1, 1)).await.unwrap();
    let mut all = client(&plane, "all", (CLUSTER, "*"), usize::MAX).await;
    let mut one = client(&plane, "one", (CLUSTER, "x"), usize::MAX).await;
    assert_eq!(one.recv().await.unwrap(), "x");
    assert_eq!(
        Vec::from_iter(std::iter::from_fn(|| all.try_recv().ok())),
        ["a", "b"]
    );
    let node = plane.xds().status().node("one").unwrap();
    assert_eq!(node.streams()[0].info().group(), Some("g"));
}

#[tokio::test(start_paused = true)]
async fn the_node_hash_and_callbacks_read_what_admission_attached() {
    struct Tenant(String);

    #[derive(Debug)]
    struct Database(mpsc::UnboundedSender<String>);

    impl Admission for Database {
        async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
            sleep(Duration::from_millis(1)).await;
            request.attach(Tenant(format!("tenant of {}", request.node().id())));
            request.attach(7_u8);
            Ok(())
        }
    }

    impl Callbacks for Database {
        fn stream_admitted(&self, stream: &StreamInfo) {
            let peer = stream.peer();
            assert!(!format!("{peer:?}").contains("tenant of"));
            let (tenant, number) = (peer.extension::<Tenant>().unwrap(), peer.extension::<u8>());
            self.0.send(format!("{} {number:?}", tenant.0)).unwrap();
        }
    }

    let by_tenant = from_fn(|_, peer| Ok(peer.extension::<Tenant>().unwrap().0.clone()));
    let (seen, mut admitted) = mpsc::unbounded_channel();
    let plane = ControlPlane::builder(by_tenant, translate)
        .with_admission(Database(seen.clone()))
        .with_callbacks(Database(seen))
        .start();
    let _n = client(&plane, "n", (CLUSTER, "a"), 0).await;
    assert_eq!(admitted.try_recv().unwrap(), "tenant of n Some(7)");
    assert_eq!(plane.snapshots().groups(), ["tenant of n"]);
}
