//! The course of a day. Each incident lasts until the changes beside it are in effect or late, so a slow machine only makes the day longer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fastrand::Rng;
use portolan_tests::{TestError, ensure, eventually};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::gateway::Setting;
use crate::proxies::{NODES, Proxy};
use crate::tenant::Mistake;
use crate::world::{Edit, World};

/// The pause between two changes that no incident stops.
const CHURN: Duration = Duration::from_millis(350);
/// The time for changes that an exception of INV-16 holds.
const HELD: Duration = Duration::from_secs(2);
/// The time for the last removals: draining, the grace period, and the re-send after a restart.
const CLEAN_UP: Duration = Duration::from_secs(20);
/// A reconnect lasts for a second after the node's last first request, and no move waits meanwhile.
const RECONNECT: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Incident {
    /// Only the usual changes.
    Calm,
    InvalidRegex,
    DuplicateDomain,
    WrongKey,
    LargeRegex,
    HangingHealthCheck,
    /// Of an Envoy, and then of the control plane.
    Restarts,
    Rollback,
}

impl World {
    pub(crate) async fn play(
        self: &Arc<Self>,
        incidents: &[Incident],
        passes: usize,
    ) -> Result<(), TestError> {
        let mut random = Rng::with_seed(self.args.seed);
        let _traffic = self.start_traffic();
        self.settle().await;
        let noisy = self
            .reserve(&mut random, false)
            .ok_or("no tenant is served")?;
        let (noise, churn_random) = (Mutex::new(noisy), random.fork());
        let script = async {
            for _ in 0..passes {
                let mut incidents = incidents.to_vec();
                random.shuffle(&mut incidents);
                for incident in incidents {
                    self.incident(incident, &mut random.fork(), &noise).await?;
                }
            }
            // The lock keeps the churn from being cancelled between a version and its document.
            Ok::<_, TestError>(self.gateway.write().await)
        };
        tokio::select! {
            idle = script => drop(idle?),
            error = self.churn(churn_random, &noise) => error?,
        }
        self.ledger().findings.incident = Incident::Calm;
        self.settle().await;
        self.compare_with_fresh(CLEAN_UP * self.args.slack).await
    }

    pub(crate) fn start_traffic(self: &Arc<Self>) -> JoinSet<()> {
        let mut traffic = JoinSet::new();
        for node in 0..NODES {
            let world = Arc::clone(self);
            traffic.spawn(async move { world.traffic(node).await });
        }
        traffic
    }

    /// Replaces pods and renews certificates without end, while one tenant keeps changing its routes unless `noise` is locked.
    async fn churn(&self, mut random: Rng, noise: &Mutex<usize>) -> Result<(), TestError> {
        for turn in 0_u64.. {
            sleep(CHURN).await;
            let (tls, edit) = match turn % 6 {
                0 => (true, Edit::Renew),
                turn => (turn % 2 == 0, Edit::ReplacePod),
            };
            if let Some(id) = self.reserve(&mut random, tls) {
                self.edit(id, edit).await?;
                self.ledger().tenants[id].reserved = false;
            }
            // Constant changes would overtake each rollout, as the manual states.
            if turn % 3 == 0
                && self.setting != Setting::Rollouts
                && let Ok(noisy) = noise.try_lock()
            {
                self.edit(*noisy, Edit::Toggle).await?;
            }
        }
        Ok(())
    }

    async fn incident(
        &self,
        incident: Incident,
        random: &mut Rng,
        noise: &Mutex<usize>,
    ) -> Result<(), TestError> {
        self.ledger().findings.incident = incident;
        self.event(&format!("incident {incident:?}"));
        let changed = match incident {
            Incident::Calm => self.wave(random).await?,
            Incident::InvalidRegex => self.mistake(Mistake::InvalidRegex, random).await?,
            Incident::DuplicateDomain => self.mistake(Mistake::DuplicateDomain, random).await?,
            Incident::WrongKey => self.mistake(Mistake::WrongKey, random).await?,
            Incident::LargeRegex => self.mistake(Mistake::LargeRegex, random).await?,
            Incident::HangingHealthCheck => {
                self.mistake(Mistake::HangingHealthCheck, random).await?
            }
            Incident::Restarts => {
                self.restart_proxy(random.usize(..NODES)).await?;
                self.restart_gateway().await?;
                let tls = random.bool();
                let witness = self.witness(random, tls).await?;
                sleep(RECONNECT).await;
                let mut changed = self.wave(random).await?;
                changed.push(witness);
                changed
            }
            Incident::Rollback => {
                let _quiet = noise.lock().await;
                self.roll_back_and_release(random).await?
            }
        };
        self.settle().await;
        self.ledger().reverting = false;
        self.audit(&changed).await?;
        for id in changed {
            let tenant = &mut self.ledger().tenants[id];
            (tenant.reserved, tenant.moved) = (false, None);
        }
        Ok(())
    }

    /// Each kind of change, on both listeners, within two seconds. Returns the tenants, which are reserved.
    pub(crate) async fn wave(&self, random: &mut Rng) -> Result<Vec<usize>, TestError> {
        let mut edits = vec![(Edit::Renew, true)];
        edits.extend(
            [Edit::Move, Edit::Toggle]
                .into_iter()
                .flat_map(|edit| [(edit, false), (edit, true)]),
        );
        let tls = random.bool();
        edits.extend([(Edit::Come, tls), (Edit::Leave, tls)]);
        random.shuffle(&mut edits);
        let mut changed = Vec::new();
        for (edit, tls) in edits {
            let id = match edit {
                Edit::Come => self.register(tls),
                _ => self.free_tenant(random, tls).await?,
            };
            self.edit(id, edit).await?;
            changed.push(id);
            sleep(Duration::from_millis(random.u64(..250))).await;
            if edit == Edit::Move {
                // A neighbour replaces its pod while the new cluster is warming.
                sleep(Duration::from_millis(150)).await;
                let neighbour = self.free_tenant(random, tls).await?;
                self.edit(neighbour, Edit::ReplacePod).await?;
                changed.push(neighbour);
            }
        }
        Ok(changed)
    }

    pub(crate) async fn free_tenant(
        &self,
        random: &mut Rng,
        tls: bool,
    ) -> Result<usize, TestError> {
        let random = random.fork();
        let reserve = async || {
            self.reserve(&mut random.clone(), tls)
                .ok_or("each one has changes on their way")
        };
        Ok(eventually("a free tenant", Duration::from_mins(1), reserve).await?)
    }

    /// One tenant makes a mistake, the others go on, a process may restart, and the tenant repairs its mistake.
    async fn mistake(&self, mistake: Mistake, random: &mut Rng) -> Result<Vec<usize>, TestError> {
        let tls = mistake == Mistake::WrongKey || (random.bool() && mistake != Mistake::LargeRegex);
        let culprit = self.free_tenant(random, tls).await?;
        let hangs = mistake == Mistake::HangingHealthCheck;
        // The exceptions of INV-16: a NACK without the quarantine, and a rollout that waits for its canaries.
        let held = matches!(
            (mistake, self.setting),
            (Mistake::LargeRegex, Setting::Defaults)
                | (Mistake::HangingHealthCheck, Setting::Rollouts)
        );
        self.ledger().held = held;
        self.ledger().reverting =
            self.setting == Setting::Rollouts && mistake == Mistake::LargeRegex;
        self.edit(culprit, Edit::Make(mistake)).await?;
        sleep(Duration::from_millis(random.u64(..500))).await;
        let mut changed = vec![culprit];
        if mistake == Mistake::LargeRegex && self.setting == Setting::Quarantine {
            // A move between the NACK and the quarantine's verdict is a stated limit. A neighbour's change arrives after the verdict.
            changed.push(self.witness(random, tls).await?);
        }
        changed.extend(self.wave(random).await?);
        sleep(if held { HELD } else { Duration::ZERO }).await;
        self.settle().await;
        self.audit(&changed).await?;

        // A new Envoy does not start before the first health checks have ended, and has no routes to keep after a NACK.
        if !held && !hangs {
            match random.bool() {
                true => self.restart_proxy(random.usize(..NODES)).await?,
                false => self.restart_gateway().await?,
            }
            let witness = self.witness(random, tls).await?;
            changed.push(witness);
            sleep(RECONNECT).await;
            self.audit(&[witness, culprit]).await?;
        }
        self.edit(culprit, Edit::Repair).await?;
        if held {
            self.resume();
        }
        if hangs {
            self.settle().await;
            self.await_warming().await?;
        }
        Ok(changed)
    }

    /// Changes the routes of a free tenant, and waits until all nodes have the change. Returns the tenant, which is reserved.
    async fn witness(&self, random: &mut Rng, tls: bool) -> Result<usize, TestError> {
        let witness = self.free_tenant(random, tls).await?;
        self.edit(witness, Edit::Toggle).await?;
        self.settle().await;
        Ok(witness)
    }

    /// Ends an exception.
    pub(crate) fn resume(&self) {
        let mut ledger = self.ledger();
        (ledger.held, ledger.resumed) = (false, Instant::now());
    }

    /// The removal of a hanging cluster belongs to its incident.
    async fn await_warming(&self) -> Result<(), TestError> {
        for proxy in &self.proxies {
            let has_ended = async || {
                sleep(CHURN).await;
                let warming = proxy
                    .lock()
                    .await
                    .count("cluster_manager.warming_clusters")
                    .await?;
                ensure(warming == 0, "a cluster is warming")
            };
            eventually(
                "the removal of the cluster",
                Duration::from_mins(3),
                has_ended,
            )
            .await?;
        }
        Ok(())
    }

    async fn restart_proxy(&self, node: usize) -> Result<(), TestError> {
        self.event(&format!("node {node} restarts"));
        let (xds, mut proxy) = (
            self.gateway.read().await.xds,
            self.proxies[node].lock().await,
        );
        // The old process must end first, because both have the same node id.
        proxy.envoy.kill().await?;
        *proxy = Proxy::start(&self.args.envoy, node, xds).await?;
        self.ledger().forget(node);
        self.event(&format!("node {node} is ready"));
        Ok(())
    }

    async fn restart_gateway(&self) -> Result<(), TestError> {
        let mut gateway = self.gateway.write().await;
        self.event("the control plane restarts");
        // No time limit runs without a control plane.
        self.ledger().resumed = Instant::now() + Duration::from_hours(1);
        gateway.restart().await?;
        self.ledger().resumed = Instant::now();
        self.event("the control plane is ready");
        Ok(())
    }
}
