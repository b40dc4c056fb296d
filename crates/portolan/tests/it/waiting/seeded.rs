//! Compares the outcome of each wait with the client's answers at that instant, in random histories.

use std::collections::{BTreeMap, VecDeque};

use portolan::cache::{LinearCache, LinearCacheWriter};
use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan::prelude::*;
use portolan::translator::NodeOutcome;
use portolan::types::Any;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use portolan_harness::{Request, Stream};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{FLOOD, Model, PACING, Plane, publish, receive, site, translate};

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

/// Revisions by resource name. In the models, the revision of a name only rises.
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
            } else if TypeUrl::from(body.type_url.as_str()) == ROUTE {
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

    /// Changes a route configuration or its cluster, or moves it to a new cluster. A late cluster comes with its first change.
    fn change(&mut self, random: &mut Random, revision: u64, has_late_clusters: bool) {
        let route = self.routes.values_mut().nth(random.below(2)).unwrap();
        match random.below(5) {
            0 | 1 => route.0 = revision,
            2 | 3 => drop(self.clusters.insert(route.1.clone(), revision)),
            _ if has_late_clusters => *route = (revision, format!("late{revision}")),
            _ => {
                self.clusters.remove(&route.1);
                *route = (revision, format!("c{revision}"));
                self.clusters.insert(route.1.clone(), 0);
            }
        }
    }
}

/// What a history has besides publications and answers.
#[derive(Clone, Copy, Debug, Default)]
struct Setup {
    /// Endpoints from another source, so that the stream's generations are not those of the group.
    has_mux: bool,
    /// Rollbacks and releases. Without the `steering` feature, there are none.
    has_steering: bool,
    /// A start in which the client stays silent for more responses than the session remembers.
    has_flood: bool,
    /// Route configurations that precede their clusters, instead of odd revisions. The client NACKs them until it has the cluster.
    has_late_clusters: bool,
}

/// The events of all histories that the assertions depend on.
#[derive(Debug, Default)]
struct Counts {
    /// The waits that ended with an ACK while responses were in flight.
    early_acks: usize,
    early_nacks: usize,
    rollbacks: usize,
}

struct History<Q: Request> {
    seed: u32,
    random: Random,
    plane: Plane,
    endpoints: LinearCacheWriter,
    model: Model,
    client: Stream<Q>,
    /// The unanswered responses, each with its number on the stream.
    in_flight: VecDeque<(usize, Q::Response)>,
    received: usize,
    /// The revision of each resource in the newest ACKed response that has it, with the number of that response.
    acked: BTreeMap<String, (usize, u64)>,
    /// The resources of NACKed responses that the server has not sent since.
    dropped: Revisions,
    /// The cluster of each published revision of a route configuration.
    targets: BTreeMap<(String, u64), String>,
    has_rolled_back: bool,
    waits: Vec<(Revisions, JoinHandle<NodeOutcome>)>,
    log: Vec<String>,
}

impl<Q: Request<Response: Response>> History<Q> {
    async fn start(seed: u32, setup: Setup) -> Self {
        let mut model = site("old", 0);
        model.tcp = None;
        model.routes.insert("s".into(), (0, "old".into()));
        let (endpoints, reader) = LinearCache::new(ENDPOINT).split();
        let mut builder = ControlPlane::builder(NodeCluster::default(), translate);
        if setup.has_mux {
            builder = builder.with_source([ENDPOINT], reader);
        }
        #[cfg(feature = "steering")]
        if setup.has_steering {
            builder = builder.with_steering(portolan::steering::Steering::builder());
        }
        if setup.has_late_clusters {
            builder = builder.with_publish_loop(|of| of.without_checks());
        }
        let plane = builder.start();
        plane.publish(model.clone()).await.unwrap();
        let client = Stream::<Q>::open(plane.xds().ads(), "n", &[CLUSTER]).await;
        let mut history = Self {
            seed,
            random: Random(seed.into()),
            plane,
            endpoints,
            model,
            client: client.unwrap().reading_ahead(),
            in_flight: VecDeque::new(),
            received: 0,
            acked: BTreeMap::new(),
            dropped: Revisions::new(),
            targets: BTreeMap::new(),
            has_rolled_back: false,
            waits: Vec::new(),
            log: Vec::new(),
        };
        history.client.subscribe(&ROUTE, &["r", "s"]);
        if setup.has_mux {
            history.move_endpoint(0);
            history.client.subscribe(&ENDPOINT, &["e"]);
        }
        history.receive().await;
        while !history.in_flight.is_empty() {
            history.answer(0);
            history.receive().await;
        }
        history
    }

    /// Publishes the model, and starts a wait for it.
    async fn publish(&mut self) {
        let mut scope = WaitScope::all();
        if self.random.below(2) == 0 {
            scope = scope.without_delayed_removals();
        }
        for (name, (revision, cluster)) in self.model.routes.clone() {
            self.targets.insert((name, revision), cluster);
        }
        let target = self.model.revisions();
        self.log.push(format!("publish {target:?}"));
        let wait = publish(&self.plane, self.model.clone(), scope).await;
        self.waits.push((target, wait));
    }

    fn move_endpoint(&mut self, step: u64) {
        self.log.push("move the endpoint".to_owned());
        let address = ([127, 0, 0, 1], 1 + step as u16).into();
        let assignment = build::assignment("e", [address]).to_resource();
        self.endpoints.replace_all([assignment]).map(drop).unwrap();
    }

    /// Ends a rollback, or rolls back to one of the last models. Returns whether a rollback has started.
    #[cfg(feature = "steering")]
    async fn steer(&mut self, models: &[portolan::steering::ConfigId]) -> bool {
        let steering = self.plane.steering().unwrap();
        let status = steering.status("n").unwrap();
        if status.served != status.model {
            self.log.push("release".to_owned());
            steering.release("n").await.unwrap();
            return false;
        }
        let Some(target) = models.iter().rev().nth(1 + self.random.below(3)) else {
            return false;
        };
        self.log.push("roll back".to_owned());
        self.has_rolled_back = true;
        let until = portolan::steering::Until::Released;
        steering.rollback("n", *target, until).await.is_ok()
    }

    /// The late cluster to which a revision of a route configuration refers.
    fn late_cluster(&self, name: &str, revision: u64) -> Option<&String> {
        let target = self.targets.get(&(name.to_owned(), revision));
        target.filter(|cluster| cluster.starts_with("late"))
    }

    /// Answers the response at this place among those in flight.
    fn answer(&mut self, at: usize) {
        let (number, response) = self.in_flight.remove(at).unwrap();
        let revisions = response.revisions();
        self.log.push(format!("answer {revisions:?}"));
        if revisions.values().any(|revision| revision % 2 == 1) {
            self.client.nack(&response, "odd");
            self.dropped.extend(revisions);
            return;
        }
        let mut valid = revisions.clone();
        let mut error = None;
        valid.retain(|name, revision| {
            let cluster = self.late_cluster(name, *revision);
            let Some(unknown) = cluster.filter(|cluster| !self.acked.contains_key(*cluster)) else {
                return true;
            };
            error = Some(format!("route: unknown cluster '{unknown}'"));
            false
        });
        if let Some(error) = error {
            self.client.nack(&response, &error);
            self.dropped.extend(valid);
            return;
        }
        self.client.ack(&response);
        for (name, revision) in revisions {
            let newest = self.acked.entry(name).or_default();
            *newest = (number, revision).max(*newest);
        }
    }

    async fn receive(&mut self) {
        while let Some(response) = receive(&mut self.client).await {
            self.log.push(format!("receive {:?}", response.revisions()));
            for name in response.revisions().keys() {
                self.dropped.remove(name);
            }
            self.received += 1;
            self.in_flight.push_back((self.received, response));
        }
    }

    /// Receives the new responses, and judges the waits that have ended.
    async fn judge(&mut self, counts: &mut Counts) {
        self.receive().await;
        let ended = self.waits.extract_if(.., |(_, wait)| wait.is_finished());
        for (target, wait) in Vec::from_iter(ended) {
            let outcome = wait.await.unwrap();
            assert!(
                self.is_true(&outcome, &target),
                "{}\nseed {}: {outcome} for {target:?}, with the ACKs {:?}",
                self.log.join("\n"),
                self.seed,
                self.acked
            );
            if !self.in_flight.is_empty() {
                counts.early_acks += usize::from(outcome.is_accepted());
                counts.early_nacks += usize::from(!outcome.is_accepted());
            }
        }
    }

    fn is_true(&self, outcome: &NodeOutcome, target: &Revisions) -> bool {
        let newest = self.model.revisions();
        let acked = |name: &String| self.acked.get(name).map(|(_, revision)| revision);
        if outcome.is_accepted() {
            let mut remaining = target.iter().filter(|(name, _)| newest.contains_key(*name));
            return remaining.all(|(name, revision)| acked(name) >= Some(revision));
        }
        let is_rejected = target.iter().any(|(name, revision)| {
            // If a fix overtakes the NACK, the server does not re-send the valid resources of that response.
            let is_lost = self.dropped.get(name) == Some(revision) && acked(name) < Some(revision);
            let cluster = self.late_cluster(name, *revision);
            let lacks_cluster = cluster.is_some_and(|cluster| !target.contains_key(cluster));
            revision % 2 == 1 || is_lost || lacks_cluster
        });
        match outcome {
            NodeOutcome::Nacked { .. } => is_rejected,
            // A release publishes the same model again.
            NodeOutcome::Superseded { .. } => {
                newest != *target || (self.has_rolled_back && is_rejected)
            }
            _ => false,
        }
    }

    /// The session counts the forgotten responses as ACKed, so they are valid, and the client answers them in order.
    async fn flood(&mut self, counts: &mut Counts) {
        for step in 1..=FLOOD {
            self.model.clusters.insert("web".to_owned(), 2 * step);
            self.publish().await;
            sleep(PACING).await;
            self.judge(counts).await;
        }
        assert_eq!(self.in_flight.len() as u64, FLOOD);
        for _ in 0..FLOOD - self.random.below(40) as u64 {
            self.answer(0);
            self.judge(counts).await;
        }
    }
}

async fn run_history<Q: Request<Response: Response>>(seed: u32, setup: Setup, counts: &mut Counts) {
    let mut history = History::<Q>::start(seed, setup).await;
    if setup.has_flood {
        history.flood(counts).await;
    }
    #[cfg(feature = "steering")]
    let mut models = Vec::new();
    for step in FLOOD + 1..=FLOOD + 60 {
        #[cfg(feature = "steering")]
        if setup.has_steering {
            models.push(history.plane.steering().unwrap().status("n").unwrap().model);
            models.dedup();
            if history.random.below(8) == 0 {
                counts.rollbacks += usize::from(history.steer(&models).await);
                history.judge(counts).await;
            }
        }
        if setup.has_mux && history.random.below(5) == 0 {
            history.move_endpoint(step);
        } else if history.random.below(20) == 0 {
            history.log.push("pause".to_owned());
            sleep(PACING).await;
        } else if history.in_flight.is_empty() || history.random.below(5) < 2 {
            let is_odd = history.random.below(7) == 0 && !setup.has_late_clusters;
            let revision = 2 * step + u64::from(is_odd);
            let random = &mut history.random;
            history
                .model
                .change(random, revision, setup.has_late_clusters);
            history.publish().await;
        } else {
            let mut choices = 1;
            if Q::Response::IS_UNORDERED {
                choices = history.in_flight.len();
            }
            let at = history.random.below(choices);
            history.answer(at);
        }
        history.judge(counts).await;
    }
    for (_, wait) in history.waits {
        wait.abort();
    }
}

async fn run_histories<Q: Request<Response: Response>>(histories: u32, setup: Setup) {
    let histories = portolan_cases::count(histories);
    let mut counts = Counts::default();
    for seed in 0..histories {
        run_history::<Q>(seed, setup, &mut counts).await;
    }
    // A wait that only ends on an idle stream would pass all other assertions.
    let mut exercised = counts.early_acks.min(counts.early_nacks);
    if setup.has_steering {
        // Most NACKs of these histories concern a substitute, and end no wait.
        exercised = counts.early_acks.min(counts.rollbacks);
    }
    assert!(exercised > histories as usize, "{counts:?}");
}

async fn run_both_variants(histories: u32, setup: Setup) {
    run_histories::<DeltaDiscoveryRequest>(histories, setup).await;
    run_histories::<DiscoveryRequest>(histories, setup).await;
}

#[tokio::test(start_paused = true)]
async fn seeded_delta_histories_report_no_early_ack_and_no_fixed_nack() {
    run_histories::<DeltaDiscoveryRequest>(256, Setup::default()).await;
}

#[tokio::test(start_paused = true)]
async fn seeded_sotw_histories_report_no_early_ack_and_no_fixed_nack() {
    run_histories::<DiscoveryRequest>(256, Setup::default()).await;
}

#[tokio::test(start_paused = true)]
async fn seeded_histories_behind_a_mux_report_no_early_ack() {
    let setup = Setup {
        has_mux: true,
        ..Setup::default()
    };
    run_both_variants(64, setup).await;
}

#[cfg(feature = "steering")]
#[tokio::test(start_paused = true)]
async fn seeded_histories_with_rollbacks_report_no_early_ack() {
    for has_mux in [false, true] {
        let setup = Setup {
            has_mux,
            has_steering: true,
            ..Setup::default()
        };
        run_both_variants(64, setup).await;
    }
}

#[tokio::test(start_paused = true)]
async fn seeded_histories_with_forgotten_responses_report_no_early_ack() {
    let setup = Setup {
        has_flood: true,
        ..Setup::default()
    };
    run_both_variants(16, setup).await;
}

#[tokio::test(start_paused = true)]
async fn seeded_histories_with_late_clusters_report_no_repaired_nack() {
    let setup = Setup {
        has_late_clusters: true,
        ..Setup::default()
    };
    run_both_variants(64, setup).await;
}
