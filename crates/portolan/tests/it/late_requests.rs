//! No report counts the ACKs of a client that has yet to request a part of the change.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan::prelude::*;
use portolan::steering::{RolloutPlan, Steering, Step};
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::service::discovery::v3::DiscoveryRequest;
use portolan_harness::Sotw;
use tokio::time::{sleep, timeout};

/// With a paused clock, this time passes only when all other work is done.
const MOMENT: Duration = Duration::from_millis(1);

const ALL_REPORTS: [&str; 4] = ["wait", "status", "part_status", "history"];

/// The names of the clusters. The routes lead to each of them.
const SITE: Table<Vec<&str>> = Table::new("site");
const BACKEND: Part = Part::new("backend", backend);

const WITHOUT_ASSIGNMENT: &str = "unassigned";

type Plane = ControlPlane<Tables, String>;

fn backend(name: &str, _: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    out.add(&build::eds_cluster(name))?;
    if name != WITHOUT_ASSIGNMENT {
        out.add(&build::assignment(name, [address()]))?;
    }
    Ok(())
}

fn group(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let mut routes = Vec::new();
    for name in model.get(SITE, "").unwrap().iter() {
        model.include(BACKEND, name);
        routes.push(build::prefix_route(format!("/{name}"), *name));
    }
    let host = build::virtual_host("all", ["*"], routes);
    out.add(&build::http_listener("http", address(), "routes"))?
        .add(&build::route_configuration("routes", [host]))?;
    Ok(())
}

fn address() -> SocketAddr {
    ([127, 0, 0, 1], 1).into()
}

async fn publish(plane: &Plane, clusters: &[&'static str]) {
    let mut model = Tables::new();
    model.insert(SITE, "", clusters.to_vec());
    plane.publish(model).await.unwrap();
}

async fn start(plan: Option<RolloutPlan>, clusters: &[&'static str]) -> Plane {
    let mut steering = Steering::builder();
    if let Some(plan) = plan {
        steering = steering.with_rollout(plan);
    }
    let builder = ControlPlane::builder(NodeCluster::default(), Tracked::new(group));
    let plane = builder.with_steering(steering).start();
    plane.publisher().serve_group(&"edge".to_owned());
    publish(&plane, clusters).await;
    plane
}

fn node(user_agent: &str) -> Node {
    let mut node = build::node("canary", "edge");
    user_agent.clone_into(&mut node.user_agent_name);
    node
}

async fn connect(plane: &Plane, user_agent: &str) -> Sotw {
    let client = Sotw::open_as(plane.xds().ads(), node(user_agent), &[]).await;
    client.unwrap().reading_ahead()
}

/// Answers all responses, and NACKs those of the `rejected` type.
async fn answer_all(client: &mut Sotw, rejected: Option<&TypeUrl>) {
    while let Ok(response) = timeout(MOMENT, client.next()).await {
        let response = response.unwrap();
        if rejected.is_some_and(|url| url.as_str() == response.type_url) {
            client.nack(&response, "invalid");
        } else {
            client.ack(&response);
        }
    }
}

async fn keep_acking(mut client: Sotw) {
    while let Ok(Some(response)) = client.responses.message().await {
        client.ack(&response);
    }
}

async fn connect_pod(plane: &Plane, user_agent: &str, number: usize) -> Sotw {
    let mut node = node(user_agent);
    node.id = format!("pod-{number}");
    let client = Sotw::open_as(plane.xds().ads(), node, &[]).await;
    client.unwrap().reading_ahead()
}

/// A gRPC client with the cluster `a`.
async fn grpc_client(plane: &Plane, rejected: Option<&TypeUrl>) -> Sotw {
    let mut client = connect(plane, "gRPC Go").await;
    subscribe_to_a(&mut client, rejected).await;
    client
}

async fn subscribe_to_a(client: &mut Sotw, rejected: Option<&TypeUrl>) {
    let names = [
        (LISTENER, "http"),
        (ROUTE, "routes"),
        (CLUSTER, "a"),
        (ENDPOINT, "a"),
    ];
    for (url, name) in names {
        client.subscribe(&url, &[name]);
        answer_all(client, rejected).await;
    }
}

/// An Envoy with the clusters `a` and `b`, and the version of its clusters.
async fn envoy(plane: &Plane) -> (Sotw, String) {
    let mut client = connect(plane, "envoy").await;
    client.subscribe(&CLUSTER, &[]);
    let version = client.accept().await.unwrap().version_info;
    request_other_types(&mut client);
    answer_all(&mut client, None).await;
    (client, version)
}

fn request_other_types(client: &mut Sotw) {
    client.subscribe(&ENDPOINT, &["a", "b"]);
    client.subscribe(&LISTENER, &[]);
    client.subscribe(&ROUTE, &["routes"]);
}

/// Opens a stream on which Envoy has requested only its unchanged clusters so far.
async fn reconnect(plane: &Plane, previous: Sotw, cluster_version: &str) -> Sotw {
    drop(previous);
    sleep(MOMENT).await;
    let client = connect(plane, "envoy").await;
    let request = DiscoveryRequest {
        node: Some(node("envoy")),
        type_url: CLUSTER.to_string(),
        version_info: cluster_version.to_owned(),
        ..DiscoveryRequest::default()
    };
    client.requests.send(request).unwrap();
    sleep(MOMENT).await;
    client
}

/// The reports according to which the client has ACKed the newest model, or its part for the backend `b`.
async fn acked_by(plane: &Plane) -> Vec<&'static str> {
    let wait = plane
        .publisher()
        .wait(WaitScope::all(), Duration::from_millis(100));
    let report = wait.await.unwrap();
    assert_eq!(report.nodes().count(), 1);
    let node = plane.xds().status().node("canary").unwrap();
    let steering = plane.steering().unwrap();
    let newest = steering.status("edge").unwrap().model;
    let ack_statuses = steering.ack_statuses("edge");
    let mut ack_statuses = ack_statuses.iter();
    let acks = [
        report.is_accepted(),
        node.is_settled() && !node.is_rejecting(),
        plane.publisher().part_status(BACKEND, "b").state() == PartState::Live,
        ack_statuses.any(|ack_status| ack_status.id == newest && ack_status.has_ack),
    ];
    let reports = ALL_REPORTS.into_iter().zip(acks);
    reports
        .filter(|(_, has_ack)| *has_ack)
        .map(|(report, _)| report)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_reconnected_envoy_has_acked_only_after_all_first_requests() {
    let plane = start(None, &["a", "b"]).await;
    let (client, version) = envoy(&plane).await;
    publish(&plane, &["b", "a"]).await;
    let mut client = reconnect(&plane, client, &version).await;
    assert_eq!(acked_by(&plane).await, [""; 0]);

    request_other_types(&mut client);
    answer_all(&mut client, None).await;
    assert_eq!(acked_by(&plane).await, ALL_REPORTS);
}

#[tokio::test(start_paused = true)]
async fn grpc_has_acked_a_new_cluster_only_after_its_endpoints() {
    let plane = start(None, &["a"]).await;
    let mut client = grpc_client(&plane, None).await;
    publish(&plane, &["a", "b"]).await;
    for url in [CLUSTER, ENDPOINT] {
        answer_all(&mut client, None).await;
        assert_eq!(acked_by(&plane).await, [""; 0], "before {url}");
        client.subscribe(&url, &["a", "b"]);
    }
    answer_all(&mut client, None).await;
    assert_eq!(acked_by(&plane).await, ALL_REPORTS);
}

#[tokio::test(start_paused = true)]
async fn grpc_has_acked_nothing_while_it_lacks_an_assignment() {
    // The default checks only warn of a missing assignment in the first snapshot.
    let clusters = ["a", "b", WITHOUT_ASSIGNMENT];
    let plane = start(None, &clusters).await;
    let mut client = grpc_client(&plane, None).await;
    for url in [CLUSTER, ENDPOINT] {
        client.subscribe(&url, &clusters);
        answer_all(&mut client, None).await;
    }
    publish(&plane, &["b", "a", WITHOUT_ASSIGNMENT]).await;
    answer_all(&mut client, None).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(acked_by(&plane).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_starting_envoy_has_acked_nothing_while_it_warms_its_clusters() {
    let plane = start(None, &["a", "b"]).await;
    let mut client = connect(&plane, "envoy").await;
    client.subscribe(&CLUSTER, &[]);
    client.subscribe(&ENDPOINT, &["a", "b"]);
    answer_all(&mut client, None).await;
    sleep(Duration::from_secs(50)).await;
    let reports = acked_by(&plane).await;
    assert!(
        reports.iter().all(|report| *report == "part_status"),
        "{reports:?}"
    );

    request_other_types(&mut client);
    answer_all(&mut client, None).await;
    assert_eq!(acked_by(&plane).await, ALL_REPORTS);
}

#[tokio::test(start_paused = true)]
async fn a_nack_of_other_endpoints_does_not_replace_an_expected_request() {
    let plane = start(None, &["a"]).await;
    let mut client = grpc_client(&plane, Some(&ENDPOINT)).await;
    publish(&plane, &["a", "b"]).await;
    answer_all(&mut client, Some(&ENDPOINT)).await;
    assert_eq!(acked_by(&plane).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_wait_reports_a_nack_while_a_request_is_expected() {
    let plane = start(None, &["a"]).await;
    let mut client = connect(&plane, "envoy").await;
    client.subscribe(&CLUSTER, &[]);
    answer_all(&mut client, Some(&CLUSTER)).await;
    let wait = plane.publisher().wait(WaitScope::all(), MOMENT * 100);
    let outcome = wait.await.unwrap().nodes().next().unwrap().2.to_string();
    assert!(outcome.starts_with("NACKed"), "{outcome}");
}

#[tokio::test(start_paused = true)]
async fn a_rollout_waits_for_all_first_requests_of_a_reconnected_canary() {
    for rejected in [None, Some(ROUTE)] {
        let step = Step::nodes(|node| node.id() == "canary").with_soak_time(Duration::ZERO);
        let plane = start(Some(RolloutPlan::new([step])), &["a", "b"]).await;
        let status = || plane.steering().unwrap().status("edge").unwrap();
        let (client, version) = envoy(&plane).await;
        publish(&plane, &["b", "a"]).await;
        let mut client = reconnect(&plane, client, &version).await;
        sleep(Duration::from_secs(4)).await;
        assert!(status().rollout.is_some());

        request_other_types(&mut client);
        answer_all(&mut client, rejected.as_ref()).await;
        sleep(Duration::from_mins(1)).await;
        let status = status();
        assert!(status.rollout.is_none());
        assert_eq!(status.served == status.model, rejected.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollout_completes_while_healthy_clients_keep_connecting() {
    let step = Step::percent(50).with_soak_time(Duration::from_secs(1));
    let plan = RolloutPlan::new([step]).with_timeout(Duration::from_secs(30));
    let plane = start(Some(plan), &["a", "b"]).await;
    let status = || plane.steering().unwrap().status("edge").unwrap();
    for number in 0..60 {
        if number == 20 {
            publish(&plane, &["b", "a"]).await;
        }
        // The client never requests the cluster `b`, as if only another virtual host used it.
        let mut client = connect_pod(&plane, "gRPC Go", number).await;
        subscribe_to_a(&mut client, None).await;
        tokio::spawn(keep_acking(client));
        sleep(Duration::from_millis(200)).await;
    }
    let status = status();
    assert!(status.rollout.is_none(), "{:?}", status.rollout);
    assert_eq!(status.served, status.model);
}

#[tokio::test(start_paused = true)]
async fn a_step_waits_for_a_minority_that_connects_just_before_it_would_pass() {
    // The soak time and the start of the three canaries, in seconds from the publication.
    for (soak_time, start_time) in [(0, 0), (30, 29)] {
        let step = Step::nodes(|_| true).with_soak_time(Duration::from_secs(soak_time));
        let plane = start(Some(RolloutPlan::new([step])), &["a", "b"]).await;
        let status = || plane.steering().unwrap().status("edge").unwrap();
        for number in 0..5 {
            let mut client = connect_pod(&plane, "envoy", number).await;
            client.subscribe(&CLUSTER, &[]);
            request_other_types(&mut client);
            tokio::spawn(keep_acking(client));
        }
        sleep(Duration::from_secs(10)).await;
        publish(&plane, &["b", "a"]).await;
        sleep(Duration::from_secs(start_time) + MOMENT).await;
        let first_step = status().rollout.unwrap().step;

        let mut late = Vec::new();
        for number in 5..8 {
            let mut client = connect_pod(&plane, "envoy", number).await;
            client.subscribe(&CLUSTER, &[]);
            answer_all(&mut client, None).await;
            late.push(client);
        }
        sleep(Duration::from_secs(4)).await;
        // The step for the whole fleet would wait for them too, so the outcome alone does not show which step has waited.
        let rollout = status().rollout.unwrap();
        assert_eq!(rollout.step, first_step, "soak time: {soak_time} s");
        for client in &mut late {
            request_other_types(client);
            answer_all(client, Some(&ROUTE)).await;
        }
        sleep(Duration::from_secs(2)).await;
        let status = status();
        assert!(status.rollout.is_none());
        assert_ne!(status.served, status.model, "soak time: {soak_time} s");
    }
}
