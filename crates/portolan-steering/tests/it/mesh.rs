//! Replicas with many groups. As with a publish loop, a replica only has the groups of its nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use portolan_cache::SnapshotCache;
use portolan_core::node_hash::NodeCluster;
use portolan_core::well_known::ROUTE;
use portolan_core::{Node, Snapshot, SnapshotWriter};
use portolan_steering::{
    DecisionStore, GroupStatus, HoldCause, RolloutPlan, SteeredCache, Steering, SteeringBuilder,
    Step,
};
use portolan_testkit::fixture::{self, FixtureReferences};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, Setup};

use crate::bed::{Envoy, with};
use crate::remote::Remote;

pub(crate) const TICK: Duration = Duration::from_millis(250);
/// Nodes NACK the routes from this revision on.
pub(crate) const BAD: u32 = 1000;

type Translator = Box<dyn Fn(&str) -> Snapshot>;

pub(crate) struct Mesh {
    pub(crate) store: Remote,
    pub(crate) replicas: Vec<SteeredCache<NodeCluster>>,
    pub(crate) nodes: Vec<Sidecar>,
    settings: Box<dyn Fn(usize) -> SteeringBuilder>,
    translator: Translator,
}

pub(crate) struct Sidecar {
    pub(crate) envoy: Envoy,
    pub(crate) group: String,
    pub(crate) replica: usize,
    /// All revisions of its routes that the node had.
    pub(crate) had: BTreeSet<u32>,
}

/// Routes with this revision, and a cluster that only this group has.
pub(crate) fn own(group: &str, revision: u32) -> Snapshot {
    with(
        &common(revision),
        [fixture::static_cluster(format!("of-{group}"))],
    )
}

pub(crate) fn common(revision: u32) -> Snapshot {
    let route = fixture::route("r", ["c"]).revision(revision);
    let route = if revision >= BAD { route.bad() } else { route };
    let rest = [
        fixture::listener("l", "r"),
        fixture::cluster("c"),
        fixture::endpoints("c", 0),
    ];
    labelled(&with(&with(&Snapshot::empty(), rest), [route]), revision)
}

pub(crate) fn labelled(snapshot: &Snapshot, revision: u32) -> Snapshot {
    let mut out = snapshot.edit();
    out.set_label(ROUTE, format!("v{revision}"));
    out.build()
}

/// The first step selects the nodes `n0` to `n2`.
pub(crate) fn plan() -> RolloutPlan {
    let first = Step::label("canary", "true").with_soak_time(Duration::from_secs(10));
    RolloutPlan::new([first]).with_timeout(Duration::from_secs(20))
}

pub(crate) fn in_steps(_replica: usize) -> SteeringBuilder {
    Steering::builder().with_rollout(plan())
}

impl Mesh {
    /// Two replicas, and nodes that connect to them in turn. Each node has its own group, and revision 1.
    pub(crate) async fn start(
        settings: impl Fn(usize) -> SteeringBuilder + 'static,
        nodes: usize,
    ) -> Self {
        Self::resume(Remote::default(), settings, |group| own(group, 1), nodes).await
    }

    /// Like [`start`](Self::start), with the decisions of earlier replicas and any first model.
    pub(crate) async fn resume(
        store: Remote,
        settings: impl Fn(usize) -> SteeringBuilder + 'static,
        translator: impl Fn(&str) -> Snapshot + 'static,
        nodes: usize,
    ) -> Self {
        let mut mesh = Self {
            store,
            replicas: Vec::new(),
            nodes: Vec::new(),
            settings: Box::new(settings),
            translator: Box::new(translator),
        };
        mesh.replicas = (0..2).map(|number| mesh.replica(number)).collect();
        (0..nodes).for_each(|number| mesh.add(&format!("g{number}"), number % 2));
        mesh.run(2).await;
        mesh
    }

    pub(crate) fn add(&mut self, group: &str, replica: usize) {
        let number = self.nodes.len();
        let node = Node::new(format!("n{number}")).with_cluster(group);
        let setup =
            Setup::default().with_node(node.with_metadata("canary", (number < 3).to_string()));
        self.translate(replica, group);
        let client = EnvoyClient::new(EnvoyMux::ALL[number % 3]);
        self.nodes.push(Sidecar {
            envoy: Pair::open(client, &self.replicas[replica], setup),
            group: group.to_owned(),
            replica,
            had: BTreeSet::new(),
        });
    }

    pub(crate) fn publish(&mut self, translator: impl Fn(&str) -> Snapshot + 'static) {
        self.publish_on(&[0, 1], translator);
    }

    pub(crate) fn publish_on(
        &mut self,
        replicas: &[usize],
        translator: impl Fn(&str) -> Snapshot + 'static,
    ) {
        self.translator = Box::new(translator);
        for node in self
            .nodes
            .iter()
            .filter(|node| replicas.contains(&node.replica))
        {
            self.translate(node.replica, &node.group);
        }
    }

    /// The former replica forgets the group if it has no other node.
    pub(crate) fn reconnect(&mut self, node: usize, replica: usize) {
        let (group, former) = (self.nodes[node].group.clone(), self.nodes[node].replica);
        self.translate(replica, &group);
        self.nodes[node].replica = replica;
        self.nodes[node].envoy.connect_to(&self.replicas[replica]);
        if self
            .nodes
            .iter()
            .all(|it| it.group != group || it.replica != former)
        {
            self.replicas[former].clear(&group);
        }
    }

    pub(crate) fn restart(&mut self, replica: usize) {
        self.replicas[replica] = self.replica(replica);
        for node in 0..self.nodes.len() {
            if self.nodes[node].replica == replica {
                self.reconnect(node, replica);
            }
        }
    }

    pub(crate) async fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 4 {
            self.tick().await;
        }
    }

    pub(crate) async fn tick(&mut self) {
        tokio::time::sleep(TICK).await;
        for node in &mut self.nodes {
            node.envoy.advance(TICK);
            node.had.extend(node.revision());
        }
    }

    /// The last digit of each node's revision, or `-`.
    pub(crate) fn revisions(&self) -> String {
        let digit = |node: &Sidecar| char::from_digit(node.revision()? % 10, 10);
        self.nodes
            .iter()
            .map(|node| digit(node).unwrap_or('-'))
            .collect()
    }

    /// The numbers of the nodes that have NACKed.
    pub(crate) fn nacking(&self) -> Vec<usize> {
        let has_nacked = |at: &usize| {
            self.nodes[*at]
                .envoy
                .transcript()
                .to_string()
                .contains("NACK")
        };
        (0..self.nodes.len()).filter(has_nacked).collect()
    }

    pub(crate) fn steering(&self, replica: usize) -> Steering {
        self.replicas[replica].steering().clone()
    }

    pub(crate) fn status(&self, node: usize) -> GroupStatus {
        let Sidecar { group, replica, .. } = &self.nodes[node];
        self.steering(*replica).status(group).unwrap()
    }

    pub(crate) fn holds(&self, node: usize) -> Vec<HoldCause> {
        self.status(node)
            .holds
            .iter()
            .map(|hold| hold.cause)
            .collect()
    }

    /// The number of writes and deletions that the store has had.
    pub(crate) async fn writes(&self) -> u64 {
        self.store.list("none").await.unwrap().0
    }

    fn translate(&self, replica: usize, group: &str) {
        let _ = self.replicas[replica].set(&group.to_owned(), (self.translator)(group));
    }

    fn replica(&self, number: usize) -> SteeredCache<NodeCluster> {
        let (writer, reader) = SnapshotCache::new(NodeCluster::default()).split();
        let steering = (self.settings)(number).with_decisions(self.store.clone());
        steering
            .with_references(FixtureReferences::default())
            .start(writer, reader)
    }
}

impl Sidecar {
    pub(crate) fn revision(&self) -> Option<u32> {
        let body = self.envoy.client.routes().remove("r")?;
        body.split(' ')
            .find_map(|word| word.strip_prefix("rev=")?.parse().ok())
    }
}
