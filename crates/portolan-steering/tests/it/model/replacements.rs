//! Histories in which all replicas are replaced by ones with empty disks. Each version of the source routes to a cluster of its own, and
//! endpoints move before that cluster is removed.
//!
//! - Each route has a cluster with endpoints.
//! - The release of the group and then of the fleet sends no version that the source has reverted, and all nodes end with the source.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use portolan_core::Snapshot;
use portolan_steering::{Revision, RolloutPlan, Sharing, Steering, SteeringBuilder, Step};
use portolan_testkit::fixture;
use tokio::time::{Instant, sleep};

use super::world::below;
use crate::bed::{Envoy, GROUP, Replica, model, routes, with};
use crate::remote::Remote;

const ROUNDS: usize = 4;
const REPLICAS: usize = 2;
const NODES: usize = 6;
const TICK: Duration = Duration::from_millis(250);
/// Longer than a rollout that waits for the report of a stopped replica.
const SETTLING_SECONDS: u32 = 40;

#[test]
fn replicas_with_empty_disks_send_no_reverted_change() {
    super::check(16, async |seed| {
        let mut world = World::start(seed).await;
        for round in 0..ROUNDS {
            world.change(round).await;
        }
        world.faults
    });
}

struct World {
    random: u64,
    store: Remote,
    /// The clock of a replica starts with its builder. Builders from the start of the test therefore agree on the paused time.
    builders: Vec<SteeringBuilder>,
    started: (Instant, SystemTime),
    replicas: Vec<Replica>,
    proxies: Vec<Proxy>,
    /// The source.
    cluster: String,
    address: u32,
    /// The cluster of the last reverted version.
    reverted: Option<String>,
    log: Vec<String>,
    faults: BTreeMap<&'static str, String>,
}

struct Proxy {
    envoy: Envoy,
    replica: usize,
    /// The cluster of its route and the address of that cluster, at the last tick.
    cluster: String,
    address: Option<u32>,
}

impl World {
    async fn start(seed: u64) -> Self {
        let sharing = [Sharing::SmallGroups, Sharing::AllGroups][usize::from(seed % 2 == 1)];
        let starts = 0..REPLICAS * (1 + 2 * ROUNDS);
        let mut world = Self {
            random: seed,
            store: Remote::default(),
            builders: starts
                .map(|_| Steering::builder().with_sharing(sharing))
                .collect(),
            started: (Instant::now(), SystemTime::now()),
            replicas: Vec::new(),
            proxies: Vec::new(),
            cluster: "first".to_owned(),
            address: 0,
            reverted: None,
            log: Vec::new(),
            faults: BTreeMap::new(),
        };
        world.replicas = (0..REPLICAS).map(|_| world.new_replica()).collect();
        for node in 0..NODES {
            let replica = world.below(REPLICAS);
            world.proxies.push(Proxy {
                envoy: world.replicas[replica].envoys(node..node + 1).remove(0),
                replica,
                cluster: String::new(),
                address: None,
            });
        }
        world.pass(3).await;
        world
    }

    async fn change(&mut self, round: usize) {
        for _ in 0..self.below(3) {
            self.address += 1;
            self.publish();
            self.pass(2).await;
        }
        let good_time = self.started.1 + self.started.0.elapsed();
        self.pass(2).await;
        let good = std::mem::replace(&mut self.cluster, format!("c{round}"));
        if self.below(3) == 0 {
            self.publish();
        } else {
            self.replace_all().await;
        }
        self.expect_source().await;
        if self.below(2) == 0 {
            self.revert(good, good_time).await;
        }
    }

    async fn revert(&mut self, good: String, good_time: SystemTime) {
        self.log.push("rollback of the fleet".to_owned());
        let steering = self.steering();
        steering
            .rollback_fleet(Revision::Time(good_time))
            .await
            .unwrap();
        drop(steering);
        self.pass(3).await;
        self.reverted = Some(std::mem::replace(&mut self.cluster, good));
        self.replace_all().await;

        let steering = self.steering();
        self.log
            .push("release of the group and the fleet".to_owned());
        steering.release(GROUP).await.unwrap();
        steering.release_fleet().await.unwrap();
        self.expect_source().await;
    }

    async fn replace_all(&mut self) {
        for replaced in 0..REPLICAS {
            self.log.push(format!(
                "replica {replaced} is replaced, with {}",
                self.cluster
            ));
            self.replicas[replaced] = self.new_replica();
            for proxy in &mut self.proxies {
                if proxy.replica == replaced {
                    proxy.replica = below(&mut self.random, REPLICAS);
                    proxy.envoy.connect_to(&self.replicas[proxy.replica].0);
                }
            }
            let seconds = [1, 3, 8][self.below(3)];
            self.pass(seconds).await;
        }
    }

    async fn expect_source(&mut self) {
        self.pass(SETTLING_SECONDS).await;
        for node in 0..NODES {
            let proxy = &self.proxies[node];
            if proxy.cluster != self.cluster || proxy.address != Some(self.address) {
                self.fault("a node lacks the source", node);
            }
        }
    }

    async fn pass(&mut self, seconds: u32) {
        for _ in 0..seconds * 4 {
            sleep(TICK).await;
            for node in 0..NODES {
                self.watch(node);
            }
        }
    }

    fn watch(&mut self, node: usize) {
        let proxy = &mut self.proxies[node];
        proxy.envoy.advance(TICK);
        let cluster = routes(std::slice::from_ref(&proxy.envoy));
        let endpoints = proxy.envoy.client.endpoints(&cluster);
        let address = endpoints.and_then(|body| body.strip_prefix("host=")?.parse().ok());
        proxy.cluster.clone_from(&cluster);
        proxy.address = address;
        if cluster != "-" && address.is_none() {
            self.fault("a route has no endpoints", node);
        }
        if self.reverted == Some(cluster) {
            self.fault("a node got the reverted version", node);
        }
    }

    fn fault(&mut self, fault: &'static str, node: usize) {
        let transcript = self.proxies[node].envoy.transcript();
        let history = || format!("{}\nnode {node}:\n{transcript}", self.log.join("\n"));
        self.faults.entry(fault).or_insert_with(history);
    }

    fn new_replica(&mut self) -> Replica {
        let step = Step::label("canary", "true").with_soak_time(Duration::from_secs(5));
        let steering = self.builders.pop().unwrap();
        let steering = steering
            .with_decisions(self.store.clone())
            .with_rollout(RolloutPlan::new([step]));
        let replica = Replica::start(steering);
        replica.publish(&self.source());
        replica
    }

    fn publish(&mut self) {
        self.log.push(format!(
            "the source has {} at {}",
            self.cluster, self.address
        ));
        for replica in &self.replicas {
            replica.publish(&self.source());
        }
    }

    fn source(&self) -> Snapshot {
        with(
            &model(&self.cluster),
            [fixture::endpoints(self.cluster.as_str(), self.address)],
        )
    }

    fn steering(&mut self) -> Steering {
        let replica = self.below(REPLICAS);
        self.replicas[replica].0.steering().clone()
    }

    fn below(&mut self, limit: usize) -> usize {
        below(&mut self.random, limit)
    }
}
