//! Histories of two replicas that share nothing but their source, as two `portolan serve` do. Each one has a disk, and follows the
//! group also without nodes. The nodes fail over, and the replicas stop, miss changes, and start with old backups.
//!
//! The revision of the routes only increases, so a lower one at a node is a step back.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use portolan_core::Node;
use portolan_steering::{ConfigId, RolloutPlan, Steering, Step, Until};
use portolan_testkit::EnvoyMux;
use tempfile::TempDir;

use super::judge::{Judge, Proxy, Record, Release, SECOND};
use super::world::below;
use crate::bed::{GROUP, Replica};
use crate::disk::open;

const NODES: usize = 6;
const CANARIES: usize = 2;
const TICK: Duration = Duration::from_millis(1000 / SECOND);

pub(super) struct Standbys {
    pub(super) judge: Judge,
    seed: u64,
    random: u64,
    disks: TempDir,
    /// `None` while the replica is stopped. One of them always runs.
    replicas: [Option<Replica>; 2],
    /// The files of each replica after its earlier stops.
    backups: [Vec<Vec<u8>>; 2],
    proxies: Vec<Proxy>,
    /// The revision of each node's routes in the last tick.
    last: [Option<u32>; NODES],
    /// Whether each node has got its revision because its replica did not know the one before.
    got_early: [bool; NODES],
    release: Release,
    /// The revisions that the nodes ACK, and whose rollouts an operator cancels.
    unhealthy: BTreeSet<u32>,
}

impl Standbys {
    /// The seed also chooses the settings.
    pub(super) async fn start(seed: u64) -> Self {
        let mut world = Self {
            judge: Judge::default(),
            seed,
            random: seed,
            disks: TempDir::new().unwrap(),
            replicas: [None, None],
            backups: Default::default(),
            proxies: Vec::new(),
            last: [None; NODES],
            got_early: [false; NODES],
            release: Release::default(),
            unhealthy: BTreeSet::new(),
        };
        world.start_replica(0);
        world.start_replica(1);
        for node in 0..NODES {
            let proxy = world.new_proxy(node, 0);
            world.proxies.push(proxy);
        }
        world.pass(2).await;
        world
    }

    pub(super) async fn act(&mut self) {
        let site = self.below(2);
        let node = self.below(NODES);
        let is_running = self.replicas[site].is_some();
        match self.below(16) {
            0..=3 => self.change(false),
            4 => self.change(true),
            5..=9 if !is_running => self.restart(site).await,
            5..=7 if self.replicas[1 - site].is_some() => self.stop(site).await,
            8 | 9 => self.restart(site).await,
            10 | 11 if is_running => {
                self.judge.note(format!("all nodes move to replica {site}"));
                for node in 0..NODES {
                    self.connect(node, site);
                }
            }
            12 if is_running => {
                self.judge
                    .note(format!("node {node} moves to replica {site}"));
                self.connect(node, site);
            }
            13 if is_running => {
                self.judge
                    .note(format!("node {node} is new on replica {site}"));
                self.proxies[node] = self.new_proxy(node, site);
                self.last[node] = None;
            }
            14 => self.roll_back_and_fail_over().await,
            _ => {}
        }
        let seconds = [1, 2, 5, 12, 30][self.below(5)];
        self.pass(seconds).await;
    }

    /// Checks that a valid change reaches all nodes, whatever they have kept.
    pub(super) async fn finish(&mut self) {
        if self.replicas[0].is_none() {
            self.start_replica(0);
        }
        for node in 0..NODES {
            self.connect(node, 0);
        }
        self.pass(1).await;
        self.change(false);
        self.pass(40).await;
        if self.last != [Some(self.release.route); NODES] {
            let details = format!("{:?}; {:?}", self.last, self.replica(0).status());
            self.judge
                .fault("a valid change did not reach all nodes", details);
        }
    }

    fn change(&mut self, is_unhealthy: bool) {
        self.release.route += 1;
        if self.below(2) == 0 {
            self.release.listener = self.release.route;
        }
        if is_unhealthy {
            self.unhealthy.insert(self.release.route);
        }
        self.judge
            .note(format!("{:?}, unhealthy: {is_unhealthy}", self.release));
        let snapshot = self.release.snapshot();
        self.judge
            .releases
            .insert(ConfigId::of(&snapshot), self.release);
        for replica in self.replicas.iter().flatten() {
            replica.publish(&snapshot);
        }
    }

    /// An operator rolls both replicas back, and the nodes then move between them. The next change ends the rollback.
    async fn roll_back_and_fail_over(&mut self) {
        let [Some(first), Some(second)] = &self.replicas else {
            return;
        };
        let known = second.status().history;
        let mut earlier = first.status().history.into_iter().skip(1);
        let Some(to) = earlier.find(|config| known.iter().any(|other| other.id == config.id))
        else {
            return;
        };
        let revision = self.judge.releases[&to.id].route;
        self.judge
            .note(format!("both replicas roll back to {revision}"));
        for replica in [first, second] {
            let steering = replica.0.steering();
            steering
                .rollback(GROUP, to.id, Until::ModelChanges)
                .await
                .unwrap();
        }
        self.unhealthy.remove(&revision);
        self.last = [None; NODES];
        for site in [1, 0] {
            self.pass(2).await;
            for node in 0..NODES {
                self.connect(node, site);
            }
        }
        self.pass(2).await;
        if self.last != [Some(revision); NODES] {
            self.judge
                .fault("a failover undid a rollback", format!("{:?}", self.last));
        }
        self.change(false);
    }

    async fn stop(&mut self, site: usize) {
        self.judge.note(format!("replica {site} stops"));
        let moving = self.take_nodes_of(site);
        self.shut_down(site).await;
        for node in moving {
            self.connect(node, 1 - site);
        }
    }

    async fn restart(&mut self, site: usize) {
        let returning = self.take_nodes_of(site);
        if self.replicas[site].is_some() {
            self.shut_down(site).await;
        }
        let backups = self.backups[site].len();
        let age = self.below(backups);
        self.judge.note(format!(
            "replica {site} starts with its file of {age} stops ago"
        ));
        for suffix in ["-wal", "-shm"] {
            let _ = fs::remove_file(format!("{}{suffix}", self.file(site).display()));
        }
        fs::write(self.file(site), &self.backups[site][backups - 1 - age]).unwrap();
        self.start_replica(site);
        for node in returning {
            self.connect(node, site);
        }
    }

    async fn shut_down(&mut self, site: usize) {
        self.replicas[site] = None;
        // The tasks of the replica own its store, and must end before the file is complete.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let file = fs::read(self.file(site)).unwrap();
        self.backups[site].push(file);
    }

    fn take_nodes_of(&mut self, site: usize) -> Vec<usize> {
        let mut nodes = Vec::new();
        for (node, proxy) in self.proxies.iter_mut().enumerate() {
            if proxy.replica == site {
                // A client keeps its last source alive, and with it the file.
                let without_model = Replica::start(Steering::builder());
                proxy.envoy.connect_to(&without_model.0);
                nodes.push(node);
            }
        }
        nodes
    }

    async fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds * SECOND {
            tokio::time::sleep(TICK).await;
            self.judge.tick += 1;
            for node in 0..NODES {
                self.proxies[node].envoy.advance(TICK);
                self.watch(node);
            }
            self.cancel_unhealthy_rollouts().await;
        }
    }

    async fn cancel_unhealthy_rollouts(&self) {
        for replica in self.replicas.iter().flatten() {
            let Some(rollout) = replica.status().rollout else {
                continue;
            };
            let revision = self.judge.releases[&rollout.to].route;
            if rollout.acked > 0 && self.unhealthy.contains(&revision) {
                let _ = replica.0.steering().cancel_rollout(GROUP).await;
            }
        }
    }

    fn watch(&mut self, node: usize) {
        let [_, now] = self.proxies[node].revisions();
        let last = std::mem::replace(&mut self.last[node], now);
        let Some(last) = last.filter(|last| Some(*last) != now) else {
            return;
        };
        let status = self.replica(self.proxies[node].replica).status();
        let details = format!("node {node} went from {last} to {now:?}; {status:?}");
        let revision_of = |id: ConfigId| self.judge.releases[&id].route;
        let is_known = status
            .history
            .iter()
            .any(|config| revision_of(config.id) == last);
        if now < Some(last) {
            let was_reached = node < CANARIES || self.got_early[node];
            if !(status.rollback.is_some() && was_reached) {
                self.judge.fault("a node stepped back", details);
            }
            return;
        }
        // A node with an unknown configuration gets the model at once, like a canary.
        self.got_early[node] = !is_known;
        let is_unhealthy = now.is_some_and(|now| self.unhealthy.contains(&now));
        if self.has_plan() && is_unhealthy && node >= CANARIES && is_known {
            self.judge.fault(
                "an unhealthy change reached a node that is no canary",
                details,
            );
        }
    }

    fn connect(&mut self, node: usize, site: usize) {
        let replica = self.replicas[site].as_ref().unwrap();
        self.proxies[node].envoy.connect_to(&replica.0);
        self.proxies[node].replica = site;
    }

    fn new_proxy(&self, number: usize, site: usize) -> Proxy {
        let is_canary = number < CANARIES;
        let node = Node::new(format!("n{number}")).with_metadata("canary", is_canary.to_string());
        Proxy {
            envoy: self.replica(site).connect(node, EnvoyMux::ALL[number % 3]),
            replica: site,
            is_connected: true,
            dislikes: None,
            record: Record::default(),
        }
    }

    fn start_replica(&mut self, site: usize) {
        let mut steering = Steering::builder()
            .with_quorum(2)
            .with_disk(open(self.file(site)));
        if self.has_plan() {
            let step = Step::label("canary", "true").with_soak_time(Duration::from_secs(3));
            let plan = RolloutPlan::new([step]).with_timeout(Duration::from_secs(12));
            steering = steering.with_rollout(plan);
        }
        let replica = Replica::start(steering);
        let id = replica.publish(&self.release.snapshot());
        self.judge.releases.insert(id, self.release);
        self.replicas[site] = Some(replica);
    }

    fn has_plan(&self) -> bool {
        self.seed % 8 != 7
    }

    fn replica(&self, site: usize) -> &Replica {
        self.replicas[site].as_ref().unwrap()
    }

    fn file(&self, site: usize) -> PathBuf {
        self.disks.path().join(site.to_string())
    }

    fn below(&mut self, limit: usize) -> usize {
        below(&mut self.random, limit)
    }
}
