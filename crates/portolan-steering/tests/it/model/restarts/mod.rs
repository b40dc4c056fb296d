//! Histories with many restarts, in which the stores work but omit resources with secrets.
//!
//! There is one replica with a disk, or there are two that share their decisions and can lose their disks. A restart can happen during
//! a rollout, a rollback or a quarantine. Afterwards the source is back at once, is late, or has a change.

mod clients;
mod source;
mod watch;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use portolan_core::Node;
use portolan_steering::{
    ConfigId, GroupStatus, HoldCause, Revision, RolloutPlan, Steering, Step, Until,
};
use portolan_testkit::EnvoyMux;
use tempfile::TempDir;

use self::clients::Client;
use self::source::{Revisions, Source};
use self::watch::{Proxy, Watch};
use super::judge::SECOND;
use crate::bed::{GROUP, Replica};
use crate::disk::open;
use crate::remote::Remote;

const CANARIES: usize = 2;
/// The last node is the REST client.
const NODES: usize = 6;
const TICK: Duration = Duration::from_millis(1000 / SECOND);

pub(super) struct Restarts {
    watch: Watch,
    random: Rng,
    settings: Settings,
    source: Source,
    store: Remote,
    replicas: Vec<Replica>,
    disks: Vec<TempDir>,
    proxies: Vec<Proxy>,
}

#[derive(Debug)]
struct Settings {
    is_shared: bool,
    has_plan: bool,
    has_quarantine: bool,
    stores_secrets: bool,
}

impl Restarts {
    pub(super) async fn start(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let mut world = Self {
            watch: Watch::default(),
            settings: Settings {
                is_shared: seed % 2 == 1,
                has_plan: seed % 3 != 2,
                has_quarantine: random.bool(),
                stores_secrets: random.u8(..6) == 0,
            },
            source: Source::random(&mut random),
            random,
            store: Remote::default(),
            replicas: Vec::new(),
            disks: Vec::new(),
            proxies: Vec::new(),
        };
        world.note(format!("{:?}, {:?}", world.settings, world.source));
        for site in 0..=usize::from(world.settings.is_shared) {
            world.disks.push(TempDir::new().unwrap());
            world.replicas.push(world.new_replica(site));
        }
        world.publish();
        for number in 0..NODES {
            let proxy = world.new_proxy(number);
            world.proxies.push(proxy);
        }
        world.pass(2).await;
        world
    }

    pub(super) async fn act(&mut self) {
        let site = self.random.usize(..self.replicas.len());
        let node = self.random.usize(..NODES);
        match self.random.u8(..20) {
            0..=4 => self.change(false),
            5 => self.change(true),
            6 => {
                self.source.host += 1;
                self.note("the endpoints change");
                self.publish();
            }
            7 => {
                self.note(format!("node {node} is new"));
                self.proxies[node] = self.new_proxy(node);
            }
            8 => {
                self.note(format!("node {node} connects to replica {site}"));
                self.proxies[node].replica = site;
                self.proxies[node].client.connect_to(&self.replicas[site]);
            }
            9..=14 => self.restart(site).await,
            15 | 16 => self.roll_back(site).await,
            _ => self.command(site).await,
        }
        // The shorter times let the next change overtake a rollout.
        let seconds = [1, 1, 2, 6, 14][self.random.usize(..5)];
        self.pass(seconds).await;
    }

    /// Checks that a valid change reaches all nodes, whatever they have kept. Returns the faults.
    pub(super) async fn finish(mut self) -> BTreeMap<&'static str, String> {
        // A rollout that overtakes another one would inherit its lost canaries.
        let _ = self.replicas[0].0.steering().cancel_rollout(GROUP).await;
        self.pass(1).await;
        self.change(false);
        self.pass(1).await;
        self.note("all rollbacks are released");
        let steering = self.replicas[0].0.steering();
        let _ = steering.release_fleet().await;
        let _ = steering.release(GROUP).await;
        self.pass(40).await;
        let expected = self.source.revisions.clone();
        for node in 0..NODES {
            self.expect(node, &expected, "a valid change did not reach all nodes");
        }
        self.watch.judge.faults
    }

    fn change(&mut self, is_invalid: bool) {
        self.source.change(&mut self.random, is_invalid);
        let Source {
            revisions, invalid, ..
        } = &self.source;
        let id = ConfigId::of(&self.source.snapshot());
        self.note(format!("{id} is {revisions:?}; invalid: {invalid:?}"));
        self.publish();
    }

    fn publish(&mut self) {
        let snapshot = self.source.snapshot();
        for replica in &self.replicas {
            let id = replica.publish(&snapshot);
            self.watch.configs.insert(id, self.source.clone());
        }
    }

    async fn restart(&mut self, site: usize) {
        let history = self.history(site);
        // A client keeps its last replica alive, and with it the file.
        self.replace_replica(site, Replica::start(Steering::builder()));
        self.pass(1).await;
        let loses_disk = self.settings.is_shared && self.random.bool();
        if loses_disk {
            self.disks[site] = TempDir::new().unwrap();
        }
        self.note(format!(
            "replica {site} restarts; with an empty disk: {loses_disk}"
        ));
        self.replace_replica(site, self.new_replica(site));
        if !loses_disk && self.history(site) != history {
            let details = format!("{history:?} became {:?}", self.history(site));
            self.watch
                .judge
                .fault("a restart changed the history", details);
        }
        if self.random.u8(..3) == 0 {
            self.pass(2).await;
            if self.random.bool() {
                self.roll_back(site).await;
            }
            self.note("its source is back");
        }
        if self.random.u8(..5) == 0 {
            self.change(false);
        } else {
            self.publish();
        }
    }

    fn replace_replica(&mut self, site: usize, replica: Replica) {
        self.replicas[site] = replica;
        for proxy in &mut self.proxies {
            if proxy.replica == site {
                proxy.client.connect_to(&self.replicas[site]);
            }
        }
    }

    /// A rollback of the group either refuses, or gives its target to the nodes of the replica.
    async fn roll_back(&mut self, site: usize) {
        let Some(status) = self.status(site) else {
            return;
        };
        let to = status.history[self.random.usize(..status.history.len().min(4))].id;
        let target = self.watch.configs[&to].clone();
        if target.invalid.is_some() {
            return;
        }
        let steering = self.replicas[site].0.steering();
        if target.has_labels && self.random.bool() {
            let result = steering
                .rollback_fleet(Revision::Label(target.label()))
                .await;
            return self.note(format!(
                "rollback of the fleet to {to} on replica {site}: {result:?}"
            ));
        }
        let until = [Until::Released, Until::ModelChanges][self.random.usize(..2)];
        let result = steering.rollback(GROUP, to, until).await;
        self.note(format!(
            "rollback to {to} until {until:?} on replica {site}: {result:?}"
        ));
        if result.is_err() {
            return;
        }
        let current = self.watch.configs[&status.model].revisions.clone();
        let had_model = Vec::from_iter(self.proxies.iter().map(|proxy| proxy.client.has(&current)));
        self.pass(25).await;
        let holds = self.replicas[site].holds();
        // Without the source, a changed listener waits for the resources that the disk lacks.
        let may_wait = status.is_restored && self.source.has_secret_below_listeners();
        if may_wait || holds.contains(&HoldCause::Quarantine) {
            return;
        }
        for (node, had_model) in had_model.into_iter().enumerate() {
            if self.proxies[node].replica == site && (had_model || !status.is_restored) {
                self.expect(
                    node,
                    &target.revisions,
                    "a rollback that returned Ok is not in effect",
                );
            }
        }
    }

    async fn command(&mut self, site: usize) {
        let steering = self.replicas[site].0.steering();
        let (name, result) = match self.random.u8(..6) {
            0 | 1 => ("release", steering.release(GROUP).await),
            2 => ("release of the fleet", steering.release_fleet().await),
            3 => ("cancel", steering.cancel_rollout(GROUP).await),
            4 => ("complete", steering.complete_rollout(GROUP).await),
            _ => (
                "release of the quarantine",
                steering.release_quarantine(GROUP).await,
            ),
        };
        self.note(format!("{name} on replica {site}: {result:?}"));
    }

    fn expect(&mut self, node: usize, config: &Revisions, fault: &'static str) {
        let proxy = &self.proxies[node];
        if !proxy.client.has(config) {
            let status = self.status(proxy.replica);
            let details = format!(
                "node {node} has {:?}; {status:?}\n{}",
                proxy.last,
                proxy.client.last_messages()
            );
            self.watch.judge.fault(fault, details);
        }
    }

    async fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds * SECOND {
            tokio::time::sleep(TICK).await;
            let statuses = Vec::from_iter((0..self.replicas.len()).map(|site| self.status(site)));
            self.watch.replicas(&statuses);
            for (number, proxy) in self.proxies.iter_mut().enumerate() {
                proxy.client.advance(TICK, &self.replicas[proxy.replica]);
                let status = statuses[proxy.replica].as_ref();
                self.watch.node(number, proxy, status);
            }
        }
    }

    fn new_proxy(&mut self, number: usize) -> Proxy {
        let replica = self.random.usize(..self.replicas.len());
        let is_canary = number < CANARIES;
        let client = if number == NODES - 1 {
            Client::Rest(None)
        } else {
            let node =
                Node::new(format!("n{number}")).with_metadata("canary", is_canary.to_string());
            let envoy = self.replicas[replica].connect(node, EnvoyMux::ALL[number % 3]);
            Client::Envoy(Box::new(envoy))
        };
        Proxy {
            client,
            replica,
            is_canary,
            is_running: false,
            last: Revisions::new(),
        }
    }

    fn new_replica(&self, site: usize) -> Replica {
        let disk = open(self.disks[site].path().join("db"));
        let mut steering = Steering::builder().with_quorum(2).with_disk(disk);
        if self.settings.is_shared {
            steering = steering.with_decisions(self.store.clone());
        }
        if self.settings.has_plan {
            let step = Step::label("canary", "true").with_soak_time(Duration::from_secs(4));
            let plan = RolloutPlan::new([step]).with_timeout(Duration::from_secs(24));
            steering = steering.with_rollout(plan);
        }
        if self.settings.has_quarantine {
            steering = steering.with_quarantine();
        }
        if self.settings.stores_secrets {
            steering = steering.with_stored_secrets();
        }
        Replica::start(steering)
    }

    fn history(&self, site: usize) -> Vec<ConfigId> {
        let configs = self
            .status(site)
            .into_iter()
            .flat_map(|status| status.history);
        configs.map(|config| config.id).collect()
    }

    fn status(&self, site: usize) -> Option<GroupStatus> {
        self.replicas[site].0.steering().status(GROUP)
    }

    fn note(&mut self, text: impl std::fmt::Display) {
        self.watch.judge.note(text);
    }
}
