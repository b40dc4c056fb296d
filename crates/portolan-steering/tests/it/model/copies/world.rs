//! The source, the replicas and their nodes, and the random actions on them.

use std::time::Duration;

use portolan_core::Node;
use portolan_steering::{HoldCause, RolloutPlan, Steering, SteeringBuilder, Step, Until};
use portolan_testkit::{EnvoyMux, fixture};
use tempfile::TempDir;
use tokio::time::sleep;

use super::judge::{Judge, Read};
use super::{ACTIONS, ROUNDS};
use crate::bed::{Envoy, GROUP, Replica, model, with};
use crate::disk::open;
use crate::model::world::below;
use crate::remote::{Link, Remote};

const NODES: usize = 6;
const MAX_SITES: usize = 3;
const TICK: Duration = Duration::from_millis(250);
/// Longer than a rollout whose first step waits for the report of a stopped replica.
const SETTLING_SECONDS: u32 = 40;

pub(super) struct World {
    pub(super) judge: Judge,
    pub(super) sites: Vec<Site>,
    /// Whether the last command was a rollback. `None` if that command could not be stored.
    pub(super) is_rolled_back: Option<bool>,
    random: u64,
    /// The version of each commit. A revert repeats an earlier one.
    commits: Vec<u32>,
    proxies: Vec<Proxy>,
    /// The clock of a replica starts with its builder. Builders from the start of the test therefore agree on the paused time.
    builders: Vec<SteeringBuilder>,
}

pub(super) struct Site {
    pub(super) replica: Replica,
    store: Remote,
    disk: TempDir,
    /// The commit that its copy of the source has.
    commit: usize,
    is_stuck: bool,
    /// The version that it has read last, unless it has lost its disk since.
    pub(super) model: Option<u32>,
}

struct Proxy {
    envoy: Envoy,
    site: usize,
    version: Option<u32>,
    /// Whether the node has got its version from a replica without the store.
    is_from_outage: bool,
}

impl Site {
    pub(super) fn reaches_store(&self) -> bool {
        self.store.link() == Link::Works
    }
}

impl World {
    pub(super) async fn start(seed: u64) -> Self {
        let starts = 0..MAX_SITES + ROUNDS * ACTIONS;
        let mut world = Self {
            judge: Judge::new(),
            sites: Vec::new(),
            is_rolled_back: Some(false),
            random: seed,
            commits: vec![1],
            proxies: Vec::new(),
            builders: starts.map(|_| Steering::builder()).collect(),
        };
        let store = Remote::default();
        for site in 0..MAX_SITES - world.below(2) {
            world.sites.push(Site {
                replica: stopped(),
                store: store.with_own_link(),
                disk: TempDir::new().unwrap(),
                commit: 0,
                is_stuck: false,
                model: None,
            });
            world.start_replica(site);
        }
        for number in 0..NODES {
            let site = world.below(world.sites.len());
            let node = Node::new(format!("n{number}"));
            let replica = &world.sites[site].replica;
            world.proxies.push(Proxy {
                envoy: replica.connect(node, EnvoyMux::ALL[number % 3]),
                site,
                version: None,
                is_from_outage: false,
            });
        }
        world.pass(3).await;
        world
    }

    pub(super) async fn act(&mut self) {
        let site = self.below(self.sites.len());
        let newest = self.commits.len() - 1;
        match self.below(24) {
            0..=6 => self.commit(self.new_version()),
            7 => {
                let age = 1 + self.below(2);
                let version = self.commits[newest.saturating_sub(age)];
                self.judge.permit(version);
                self.commit(version);
            }
            8 | 9 => self.sites[site].is_stuck ^= true,
            10 | 11 => self.read(site, newest.min(self.sites[site].commit + 1)),
            12..=14 => self.restart(site).await,
            15 | 16 => self.switch_link(site).await,
            17 => {
                for node in 0..NODES {
                    self.connect(node, site);
                }
            }
            18 | 19 => {
                let node = self.below(NODES);
                self.connect(node, site);
            }
            _ => self.command(site).await,
        }
        let seconds = [1, 3, 8, 8, 20][self.below(5)];
        self.pass(seconds).await;
    }

    /// The store works again, and all copies get the newest commit.
    pub(super) async fn converge(&mut self) {
        for site in 0..self.sites.len() {
            if !self.sites[site].reaches_store() {
                self.switch_link(site).await;
            }
        }
        self.read_everywhere();
        self.pass(SETTLING_SECONDS).await;
        let status = self.sites[0].replica.status();
        let until = status.rollback.as_ref().map(|rollback| rollback.until);
        if self.is_rolled_back == Some(until != Some(Until::Released)) {
            let details = format!("{status:?}");
            self.judge.fault("the last command did not last", &details);
        }
        let asks_for_release = status
            .holds
            .iter()
            .any(|hold| matches!(hold.cause, HoldCause::Rollback | HoldCause::ReplicasDiffer));
        if asks_for_release {
            self.release(0).await;
            self.pass(SETTLING_SECONDS).await;
        }
        let source = *self.commits.last().unwrap();
        self.expect_everywhere(source, "the nodes lack the source, and no hold shows it");

        self.judge.end_round();
        let next = self.new_version();
        self.commits.push(next);
        self.read_everywhere();
        self.pass(12).await;
        self.expect_everywhere(next, "a new version did not reach all nodes");
    }

    pub(super) fn expect_everywhere(&mut self, version: u32, fault: &'static str) {
        for proxy in &self.proxies {
            let site = &self.sites[proxy.site];
            // The fleet page reports a replica without the store, so a command is not done without it.
            if site.reaches_store() && proxy.version != Some(version) {
                let details = format!("{:?}; {:?}", proxy.version, site.replica.status());
                self.judge.fault(fault, &details);
            }
        }
    }

    pub(super) async fn pass(&mut self, seconds: u32) {
        for _ in 0..seconds * 4 {
            sleep(TICK).await;
            for node in 0..NODES {
                self.watch(node);
            }
            let mut served = Vec::new();
            for site in self.sites.iter().filter(|site| site.reaches_store()) {
                let status = site.replica.status();
                if status.errors.is_empty() {
                    served.push(status.served);
                }
            }
            served.dedup();
            if let [config] = served[..] {
                self.judge.watch_served(config);
            }
        }
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        below(&mut self.random, limit)
    }

    fn watch(&mut self, node: usize) {
        let proxy = &mut self.proxies[node];
        proxy.envoy.advance(TICK);
        let routes = proxy.envoy.client.routes().remove("r").unwrap_or_default();
        let mut words = routes.split(' ');
        let now = words.find_map(|word| word.strip_prefix("rev=")?.parse().ok());
        let last = std::mem::replace(&mut proxy.version, now);
        if now == last {
            return;
        }
        let is_outage = !self.sites[proxy.site].reaches_store();
        let was_from_outage = std::mem::replace(&mut proxy.is_from_outage, is_outage);
        // A replica without the store starts a rollout alone. The rollout of the fleet need not have the same canaries.
        if was_from_outage && self.judge.returns_to_fleet(last, now) {
            return;
        }
        if now > last || now.is_some_and(|now| self.judge.permits(now)) {
            return;
        }
        let steering = self.sites[proxy.site].replica.0.steering();
        let status = steering.status(GROUP).unwrap();
        let until = status.rollback.as_ref().map(|rollback| rollback.until);
        // The operator only rolls back until a release.
        let has_rollout_failed = until == Some(Until::ModelChanges);
        if !has_rollout_failed {
            let details = format!("node {node} went from {last:?} to {now:?}; {status:?}");
            self.judge.fault("a node stepped back", &details);
        }
    }

    fn new_version(&self) -> u32 {
        self.commits.iter().max().unwrap() + 1
    }

    fn commit(&mut self, version: u32) {
        self.judge.note(format!("the source gets {version}"));
        self.commits.push(version);
        for site in 0..self.sites.len() {
            if !self.sites[site].is_stuck && self.below(4) > 0 {
                self.read(site, self.commits.len() - 1);
            }
        }
    }

    fn read_everywhere(&mut self) {
        for site in 0..self.sites.len() {
            self.read(site, self.commits.len() - 1);
        }
    }

    fn read(&mut self, number: usize, commit: usize) {
        let version = self.commits[commit];
        let site = &mut self.sites[number];
        let route = fixture::route("r", ["c"]).revision(version);
        let id = site.replica.publish(&with(&model("c"), [route]));
        site.commit = commit;
        self.judge.versions.insert(id, version);
        self.judge
            .note(format!("replica {number} reads {version} ({id})"));
        self.judge.watch_read(&Read {
            version,
            previous: site.model.replace(version),
            is_late: commit + 1 < self.commits.len(),
            reaches_store: site.reaches_store(),
        });
    }

    async fn switch_link(&mut self, site: usize) {
        let store = &self.sites[site].store;
        let link = match store.link() {
            Link::Works => Link::Fails,
            _ => Link::Works,
        };
        store.set(link);
        self.judge
            .note(format!("the store of replica {site}: {link:?}"));
        // A replica notices the loss when its watch ends, after at most 10 s.
        self.pass(if link == Link::Works { 3 } else { 11 }).await;
    }

    async fn restart(&mut self, site: usize) {
        let keeps_disk = self.below(2) == 0;
        self.judge
            .note(format!("replica {site} restarts; disk: {keeps_disk}"));
        // A client keeps its last source alive, and with it the file.
        self.sites[site].replica = stopped();
        let mut nodes = Vec::new();
        for (node, proxy) in self.proxies.iter_mut().enumerate() {
            if proxy.site == site {
                proxy.envoy.connect_to(&self.sites[site].replica.0);
                nodes.push(node);
            }
        }
        sleep(TICK).await;
        if !keeps_disk {
            self.sites[site].disk = TempDir::new().unwrap();
            self.sites[site].model = None;
        }
        self.start_replica(site);
        let next = self.below(self.sites.len());
        for node in nodes {
            self.connect(node, next);
        }
    }

    fn start_replica(&mut self, number: usize) {
        let site = &mut self.sites[number];
        let step = Step::percent(50).with_soak_time(Duration::from_secs(2));
        let steering = self.builders.pop().unwrap();
        let steering = steering
            .with_decisions(site.store.clone())
            .with_disk(open(site.disk.path().join("store")))
            .with_quorum(2)
            .with_rollout(RolloutPlan::new([step]));
        site.replica = Replica::start(steering);
        let commit = site.commit;
        self.read(number, commit);
    }

    fn connect(&mut self, node: usize, site: usize) {
        self.judge
            .note(format!("node {node} connects to replica {site}"));
        let proxy = &mut self.proxies[node];
        proxy.envoy.connect_to(&self.sites[site].replica.0);
        proxy.site = site;
    }
}

/// A replica without a model, which answers no request.
fn stopped() -> Replica {
    Replica::start(Steering::builder())
}
