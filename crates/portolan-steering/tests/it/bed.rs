use std::time::Duration;

use portolan_cache::SnapshotCache;
use portolan_core::node_hash::Constant;
use portolan_core::{Node, Snapshot, SnapshotWriter};
use portolan_steering::{
    ConfigId, EventKind, GroupStatus, HoldCause, SteeredCache, SteeringBuilder,
};
use portolan_testkit::fixture::{self, Fixture, FixtureReferences};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, Setup};

pub(crate) const GROUP: &str = "edge";
/// The stores omit a resource with this text.
pub(crate) const INLINE_KEY: &str = "-----BEGIN PRIVATE KEY-----";

pub(crate) type Envoy = Pair<EnvoyClient>;

pub(crate) struct Replica(pub(crate) SteeredCache<Constant<String>>);

impl Replica {
    pub(crate) fn start(steering: SteeringBuilder) -> Self {
        let (writer, reader) = SnapshotCache::new(Constant::new(GROUP.to_owned())).split();
        Self(
            steering
                .with_references(FixtureReferences::default())
                .start(writer, reader),
        )
    }

    pub(crate) fn publish(&self, snapshot: &Snapshot) -> ConfigId {
        let _ = self.0.set(&GROUP.to_owned(), snapshot.clone());
        ConfigId::of(snapshot)
    }

    pub(crate) fn status(&self) -> GroupStatus {
        self.0.steering().status(GROUP).unwrap()
    }

    pub(crate) fn events(&self) -> Vec<EventKind> {
        self.status()
            .events
            .iter()
            .rev()
            .map(|event| event.kind)
            .collect()
    }

    pub(crate) fn holds(&self) -> Vec<HoldCause> {
        self.0
            .steering()
            .holds()
            .iter()
            .map(|hold| hold.cause)
            .collect()
    }

    /// Envoys with all three muxes. The first three have the label `canary`.
    pub(crate) fn envoys(&self, numbers: std::ops::Range<usize>) -> Vec<Envoy> {
        let node = |number: usize| {
            Node::new(format!("n{number}")).with_metadata("canary", (number < 3).to_string())
        };
        numbers
            .map(|number| self.connect(node(number), EnvoyMux::ALL[number % 3]))
            .collect()
    }

    pub(crate) fn connect(&self, node: Node, mux: EnvoyMux) -> Envoy {
        Pair::open(
            EnvoyClient::new(mux),
            &self.0,
            Setup::default().with_node(node),
        )
    }
}

/// A listener with a route to this cluster.
pub(crate) fn model(cluster: &str) -> Snapshot {
    with(
        &Snapshot::empty(),
        [
            fixture::listener("l", "r"),
            fixture::route("r", [cluster]),
            fixture::cluster(cluster),
            fixture::endpoints(cluster, "first"),
        ],
    )
}

pub(crate) fn with(snapshot: &Snapshot, resources: impl IntoIterator<Item = Fixture>) -> Snapshot {
    let mut next = snapshot.edit();
    for resource in resources {
        next.upsert(resource.into()).unwrap();
    }
    next.build()
}

/// Lets virtual time pass. No route may lack its cluster meanwhile.
pub(crate) async fn run(fleet: &mut [Envoy], seconds: u32) {
    const STEP: Duration = Duration::from_millis(50);
    for _ in 0..seconds * 20 {
        tokio::time::sleep(STEP).await;
        for envoy in &mut *fleet {
            envoy.advance(STEP);
            let cluster = route(envoy);
            assert!(
                cluster == "-" || envoy.client.endpoints(&cluster).is_some(),
                "no cluster {cluster}:\n{}",
                envoy.transcript()
            );
        }
    }
}

/// The cluster of each Envoy's route, or `-`.
pub(crate) fn routes(fleet: &[Envoy]) -> String {
    fleet.iter().map(route).collect()
}

fn route(envoy: &Envoy) -> String {
    let body = envoy.client.routes().remove("r").unwrap_or_default();
    body.split(' ')
        .find_map(|word| word.strip_prefix("to="))
        .unwrap_or("-")
        .to_owned()
}

/// A replica and Envoys that have the model `a`.
pub(crate) async fn fleet(steering: SteeringBuilder, nodes: usize) -> (Replica, Vec<Envoy>) {
    let replica = Replica::start(steering);
    replica.publish(&model("a"));
    let mut fleet = replica.envoys(0..nodes);
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "a".repeat(nodes));
    (replica, fleet)
}
