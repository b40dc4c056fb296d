//! A health check for rollouts that compares the load reports of canaries and other nodes.
//!
//! A call uses only reports whose interval began after it, so it takes two intervals. Load balancers are uneven, so missing requests
//! are measured against each node's own rate of the last five minutes. In the first 15 s of a node's reports, that rate is unknown, and
//! the canaries must lose about 60 % of their requests instead of a third.

mod draining;
mod errors;
mod recent;
mod sample;
#[cfg(test)]
mod tests;
mod volume;

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_server::LoadReports;
use portolan_steering::internal::{Load, LoadExchange};
use portolan_steering::{Canary, ConfigId};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::time::{Instant, sleep, timeout_at};

use self::errors::Sums;
use self::recent::Recent;
use self::sample::Sample;
use self::volume::{History, Volumes};

/// The reports that a check can be behind. It misses further ones, which makes its sample smaller.
const BACKLOG: usize = 4096;
/// The rollouts whose last rates of the other nodes are remembered.
const MAX_BASELINES: usize = 64;
/// How often a replica reports the requests of its nodes to the others during a rollout. `check` waits up to twice this time for them.
const SHARE_EVERY: Duration = Duration::from_secs(2);

/// A [health check](crate::steering::RolloutPlan::with_health_check) that fails if the canaries have more errors than the other nodes.
///
/// Use it to stop the rollout of a change that proxies ACK, but that makes requests fail. Add the check to the plan of the rollout,
/// and let it follow the load that the proxies report:
///
/// ```no_run
/// use std::time::Duration;
///
/// use portolan::ErrorRateCheck;
/// use portolan::prelude::*;
/// use portolan::steering::{RolloutPlan, Steering, Step};
///
/// # fn translate(_: &(), _: &String, _: &mut SnapshotBuilder) -> Result<(), ResourceError> { Ok(()) }
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let errors = ErrorRateCheck::new();
/// let plan = RolloutPlan::new([Step::percent(5)]).with_health_check(errors.health_check());
/// let plane = ControlPlane::builder(NodeId::default(), translate)
///     .with_steering(Steering::builder().with_rollout(plan))
///     .start();
/// let loads = plane.xds().load_reports(Duration::from_secs(5));
/// errors.follow(&loads);
/// let routes = plane.xds().routes().add_service(loads.service());
/// plane.serve(Incoming::bind("127.0.0.1:18000")?).with_routes(routes).until(shutdown_signal()).await?;
/// # Ok(())
/// # }
/// ```
///
/// It reads the [load reports](LoadReports), and compares:
///
/// - the share of failed requests, in all clusters together and in each one. A connection failure and a status of 500 or more are errors.
/// - the share of requests that never finish, for example because their clients time out first.
/// - the number of upstream requests, in proportion to the usual traffic of each node. A response that the proxy creates itself is in
///   no report, so a missing route or a cluster without endpoints only lowers this number.
///
/// Reports show neither a status below 500 from a backend, nor a TCP proxy that leads to a closed port. Envoy reports nothing at all for
/// `ORIGINAL_DST` clusters, so the log and the fleet page have a warning if the nodes have one.
///
/// Each call takes two intervals of the reports, and at most the [longest wait](Self::with_max_wait). Clones share the reports.
///
/// A replaced pod stays connected without requests while it drains. So if only requests are missing, and a node has joined lately, a
/// call judges once more before it fails. While the other canaries pass, it waits for the silent ones to leave, up to the longest wait.
/// It waits twice as long if the node has joined during the call.
///
/// If the replicas of a [`ControlPlane`](crate::ControlPlane) share their decisions, the other nodes include those of all replicas. A call
/// can then take 4 s longer. Each node must send its load reports to the replica that has its xDS stream.
#[derive(Clone, Debug)]
#[must_use]
pub struct ErrorRateCheck {
    tolerance: f64,
    min_requests: u64,
    max_wait: Duration,
    allows_idle: bool,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    samples: broadcast::Sender<Sample>,
    is_following: AtomicBool,
    /// The requests of the other nodes by rollout, for the steps without other nodes. Newest first.
    baselines: Mutex<VecDeque<(ConfigId, Sums)>>,
    history: Mutex<History>,
    /// `None` without other replicas.
    exchange: Mutex<Option<LoadExchange>>,
}

/// The canaries or the other nodes.
#[derive(Debug, Default)]
struct Side {
    nodes: Volumes,
    sums: Sums,
}

/// One call of the check. The lists of nodes are sorted.
struct Call<'a> {
    rollout: ConfigId,
    canaries: &'a [String],
    others: &'a [String],
    /// Reads the present sums of the other nodes on the other replicas.
    elsewhere: &'a (dyn Fn() -> Vec<Load> + Sync),
}

/// The reason why the canaries fail a judgement.
enum Unhealthy {
    /// Requests are missing, and there is no other fault. Only this reason lets `conclude` wait for a draining pod.
    FewRequests(String),
    Other(String),
}

impl ErrorRateCheck {
    /// Creates a check. It fails until you call [`follow`](Self::follow).
    pub fn new() -> Self {
        Self {
            tolerance: 0.02,
            min_requests: 50,
            max_wait: Duration::from_secs(30),
            allows_idle: false,
            shared: Arc::new(Shared {
                samples: broadcast::Sender::new(BACKLOG),
                is_following: AtomicBool::new(false),
                baselines: Mutex::default(),
                history: Mutex::default(),
                exchange: Mutex::default(),
            }),
        }
    }

    /// Sets by how much the share of failed requests may exceed that of the other nodes, from 0 to 1. Default: 0.02, which is two
    /// percentage points. Fewer than five errors, or a difference that chance explains, fail no check. For a single cluster and for
    /// unfinished requests, the tolerance is at least 0.1.
    ///
    /// # Panics
    /// Panics if the share is not between 0 and 1.
    pub fn with_tolerance(mut self, share: f64) -> Self {
        assert!(
            (0.0..=1.0).contains(&share),
            "the tolerance is a share from 0 to 1, not {share}"
        );
        self.tolerance = share;
        self
    }

    /// Sets for how many requests of all canaries together a call waits. Default: 50.
    pub fn with_min_requests(mut self, requests: u64) -> Self {
        self.min_requests = requests;
        self
    }

    /// Sets how long a call waits for reports and requests. Default: 30 s. It must be more than two intervals of the reports, and less
    /// than half of the [timeout](crate::steering::RolloutPlan::with_timeout) of a step.
    pub fn with_max_wait(mut self, wait: Duration) -> Self {
        self.max_wait = wait;
        self
    }

    /// Lets canaries pass that send no reports or fewer requests, for fleets in which nodes fall idle. The check then misses a change
    /// that makes the proxies answer requests themselves.
    pub fn allow_idle_canaries(mut self) -> Self {
        self.allows_idle = true;
        self
    }

    /// Reads these reports from now on, in a task that ends with them.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn follow(&self, loads: &LoadReports) {
        // The server owns the plan with this check, so the check must not own the reports and their server.
        let mut reports = loads.subscribe();
        self.shared.is_following.store(true, Ordering::Relaxed);
        loads.judge_rollouts();
        let exchange = loads.exchange::<LoadExchange>().cloned();
        lock(&self.shared.exchange).clone_from(&exchange);
        let check = self.clone();
        tokio::spawn(async move {
            let Some(exchange) = exchange else {
                while let Some(report) = reports.next().await {
                    check.shared.add(Sample::of(&report));
                }
                return;
            };
            let mut recent = Recent::default();
            let mut due = Instant::now() + SHARE_EVERY;
            loop {
                match timeout_at(due, reports.next()).await {
                    Ok(Some(report)) => {
                        let sample = Sample::of(&report);
                        recent.add(sample.clone());
                        check.shared.add(sample);
                    }
                    Ok(None) => return,
                    Err(_) => {}
                }
                if Instant::now() >= due {
                    recent.forget_older_than(check.max_wait);
                    exchange.report(&|nodes| check.measure(&recent, nodes));
                    due = Instant::now() + SHARE_EVERY;
                }
            }
        });
    }

    /// The argument for [`RolloutPlan::with_health_check`](crate::steering::RolloutPlan::with_health_check).
    pub fn health_check(
        &self,
    ) -> impl Fn(Canary) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>> + Send + Sync + use<>
    {
        let this = self.clone();
        move |canary| {
            let this = this.clone();
            Box::pin(async move { this.check(&canary).await })
        }
    }

    /// Runs the check once, for example as a part of your own.
    ///
    /// # Errors
    /// The reason why the canaries are unhealthy.
    pub async fn check(&self, canary: &Canary) -> Result<(), String> {
        let rollout = canary.shared.unwrap_or(canary.config);
        // The first call of a rollout has no baseline yet.
        let is_known = |(known, _): &(ConfigId, Sums)| *known == rollout;
        let is_first_call = !lock(&self.shared.baselines).iter().any(is_known);
        if is_first_call {
            LoadReports::warn_of_unreported(&canary.group, &canary.clusters);
        }
        let exchange = lock(&self.shared.exchange).clone();
        let Some(exchange) = exchange else {
            return self.compare(rollout, &canary.nodes, &canary.others).await;
        };
        let started = Instant::now();
        let (sides, usual) = self.observe(&canary.nodes, &canary.others).await?;
        let call = Call {
            rollout,
            canaries: &canary.nodes,
            others: &canary.others,
            elsewhere: &|| exchange.loads(canary),
        };
        let judge = || self.judge(&call, &sides, &usual);
        let lacks_comparison =
            || sides[1].sums.total.count() == 0 && exchange.loads(canary).is_empty();
        if lacks_comparison() {
            // Another replica may be about to report its nodes. The wait also ends while the store is down, because a canary
            // whose requests fail must not keep the change for the whole outage.
            let deadline = Instant::now() + 2 * SHARE_EVERY;
            while lacks_comparison() && Instant::now() < deadline {
                sleep(SHARE_EVERY / 8).await;
            }
        } else if judge().is_err() && exchange.loads(canary).iter().any(|load| !load.is_past) {
            // A backend may have begun to fail for all nodes, which the sums of other replicas show later.
            sleep(2 * SHARE_EVERY).await;
        }
        self.conclude(&call, &sides, &usual, started).await
    }

    /// The check without other replicas. The lists of nodes are sorted.
    async fn compare(
        &self,
        rollout: ConfigId,
        canaries: &[String],
        others: &[String],
    ) -> Result<(), String> {
        let started = Instant::now();
        let (sides, usual) = self.observe(canaries, others).await?;
        let call = Call {
            rollout,
            canaries,
            others,
            elsewhere: &Vec::new,
        };
        self.conclude(&call, &sides, &usual, started).await
    }

    /// The next reports of the canaries and the other nodes, and the usual rate of each node.
    async fn observe<'a>(
        &self,
        canaries: &'a [String],
        others: &'a [String],
    ) -> Result<([Side; 2], HashMap<&'a str, f64>), String> {
        if !self.shared.is_following.load(Ordering::Relaxed) {
            return Err("the check has no load reports; call `ErrorRateCheck::follow`".to_owned());
        }
        let usual = lock(&self.shared.history).rates([canaries, others]);
        Ok((self.collect([canaries, others]).await, usual))
    }

    fn judge(
        &self,
        call: &Call<'_>,
        [canaries, others]: &[Side; 2],
        usual: &HashMap<&str, f64>,
    ) -> Result<(), Unhealthy> {
        let elsewhere = (call.elsewhere)();
        let mut sums = others.sums.clone();
        let mut nodes_elsewhere = Vec::new();
        for load in elsewhere.iter().filter(|load| !load.is_past) {
            sums.add_load(load);
            nodes_elsewhere.extend(&load.nodes);
        }
        let mut baseline = self.baseline(call.rollout, sums);
        // A replica whose first canaries come with the last step has no baseline from the step before.
        if baseline.total.count() == 0 {
            for load in &elsewhere {
                baseline.add_load(load);
            }
        }
        let errors = canaries.sums.compare(&baseline, self.tolerance);
        errors.map_err(Unhealthy::Other)?;
        if self.allows_idle {
            Ok(())
        } else if canaries.nodes.is_empty() {
            let wait = self.max_wait;
            Err(Unhealthy::Other(format!(
                "no canary sent a load report to this replica within {wait:?}; enable load reports in their bootstrap"
            )))
        } else {
            volume::compare([&canaries.nodes, &others.nodes], usual, &nodes_elsewhere)
                .map_err(Unhealthy::FewRequests)
        }
    }

    /// The requests of these sorted nodes for other replicas, if they have any.
    fn measure(&self, recent: &Recent, nodes: &[String]) -> Option<Load> {
        let side = recent.of(nodes, self.min_requests.max(1));
        if side.sums.total.count() == 0 {
            return None;
        }
        let usual = lock(&self.shared.history).rates([nodes, &[]]);
        Some(Load {
            nodes: volume::to_loads(&side.nodes, &usual),
            ..side.sums.to_load()
        })
    }

    async fn collect(&self, nodes: [&[String]; 2]) -> [Side; 2] {
        let mut samples = self.shared.samples.subscribe();
        let began = Instant::now();
        // A year is no limit, and fits into each clock.
        let deadline = began + self.max_wait.min(Duration::from_hours(365 * 24));
        let mut sides = <[Side; 2]>::default();
        let mut interval = Duration::ZERO;
        loop {
            // After two intervals, each node has sent a report that lies wholly within this call.
            let end =
                if !sides[0].nodes.is_empty() && sides[0].sums.total.count() >= self.min_requests {
                    deadline.min(began + 2 * interval.min(deadline - began))
                } else {
                    deadline
                };
            let sample = match timeout_at(end, samples.recv()).await {
                Ok(Ok(sample)) if sample.received <= end => sample,
                Ok(Err(RecvError::Lagged(_))) => continue,
                _ => return sides,
            };
            let is_new = sample.received.saturating_duration_since(began) >= sample.interval;
            if let Some(side) = nodes
                .iter()
                .position(|side| sample.is_of(side))
                .filter(|_| is_new)
            {
                interval = interval.max(sample.interval);
                sides[side].add(&sample);
            }
        }
    }

    /// Returns and stores the sums to compare with. The earlier ones remain if `others` has too few requests, as in the last step.
    fn baseline(&self, rollout: ConfigId, others: Sums) -> Sums {
        let mut known = lock(&self.shared.baselines);
        let at = known.iter().position(|(id, _)| *id == rollout);
        let earlier = at
            .and_then(|at| known.remove(at))
            .map(|(_, requests)| requests);
        let is_too_small = |earlier: &Sums| {
            others.total.count() < self.min_requests.max(1).min(earlier.total.count())
        };
        let baseline = earlier.filter(is_too_small).unwrap_or(others);
        known.truncate(MAX_BASELINES - 1);
        known.push_front((rollout, baseline.clone()));
        baseline
    }
}

impl Default for ErrorRateCheck {
    fn default() -> Self {
        Self::new()
    }
}

impl Side {
    fn add(&mut self, sample: &Sample) {
        self.sums
            .add(sample, !self.nodes.contains_key(&sample.node));
        self.nodes
            .entry(sample.node.clone())
            .or_default()
            .add(sample);
    }
}

impl Shared {
    fn add(&self, sample: Sample) {
        lock(&self.history).add(&sample);
        let _ = self.samples.send(sample);
    }
}
