//! `Publisher::wait` for streams that do not settle.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod seeded;

use std::collections::BTreeMap;
use std::time::Duration;

use portolan::LinearCache;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan::prelude::*;
use portolan::translator::NodeOutcome;
use portolan_harness::{Delta, Request, Stream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// With a paused clock, this time passes only when all other work is done.
const MOMENT: Duration = Duration::from_millis(1);

/// After this time, the server sends a change although the client has not answered the previous one.
const PACING: Duration = Duration::from_secs(6);

/// More responses than a session remembers of one type.
const FLOOD: u64 = 70;

/// Each cluster and route configuration has a revision. The client of the seeded test NACKs odd ones.
#[derive(Clone, Debug, Default)]
struct Model {
    clusters: BTreeMap<String, u64>,
    /// The revision and the cluster of each route configuration.
    routes: BTreeMap<String, (u64, String)>,
    /// The cluster of the TCP listener.
    tcp: Option<&'static str>,
}

type Plane = ControlPlane<Model, String>;

fn translate(model: &Model, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let address: std::net::SocketAddr = "127.0.0.1:1".parse()?;
    for (name, revision) in &model.clusters {
        let mut cluster = build::static_cluster(name, [address]);
        cluster.alt_stat_name = revision.to_string();
        out.add(&cluster)?;
    }
    for (name, (revision, cluster)) in &model.routes {
        let host = build::virtual_host(
            revision.to_string(),
            ["*"],
            [build::prefix_route("/", cluster)],
        );
        out.add(&build::route_configuration(name, [host]))?;
    }
    if let Some(cluster) = model.tcp {
        out.add(&build::tcp_listener("tcp", address, cluster))?;
    }
    Ok(())
}

/// A TCP listener with its cluster, and the cluster `web` in this revision.
fn site(tcp: &'static str, web: u64) -> Model {
    Model {
        clusters: [(tcp.to_owned(), 0), ("web".to_owned(), web)].into(),
        routes: [("r".to_owned(), (0, "web".to_owned()))].into(),
        tcp: Some(tcp),
    }
}

async fn receive<Q: Request>(client: &mut Stream<Q>) -> Option<Q::Response> {
    Some(timeout(MOMENT, client.next()).await.ok()?.unwrap())
}

async fn ack_all(client: &mut Delta) {
    while let Some(response) = receive(client).await {
        client.ack(&response);
    }
}

fn start() -> Plane {
    ControlPlane::builder(NodeCluster::default(), translate).start()
}

async fn connect(plane: &Plane) -> Delta {
    plane.publisher().serve_group(&"n".to_owned());
    plane.publish(site("old", 0)).await.unwrap();
    let client = Delta::open(plane.xds().ads(), "n", &[CLUSTER, LISTENER]).await;
    let mut client = client.unwrap().reading_ahead();
    ack_all(&mut client).await;
    client
}

/// Publishes a model, and starts a wait for the only node.
async fn publish(plane: &Plane, model: Model, scope: WaitScope<String>) -> JoinHandle<NodeOutcome> {
    plane.publish(model).await.unwrap();
    let publisher = plane.publisher().clone();
    let wait = tokio::spawn(async move {
        let report = publisher
            .wait(scope, Duration::from_hours(1))
            .await
            .unwrap();
        report.nodes().next().unwrap().2.clone()
    });
    sleep(MOMENT).await;
    wait
}

async fn outcome(wait: &mut JoinHandle<NodeOutcome>) -> String {
    let ended = timeout(MOMENT, wait).await;
    ended
        .map_or(NodeOutcome::Pending, Result::unwrap)
        .to_string()
        .replace("envoy.config.cluster.v3.", "")
}

#[tokio::test(start_paused = true)]
async fn an_answer_ends_its_wait_while_a_newer_response_is_in_flight() {
    for (error, expected) in [
        (None, "superseded by 3"),
        (Some("no"), "NACKed: Cluster: no"),
    ] {
        let plane = start();
        let mut client = connect(&plane).await;
        let mut first = publish(&plane, site("old", 1), WaitScope::all()).await;
        let mut second = publish(&plane, site("old", 2), WaitScope::all()).await;
        let response = client.next().await.unwrap();
        client.answer(&response, error);
        assert_eq!(outcome(&mut first).await, expected);
        assert_eq!(outcome(&mut second).await, "pending");
        ack_all(&mut client).await;
        assert_eq!(outcome(&mut second).await, "ACKed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_newly_requested_name_reopens_its_type() {
    let plane = start();
    let mut client = connect(&plane).await;
    let mut wait = publish(&plane, site("old", 1), WaitScope::all()).await;
    publish(&plane, site("old", 2), WaitScope::all()).await;
    client.subscribe(&ROUTE, &["r"]);
    client.accept().await.unwrap();
    assert_eq!(outcome(&mut wait).await, "pending");
    assert_eq!(client.accept_names().await, ["r"]);
    assert_eq!(outcome(&mut wait).await, "superseded by 3");
}

#[tokio::test(start_paused = true)]
async fn a_wait_includes_its_own_and_earlier_removals_but_no_later_ones() {
    let plane = start();
    let mut client = connect(&plane).await;
    let mut before = publish(&plane, site("old", 1), WaitScope::all()).await;
    let mut own = publish(&plane, site("new", 1), WaitScope::all()).await;
    let mut after = publish(&plane, site("new", 2), WaitScope::all()).await;
    ack_all(&mut client).await;
    assert_eq!(outcome(&mut before).await, "superseded by 4");
    sleep(Duration::from_secs(700)).await;
    assert_eq!(outcome(&mut own).await, "pending");
    assert_eq!(outcome(&mut after).await, "pending");
    assert_eq!(client.accept().await.unwrap().removed_resources, ["old"]);
    assert_eq!(outcome(&mut own).await, "superseded by 4");
    assert_eq!(outcome(&mut after).await, "ACKed");
}

#[tokio::test(start_paused = true)]
async fn a_wait_without_delayed_removals_still_includes_delayed_updates() {
    let plane = start();
    let mut client = connect(&plane).await;
    let scope = WaitScope::all().without_delayed_removals();
    let mut wait = publish(&plane, site("new", 0), scope).await;
    assert_eq!(client.accept_names().await, ["new"]);
    assert_eq!(outcome(&mut wait).await, "pending");
    assert_eq!(client.accept_names().await, ["tcp"]);
    assert_eq!(outcome(&mut wait).await, "ACKed");
}

#[tokio::test(start_paused = true)]
async fn a_nack_does_not_wait_for_a_delayed_removal() {
    let plane = start();
    let mut client = connect(&plane).await;
    let mut earlier = publish(&plane, site("new", 0), WaitScope::all()).await;
    ack_all(&mut client).await;
    let mut own = publish(&plane, site("new", 1), WaitScope::all()).await;
    let response = client.next().await.unwrap();
    client.nack(&response, "no");
    assert_eq!(outcome(&mut own).await, "NACKed: Cluster: no");
    assert_eq!(
        outcome(&mut earlier).await,
        "superseded by 3, NACKed: Cluster: no"
    );

    let mut unchanged = site("new", 1);
    unchanged.routes.insert("other".into(), (0, "web".into()));
    let mut later = publish(&plane, unchanged, WaitScope::all()).await;
    assert_eq!(outcome(&mut later).await, "NACKed: Cluster: no");
}

#[tokio::test(start_paused = true)]
async fn a_wait_ignores_the_types_of_another_source() {
    let (endpoints, reader) = LinearCache::new(ENDPOINT).split();
    let assignment = build::assignment("e", [([127, 0, 0, 1], 1).into()]);
    endpoints
        .replace_all([assignment.to_resource()])
        .map(drop)
        .unwrap();
    let builder = ControlPlane::builder(NodeCluster::default(), translate);
    let plane = builder.with_source([ENDPOINT], reader).start();
    let mut client = connect(&plane).await;
    client.subscribe(&ENDPOINT, &["e"]);
    let _unanswered = client.next().await.unwrap();
    let mut wait = publish(&plane, site("old", 1), WaitScope::all()).await;
    assert_eq!(outcome(&mut wait).await, "pending");
    client.accept().await.unwrap();
    assert_eq!(outcome(&mut wait).await, "ACKed");
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_stays_pending_when_the_session_forgets_its_oldest_responses() {
    let plane = start();
    let mut client = connect(&plane).await;
    let mut first = publish(&plane, site("old", 1), WaitScope::all()).await;
    for revision in 2..=FLOOD {
        plane.publish(site("old", revision)).await.unwrap();
        sleep(PACING).await;
    }
    let mut responses = Vec::new();
    while let Some(response) = receive(&mut client).await {
        responses.push(response);
    }
    assert_eq!(responses.len() as u64, FLOOD);
    assert_eq!(outcome(&mut first).await, "pending");
    responses.iter().for_each(|response| client.ack(response));
    assert_eq!(outcome(&mut first).await, "superseded by 71");
}

/// The site with this revision of its cluster `web`, and those of its route configurations `r` and `s`.
fn with_routes(web: u64, r: u64, s: u64) -> Model {
    let mut model = site("old", web);
    model.routes.insert("r".into(), (r, "web".into()));
    model.routes.insert("s".into(), (s, "web".into()));
    model
}

#[tokio::test(start_paused = true)]
async fn a_wait_ignores_a_type_that_only_a_later_publication_changes() {
    let plane = start();
    let mut client = connect(&plane).await;
    client.subscribe(&ROUTE, &["r"]);
    ack_all(&mut client).await;
    let mut wait = publish(&plane, with_routes(1, 0, 0), WaitScope::all()).await;
    publish(&plane, with_routes(1, 2, 0), WaitScope::all()).await;
    assert_eq!(client.accept_names().await, ["web"]);
    assert_eq!(outcome(&mut wait).await, "superseded by 3");
}

#[tokio::test(start_paused = true)]
async fn a_reply_with_all_changes_completes_its_publication_on_a_busy_type() {
    let plane = start();
    let mut client = connect(&plane).await;
    let mut wait = publish(&plane, with_routes(1, 0, 0), WaitScope::all()).await;
    client.subscribe(&ROUTE, &["r"]);
    assert_eq!(client.accept_names().await, ["web"]);
    let reply = client.next().await.unwrap();
    publish(&plane, with_routes(1, 2, 0), WaitScope::all()).await;
    assert_eq!(outcome(&mut wait).await, "pending");
    client.ack(&reply);
    assert_eq!(outcome(&mut wait).await, "superseded by 3");
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_nacked_resource_ends_a_wait_while_its_type_stays_busy() {
    let plane = start();
    let mut client = connect(&plane).await;
    publish(&plane, with_routes(0, 0, 0), WaitScope::all()).await;
    client.subscribe(&ROUTE, &["r", "s"]);
    ack_all(&mut client).await;
    publish(&plane, with_routes(0, 1, 0), WaitScope::all()).await;
    let invalid = client.next().await.unwrap();
    let mut wait = publish(&plane, with_routes(0, 1, 2), WaitScope::all()).await;
    client.nack(&invalid, "no");
    let valid = client.next().await.unwrap();
    publish(&plane, with_routes(0, 1, 4), WaitScope::all()).await;
    assert_eq!(outcome(&mut wait).await, "pending");
    client.ack(&valid);
    let expected = "NACKed: envoy.config.route.v3.RouteConfiguration: no";
    assert_eq!(outcome(&mut wait).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_response_completes_no_publication_while_its_type_stays_busy() {
    let plane = start();
    let mut client = connect(&plane).await;
    let mut first = publish(&plane, site("old", 1), WaitScope::all()).await;
    for revision in 2..=FLOOD {
        plane.publish(site("old", revision)).await.unwrap();
        sleep(PACING).await;
    }
    let _forgotten = client.next().await.unwrap();
    for _ in 2..FLOOD {
        client.accept().await.unwrap();
    }
    let last_of_flood = client.next().await.unwrap();
    plane.publish(site("old", FLOOD + 1)).await.unwrap();
    sleep(PACING).await;
    client.ack(&last_of_flood);
    assert_eq!(outcome(&mut first).await, "pending");
    ack_all(&mut client).await;
    assert_eq!(outcome(&mut first).await, "superseded by 72");
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_the_cluster_that_a_nacked_listener_lacks_includes_the_repair() {
    for (is_busy, error, expected) in [
        (false, None, "ACKed"),
        (true, None, "superseded by 4"),
        (
            false,
            Some("port"),
            "NACKed: envoy.config.listener.v3.Listener: port",
        ),
    ] {
        let builder = ControlPlane::builder(NodeCluster::default(), translate);
        let plane = builder.with_publish_loop(|of| of.without_checks()).start();
        let mut client = connect(&plane).await;
        let mut model = site("old", 0);
        model.tcp = Some("late");
        let mut lacking = publish(&plane, model.clone(), WaitScope::all()).await;
        let listeners = client.next().await.unwrap();
        client.nack(&listeners, "route: unknown cluster 'late'");
        assert!(outcome(&mut lacking).await.starts_with("NACKed"));

        model.clusters.insert("late".into(), 0);
        let mut wait = publish(&plane, model.clone(), WaitScope::all()).await;
        if is_busy {
            model.clusters.insert("web".into(), 2);
            publish(&plane, model, WaitScope::all()).await;
        }
        assert_eq!(outcome(&mut wait).await, "pending");
        assert_eq!(client.accept_names().await, ["late"]);
        assert_eq!(outcome(&mut wait).await, "pending");
        while let Some(response) = receive(&mut client).await {
            if response.type_url == LISTENER.as_str() {
                client.answer(&response, error);
            }
        }
        assert_eq!(outcome(&mut wait).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_a_nacked_listener_does_not_use_postpones_no_nack() {
    let plane = start();
    let mut client = connect(&plane).await;
    let mut model = site("old", 0);
    model.tcp = Some("web");
    publish(&plane, model.clone(), WaitScope::all()).await;
    let listeners = client.next().await.unwrap();
    client.nack(&listeners, "port");
    model.clusters.insert("other".into(), 0);
    let mut wait = publish(&plane, model, WaitScope::all()).await;
    assert!(outcome(&mut wait).await.ends_with("Listener: port"));
}

#[tokio::test(start_paused = true)]
async fn the_status_behind_a_mux_has_an_answer_before_a_removal_in_the_numbers_of_the_group() {
    let (endpoints, reader) = LinearCache::new(ENDPOINT).split();
    let builder = ControlPlane::builder(NodeCluster::default(), translate);
    let plane = builder.with_source([ENDPOINT], reader).start();
    let mut client = connect(&plane).await;
    for port in 1..4 {
        let assignment = build::assignment("e", [([127, 0, 0, 1], port).into()]);
        let replaced = endpoints.replace_all([assignment.to_resource()]);
        replaced.map(drop).unwrap();
        sleep(MOMENT).await;
    }
    plane.publish(site("new", 0)).await.unwrap();
    ack_all(&mut client).await;
    let status = plane.xds().status();
    let node = status.nodes().next().unwrap();
    let stream = &node.streams()[0];
    let answers = [stream.group_settlement(), stream.group_answer()];
    assert_eq!(answers.map(|of| of.unwrap().generation().get()), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_warming_cluster_does_not_hide_the_nack_of_its_user_for_another_mistake() {
    let builder = ControlPlane::builder(NodeCluster::default(), translate);
    let plane = builder.with_publish_loop(|of| of.without_checks()).start();
    let mut client = connect(&plane).await;
    let mut model = site("old", 0);
    model.tcp = Some("late");
    publish(&plane, model.clone(), WaitScope::all()).await;
    let listeners = client.next().await.unwrap();
    model.clusters.insert("late".into(), 0);
    let mut wait = publish(&plane, model, WaitScope::all()).await;
    client.nack(&listeners, "invalid template");
    assert!(outcome(&mut wait).await.ends_with("invalid template"));
}
