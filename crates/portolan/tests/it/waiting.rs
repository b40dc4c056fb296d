//! `Publisher::wait` for streams that do not settle.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use portolan::LinearCache;
use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan::prelude::*;
use portolan::translator::NodeOutcome;
use portolan::types::Any;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use portolan_harness::{Delta, Request, Stream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// With a paused clock, this time passes only when all other work is done.
const MOMENT: Duration = Duration::from_millis(1);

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

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) as usize % limit
    }
}

/// Revisions by resource name. The revision of a name only rises.
type Revisions = BTreeMap<String, u64>;

trait Response {
    /// Whether the client may answer responses of one type in any order.
    const IS_UNORDERED: bool;

    fn bodies(&self) -> Vec<&Any>;

    fn revisions(&self) -> Revisions {
        let mut revisions = Revisions::new();
        for body in self.bodies() {
            if TypeUrl::from(body.type_url.as_str()) == CLUSTER {
                let cluster = body.unpack::<Cluster>().unwrap();
                revisions.insert(cluster.name, cluster.alt_stat_name.parse().unwrap());
            } else {
                let routes = body.unpack::<RouteConfiguration>().unwrap();
                revisions.insert(routes.name, routes.virtual_hosts[0].name.parse().unwrap());
            }
        }
        revisions
    }
}

impl Response for DiscoveryResponse {
    const IS_UNORDERED: bool = false;

    fn bodies(&self) -> Vec<&Any> {
        self.resources.iter().collect()
    }
}

impl Response for DeltaDiscoveryResponse {
    const IS_UNORDERED: bool = true;

    fn bodies(&self) -> Vec<&Any> {
        self.resources
            .iter()
            .filter_map(|entry| entry.resource.as_ref())
            .collect()
    }
}

impl Model {
    fn revisions(&self) -> Revisions {
        let mut revisions = self.clusters.clone();
        for (name, (revision, _)) in &self.routes {
            revisions.insert(name.clone(), *revision);
        }
        revisions
    }

    /// Changes a route configuration or its cluster, or moves it to a new cluster.
    fn change(&mut self, random: &mut Random, revision: u64) {
        let route = self.routes.values_mut().nth(random.below(2)).unwrap();
        match random.below(5) {
            0 | 1 => route.0 = revision,
            2 | 3 => drop(self.clusters.insert(route.1.clone(), revision)),
            _ => {
                self.clusters.remove(&route.1);
                *route = (revision, format!("c{revision}"));
                self.clusters.insert(route.1.clone(), 0);
            }
        }
    }
}

/// Compares the outcome of the wait for `target` with the client's answers. `dropped` has the resources of NACKed responses
/// that the server has not sent since.
fn is_true(
    outcome: &NodeOutcome,
    target: &Revisions,
    newest: &Revisions,
    acked: &Revisions,
    dropped: &Revisions,
) -> bool {
    if outcome.is_accepted() {
        let mut remaining = target.iter().filter(|(name, _)| newest.contains_key(*name));
        return remaining.all(|(name, revision)| acked.get(name) >= Some(revision));
    }
    match outcome {
        NodeOutcome::Nacked { .. } => target.iter().any(|(name, revision)| {
            // If a fix overtakes the NACK, the server does not re-send the valid resources of that response.
            let is_lost = dropped.get(name) == Some(revision) && acked.get(name) < Some(revision);
            revision % 2 == 1 || is_lost
        }),
        NodeOutcome::Superseded { .. } => newest != target,
        _ => false,
    }
}

/// Runs one history. Returns how many waits ended with an ACK and with a NACK while responses were in flight.
async fn run_history<Q: Request<Response: Response>>(seed: u64) -> (usize, usize) {
    let mut random = Random(seed);
    let mut model = site("old", 0);
    model.tcp = None;
    model.routes.insert("s".into(), (0, "old".into()));
    let plane = start();
    plane.publish(model.clone()).await.unwrap();
    let client = Stream::<Q>::open(plane.xds().ads(), "n", &[CLUSTER]).await;
    let mut client = client.unwrap().reading_ahead();
    client.subscribe(&ROUTE, &["r", "s"]);
    let mut acked = client.accept().await.unwrap().revisions();
    acked.extend(client.accept().await.unwrap().revisions());

    let mut in_flight: VecDeque<Q::Response> = VecDeque::new();
    let mut dropped = Revisions::new();
    let mut waits = Vec::new();
    let mut history = Vec::new();
    let (mut early_acks, mut early_nacks) = (0, 0);
    for step in 1..=60 {
        if random.below(20) == 0 {
            history.push("pause".to_owned());
            sleep(Duration::from_secs(6)).await;
        } else if in_flight.is_empty() || random.below(5) < 2 {
            let revision = 2 * step + u64::from(random.below(7) == 0);
            model.change(&mut random, revision);
            let mut scope = WaitScope::all();
            if random.below(2) == 0 {
                scope = scope.without_delayed_removals();
            }
            history.push(format!("publish {:?}", model.revisions()));
            waits.push((
                model.revisions(),
                publish(&plane, model.clone(), scope).await,
            ));
        } else {
            let choices = if Q::Response::IS_UNORDERED {
                in_flight.len()
            } else {
                1
            };
            let response = in_flight.remove(random.below(choices)).unwrap();
            let revisions = response.revisions();
            history.push(format!("answer {revisions:?}"));
            if revisions.values().any(|revision| revision % 2 == 1) {
                client.nack(&response, "odd");
                dropped.extend(revisions);
            } else {
                client.ack(&response);
                for (name, revision) in revisions {
                    let newest = acked.entry(name).or_default();
                    *newest = revision.max(*newest);
                }
            }
        }
        while let Some(response) = receive(&mut client).await {
            history.push(format!("receive {:?}", response.revisions()));
            for name in response.revisions().keys() {
                dropped.remove(name);
            }
            in_flight.push_back(response);
        }
        for (target, wait) in waits.extract_if(.., |(_, wait)| wait.is_finished()) {
            let outcome = wait.await.unwrap();
            assert!(
                is_true(&outcome, &target, &model.revisions(), &acked, &dropped),
                "{}\nseed {seed}: {outcome} for {target:?}, with the ACKs {acked:?}",
                history.join("\n")
            );
            if !in_flight.is_empty() {
                early_acks += usize::from(outcome.is_accepted());
                early_nacks += usize::from(!outcome.is_accepted());
            }
        }
    }
    for (_, wait) in waits {
        wait.abort();
    }
    (early_acks, early_nacks)
}

async fn run_histories<Q: Request<Response: Response>>() {
    let histories = portolan_cases::count(256);
    let (mut early_acks, mut early_nacks) = (0, 0);
    for seed in 0..histories {
        let (acks, nacks) = run_history::<Q>(seed.into()).await;
        early_acks += acks;
        early_nacks += nacks;
    }
    // A wait that only ends on an idle stream would pass all other assertions.
    assert!(
        early_acks.min(early_nacks) > histories as usize,
        "{early_acks} and {early_nacks}"
    );
}

#[tokio::test(start_paused = true)]
async fn seeded_delta_histories_report_no_early_ack_and_no_fixed_nack() {
    run_histories::<DeltaDiscoveryRequest>().await;
}

#[tokio::test(start_paused = true)]
async fn seeded_sotw_histories_report_no_early_ack_and_no_fixed_nack() {
    run_histories::<DiscoveryRequest>().await;
}
