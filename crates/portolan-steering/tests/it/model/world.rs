//! The replicas, their nodes and their store, and the random actions on them.

use std::time::Duration;

use portolan_core::{Node, Snapshot};
use portolan_steering::{ConfigId, GroupStatus, RolloutPlan, Steering, SteeringError, Step, Until};
use portolan_testkit::EnvoyMux;
use tempfile::TempDir;

use super::judge::{Judge, Proxy, Record, Release, Report, SECOND, SETTLED_WITHIN};
use crate::bed::{GROUP, Replica};
use crate::remote::{Link, Remote};

const NODES: usize = 6;
const TICK: Duration = Duration::from_millis(1000 / SECOND);

struct Site {
    replica: Replica,
    store: Remote,
    model: Option<Release>,
}

pub(super) struct World {
    pub(super) judge: Judge,
    seed: u64,
    random: u64,
    disks: Option<TempDir>,
    sites: Vec<Site>,
    proxies: Vec<Proxy>,
    /// The newest model of the source, and the last revision that it used.
    release: Release,
    revision: u32,
}

impl World {
    /// The seed also chooses the settings.
    pub(super) async fn start(seed: u64) -> Self {
        let mut world = Self {
            judge: Judge::default(),
            seed,
            random: seed,
            disks: (seed % 4 == 3).then(|| TempDir::new().unwrap()),
            sites: Vec::new(),
            proxies: Vec::new(),
            release: Release::default(),
            revision: 0,
        };
        let store = Remote::default();
        for number in 0..2 + world.below(2) {
            let store = store.with_own_link();
            let (replica, model) = (world.replica(number, &store), None);
            world.sites.push(Site {
                replica,
                store,
                model,
            });
        }
        world.publish_everywhere();
        for number in 0..NODES {
            let proxy = world.proxy(number);
            world.proxies.push(proxy);
        }
        world.pass(2 * SECOND).await;
        world
    }

    pub(super) async fn act(&mut self) {
        let (site, node) = (self.below(self.sites.len()), self.below(NODES));
        match self.below(20) {
            0..=5 => self.change(None),
            6 => self.change(Some(site)),
            7 | 8 => {
                self.release.host += 1;
                self.judge.note("the endpoints change");
                self.publish_everywhere();
            }
            9..=11 => self.replace_node(node),
            12 => {
                self.judge
                    .note(format!("node {node} moves to replica {site}"));
                self.connect(node, site);
            }
            13 | 14 => self.restart(site),
            15 | 16 => self.break_store(site).await,
            _ => self.command(site).await,
        }
        let seconds = [1, 2, 4, 7, 12, 25][self.below(6)];
        self.pass(seconds * SECOND).await;
    }

    /// All replicas restart, and lose their decisions and their disks. A quorum of new nodes connects before the running ones.
    pub(super) async fn restart_without_store(&mut self) {
        if self.below(2) == 0 {
            self.revision += 1;
            self.release.listener = self.revision;
            self.release.has_bad_listener = true;
            self.judge.note(format!("{:?}", self.release));
            self.publish_everywhere();
            self.pass(7 * SECOND).await;
        }
        self.judge.note("all replicas restart without a store");
        self.judge.rollback = None;
        self.judge.disturb();
        for proxy in &mut self.proxies {
            proxy.envoy.disconnect();
            proxy.is_connected = false;
        }
        if self.disks.is_some() {
            self.disks = Some(TempDir::new().unwrap());
        }
        let store = Remote::default();
        for number in 0..self.sites.len() {
            let store = store.with_own_link();
            self.sites[number] = Site {
                replica: self.replica(number, &store),
                store,
                model: None,
            };
        }
        self.publish_everywhere();
        let new = NODES - 2..NODES;
        for node in new.clone() {
            self.proxies[node] = self.proxy(node);
        }
        self.pass(7 * SECOND).await;
        self.judge.note("the running nodes reconnect");
        self.judge.disturb();
        for node in 0..new.start {
            self.connect(node, self.proxies[node].replica);
        }
        self.pass(7 * SECOND).await;
    }

    /// Checks the agreement of the replicas, the convergence after the last fault, and the override during a fault.
    pub(super) async fn finish(&mut self) {
        self.judge.note("the store and the source recover");
        self.sites
            .iter()
            .for_each(|site| site.store.set(Link::Works));
        self.publish_everywhere();
        self.pass(SETTLED_WITHIN + 40 * SECOND).await;
        let view = |status: GroupStatus| {
            let quarantine: Vec<_> = status
                .quarantine
                .into_iter()
                .map(|part| part.name)
                .collect();
            (
                status.served,
                status.rollback.map(|rollback| rollback.reason),
                quarantine,
                status.errors,
            )
        };
        let views: Vec<_> = self
            .sites
            .iter()
            .map(|site| view(site.replica.status()))
            .collect();
        if views
            .iter()
            .any(|view| *view != views[0] || !view.3.is_empty())
        {
            self.judge
                .fault("the replicas disagree", format!("{views:?}"));
        }

        self.judge.rollback = None;
        if self.sites[0]
            .replica
            .status()
            .rollback
            .is_some_and(|rollback| rollback.until == Until::Released)
        {
            self.judge.note("release");
            let _ = self.steering(0).release(GROUP).await;
        }
        self.publish_valid();
        self.pass(40 * SECOND).await;
        self.expect_release("a valid change did not reach all nodes");

        self.judge
            .note("the store fails, replica 0 restarts, and an operator ends all holds");
        self.sites
            .iter()
            .for_each(|site| site.store.set(Link::Fails));
        self.restart(0);
        self.publish_valid();
        self.pass(2 * SECOND).await;
        for site in 0..self.sites.len() {
            let _ = self.steering(site).release(GROUP).await;
            let _ = self.steering(site).complete_rollout(GROUP).await;
        }
        self.pass(3 * SECOND).await;
        self.expect_release("an operator cannot end a wait");
    }

    fn expect_release(&mut self, fault: &'static str) {
        let revisions: Vec<_> = self.proxies.iter().map(Proxy::revisions).collect();
        if revisions != [self.release.revisions(); NODES] {
            self.judge.fault(
                fault,
                format!("{revisions:?}; {:?}", self.sites[0].replica.status()),
            );
        }
    }

    async fn pass(&mut self, ticks: u64) {
        for _ in 0..ticks {
            tokio::time::sleep(TICK).await;
            let report = |site: &Site| {
                let status = site.replica.0.steering().status(GROUP)?;
                let (model, reaches_store) = (site.model, site.store.link() == Link::Works);
                Some(Report {
                    status,
                    model,
                    reaches_store,
                })
            };
            let reports: Vec<_> = self.sites.iter().map(report).collect();
            self.judge.watch_replicas(&reports);
            for (number, proxy) in self.proxies.iter_mut().enumerate() {
                proxy.envoy.advance(TICK);
                if proxy.is_connected {
                    let report = reports[proxy.replica].as_ref();
                    self.judge.watch_node(number, proxy, report);
                }
            }
        }
    }

    /// Changes the configuration. One replica may get it later.
    fn change(&mut self, lagging: Option<usize>) {
        self.revision += 1;
        let (kind, is_bad) = (self.below(5), self.below(4) == 0);
        let release = &mut self.release;
        if kind != 0 {
            (release.route, release.has_bad_route) = (self.revision, is_bad && kind != 1);
        }
        if kind <= 3 {
            (release.listener, release.has_bad_listener) = (self.revision, is_bad && kind <= 1);
        }
        release.secret += u32::from(kind == 3);
        self.judge
            .note(format!("{release:?}, late on replica {lagging:?}"));
        (0..self.sites.len())
            .filter(|site| Some(*site) != lagging)
            .for_each(|site| self.publish(site));
    }

    fn publish_valid(&mut self) {
        self.revision += 1;
        let (secret, host) = (self.release.secret, self.release.host);
        let (listener, route) = (self.revision, self.revision);
        self.release = Release {
            listener,
            route,
            secret,
            host,
            ..Release::default()
        };
        self.judge.note(format!("{:?}", self.release));
        self.publish_everywhere();
    }

    fn publish_everywhere(&mut self) {
        (0..self.sites.len()).for_each(|site| self.publish(site));
    }

    fn publish(&mut self, site: usize) {
        let snapshot: Snapshot = self.release.snapshot();
        self.judge
            .releases
            .insert(ConfigId::of(&snapshot), self.release);
        self.sites[site].replica.publish(&snapshot);
        self.sites[site].model = Some(self.release);
    }

    fn replace_node(&mut self, node: usize) {
        let mut proxy = self.proxy(node);
        if self.below(2) == 0 {
            let revision = format!("rev={}", self.release.listener);
            proxy.dislikes = Some(self.release.listener);
            proxy.envoy.client.reject_when(move |resource| {
                let body = String::from_utf8_lossy(&resource.body()).into_owned();
                body.split(' ').any(|word| {
                    word == "bad" || (word == revision && resource.name().as_str() == "l")
                })
            });
        }
        self.judge.note(format!(
            "node {node} is new on replica {}, and NACKs {:?}",
            proxy.replica, proxy.dislikes
        ));
        self.proxies[node] = proxy;
    }

    fn restart(&mut self, site: usize) {
        self.sites[site].replica = self.replica(site, &self.sites[site].store);
        self.sites[site].model = None;
        let has_source = self.below(3) > 0;
        self.judge.note(format!(
            "replica {site} restarts; with its source: {has_source}"
        ));
        self.judge.disturb();
        if has_source {
            self.publish(site);
        }
        for node in 0..NODES {
            if self.proxies[node].replica == site {
                self.connect(node, site);
            }
        }
    }

    async fn break_store(&mut self, site: usize) {
        let is_known = |site: &Site| site.store.link() == Link::Works && site.model.is_some();
        self.judge.disturb();
        if self.sites.iter().all(is_known) && self.below(2) == 0 {
            // Decisions cannot survive if the store and all replicas lose them at the same time.
            self.pass(2 * SECOND).await;
            self.judge.note("the store loses its data");
            self.sites[site].store.wipe();
            return self.pass(SETTLED_WITHIN + 2 * SECOND).await;
        }
        let link = match self.sites[site].store.link() {
            Link::Works => [Link::Fails, Link::Hangs, Link::IsFull][self.below(3)],
            _ => Link::Works,
        };
        self.judge
            .note(format!("the store of replica {site}: {link:?}"));
        self.sites[site].store.set(link);
    }

    async fn command(&mut self, site: usize) {
        let steering = self.steering(site);
        let Some(status) = steering.status(GROUP) else {
            return;
        };
        // A command that is not stored takes effect later, so the judge cannot know which of two commands wins.
        if self.sites[site].store.link() != Link::Works {
            return;
        }
        self.judge.disturb();
        let to = status.history[self.below(status.history.len().min(3))].id;
        let (name, result) = match self.below(8) {
            0..=2 => (
                "freeze",
                steering.rollback(GROUP, to, Until::Released).await,
            ),
            3 => (
                "rollback",
                steering.rollback(GROUP, to, Until::ModelChanges).await,
            ),
            4 => ("release", steering.release(GROUP).await),
            5 => ("cancel", steering.cancel_rollout(GROUP).await),
            6 => ("complete", steering.complete_rollout(GROUP).await),
            _ => (
                "release_quarantine",
                steering.release_quarantine(GROUP).await,
            ),
        };
        let target = self.judge.releases[&to];
        self.judge
            .note(format!("{name} on replica {site} ({target:?}): {result:?}"));
        match (name, result) {
            ("freeze", Ok(())) => self.judge.rollback = Some(target),
            ("rollback" | "release", Ok(())) | (_, Err(SteeringError::NotStored(_))) => {
                self.judge.rollback = None
            }
            _ => return,
        }
        self.proxies
            .iter_mut()
            .for_each(|proxy| proxy.record.restart_limits());
    }

    fn connect(&mut self, node: usize, site: usize) {
        let proxy = &mut self.proxies[node];
        proxy.envoy.connect_to(&self.sites[site].replica.0);
        proxy.replica = site;
        proxy.is_connected = true;
        proxy.record.restart_limits();
    }

    fn proxy(&mut self, number: usize) -> Proxy {
        let node =
            Node::new(format!("n{number}")).with_metadata("canary", (number < 2).to_string());
        let replica = self.below(self.sites.len());
        Proxy {
            envoy: self.sites[replica]
                .replica
                .connect(node, EnvoyMux::ALL[number % 3]),
            replica,
            is_connected: true,
            dislikes: None,
            record: Record::default(),
        }
    }

    fn replica(&self, site: usize, store: &Remote) -> Replica {
        let mut steering = Steering::builder()
            .with_decisions(store.clone())
            .with_quorum(2);
        if !self.seed.is_multiple_of(3) {
            let steps = [Step::label("canary", "true"), Step::percent(50)];
            let steps = steps.map(|step| step.with_soak_time(Duration::from_secs(3)));
            steering = steering
                .with_rollout(RolloutPlan::new(steps).with_timeout(Duration::from_secs(24)));
        }
        if self.seed % 3 != 1 {
            steering = steering.with_quarantine();
        }
        if let Some(disks) = &self.disks {
            let disk = crate::disk::open(disks.path().join(site.to_string()));
            steering = steering.with_disk(disk);
        }
        Replica::start(steering)
    }

    fn steering(&self, site: usize) -> Steering {
        self.sites[site].replica.0.steering().clone()
    }

    fn below(&mut self, limit: usize) -> usize {
        below(&mut self.random, limit)
    }
}

/// SplitMix64.
pub(super) fn below(random: &mut u64, limit: usize) -> usize {
    *random = random.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*random ^ (*random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    ((mixed ^ (mixed >> 31)) % limit as u64) as usize
}
