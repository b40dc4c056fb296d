//! A health check for rollouts that compares the load reports of canaries and other nodes.

use std::collections::{HashSet, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_server::{LoadReport, LoadReports};
use portolan_steering::{Canary, ConfigId};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::time::{Instant, timeout_at};

/// The reports that a check can be behind. It misses further ones, which makes its sample smaller.
const BACKLOG: usize = 4096;
/// The rollouts whose last rate of the other nodes is remembered.
const MAX_BASELINES: usize = 256;
/// Equal rates differ by this many standard errors in about one of 700 samples.
const SIGNIFICANT: f64 = 3.0;
const MIN_ERRORS: u64 = 5;

/// A [health check](crate::steering::RolloutPlan::with_health_check) that fails if the canaries have more errors than the other nodes.
///
/// It reads the [load reports](LoadReports) of this replica, in which a connection failure and a status of 500 or more are errors. A
/// response that the proxy creates itself is in no report, so the check also fails if only the other nodes send upstream requests.
/// Each call takes two intervals of the reports, and at most the [longest wait](Self::with_max_wait). Clones share the reports.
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
    /// The requests of the other nodes by rollout, for the steps without other nodes. Oldest first.
    baselines: Mutex<VecDeque<(ConfigId, Requests)>>,
}

#[derive(Clone, Debug)]
struct Sample {
    node: Arc<str>,
    received: Instant,
    interval: Duration,
    requests: Requests,
}

#[derive(Clone, Copy, Debug, Default)]
struct Requests {
    total: u64,
    failed: u64,
}

/// The canaries or the other nodes.
#[derive(Debug, Default)]
struct Side {
    reporting: HashSet<Arc<str>>,
    requests: Requests,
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
            }),
        }
    }

    /// Sets by how much the share of failed requests may exceed that of the other nodes, from 0 to 1. Default: 0.02, which is two
    /// percentage points. Fewer than five errors, or a difference that chance explains, fail no check.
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

    /// Lets canaries pass that send no reports or no requests, for fleets in which some nodes are idle. The check then misses a change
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
        let (mut reports, samples) = (loads.subscribe(), self.shared.samples.clone());
        self.shared.is_following.store(true, Ordering::Relaxed);
        tokio::spawn(async move {
            while let Some(report) = reports.next().await {
                let _ = samples.send(Sample::of(&report));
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
        self.compare(rollout, &canary.nodes, &canary.others).await
    }

    /// The lists of nodes are sorted.
    async fn compare(
        &self,
        rollout: ConfigId,
        canaries: &[String],
        others: &[String],
    ) -> Result<(), String> {
        if !self.shared.is_following.load(Ordering::Relaxed) {
            return Err("the check has no load reports; call `ErrorRateCheck::follow`".to_owned());
        }
        let [canaries, others] = self.collect([canaries, others]).await;
        let (own, baseline) = (canaries.requests, self.baseline(rollout, others.requests));
        if own.exceeds(baseline, self.tolerance) {
            return Err(format!(
                "{} of {} requests of the canaries failed, and {} of {} of the other nodes",
                own.failed, own.total, baseline.failed, baseline.total
            ));
        }
        let usual = others.requests.total / others.reporting.len().max(1) as u64;
        let expected = usual.saturating_mul(canaries.reporting.len() as u64);
        if self.allows_idle {
            Ok(())
        } else if canaries.reporting.is_empty() {
            let wait = self.max_wait;
            Err(format!(
                "no canary sent a load report to this replica within {wait:?}; enable load reports in their bootstrap"
            ))
        } else if own.total < self.min_requests
            && expected >= self.min_requests
            && own.total < expected / 10
        {
            Err(format!(
                "the canaries sent {} upstream requests, and as many other nodes {expected}",
                own.total
            ))
        } else {
            Ok(())
        }
    }

    async fn collect(&self, nodes: [&[String]; 2]) -> [Side; 2] {
        let (mut samples, began) = (self.shared.samples.subscribe(), Instant::now());
        // A year is no limit, and fits into each clock.
        let deadline = began + self.max_wait.min(Duration::from_secs(365 * 86_400));
        let (mut sides, mut interval) = (<[Side; 2]>::default(), Duration::ZERO);
        loop {
            // After two intervals, each node has sent a report that lies wholly within this call.
            let end = match !sides[0].reporting.is_empty()
                && sides[0].requests.total >= self.min_requests
            {
                true => deadline.min(began + 2 * interval.min(deadline - began)),
                false => deadline,
            };
            let sample = match timeout_at(end, samples.recv()).await {
                Ok(Ok(sample)) if sample.received <= end => sample,
                Ok(Err(RecvError::Lagged(_))) => continue,
                _ => return sides,
            };
            let has = |nodes: &&[String]| {
                nodes
                    .binary_search_by(|it| it.as_str().cmp(&sample.node))
                    .is_ok()
            };
            let is_new = sample.received.saturating_duration_since(began) >= sample.interval;
            if let Some(side) = nodes.iter().position(has).filter(|_| is_new) {
                interval = interval.max(sample.interval);
                sides[side].requests.add(sample.requests);
                sides[side].reporting.insert(sample.node);
            }
        }
    }

    fn baseline(&self, rollout: ConfigId, others: Requests) -> Requests {
        let mut known = lock(&self.shared.baselines);
        let at = known.iter().position(|(id, _)| *id == rollout);
        let earlier = at
            .and_then(|at| known.remove(at))
            .map(|(_, requests)| requests);
        let is_too_small =
            |earlier: &Requests| others.total < self.min_requests.max(1).min(earlier.total);
        let baseline = earlier.filter(is_too_small).unwrap_or(others);
        known.truncate(MAX_BASELINES - 1);
        known.push_front((rollout, baseline));
        baseline
    }
}

impl Default for ErrorRateCheck {
    fn default() -> Self {
        Self::new()
    }
}

impl Sample {
    fn of(report: &LoadReport) -> Self {
        let (mut requests, mut interval) = (Requests::default(), Duration::ZERO);
        for cluster in report.clusters() {
            let measured = cluster
                .load_report_interval
                .and_then(|it| it.try_into().ok());
            interval = interval.max(measured.unwrap_or_default());
            let localities = cluster.upstream_locality_stats.iter();
            let counts =
                localities.map(|it| (it.total_successful_requests, it.total_error_requests));
            for (succeeded, failed) in counts.chain([(0, cluster.total_dropped_requests)]) {
                let total = succeeded.saturating_add(failed);
                requests.add(Requests { total, failed });
            }
        }
        Self {
            node: report.node().into(),
            received: Instant::now(),
            interval,
            requests,
        }
    }
}

impl Requests {
    fn add(&mut self, other: Self) {
        self.total = self.total.saturating_add(other.total);
        self.failed = self.failed.saturating_add(other.failed);
    }

    fn rate(self) -> f64 {
        self.failed as f64 / self.total.max(1) as f64
    }

    /// A test of two proportions. Without a baseline, the rate is compared with 0.
    fn exceeds(self, baseline: Self, tolerance: f64) -> bool {
        let mut both = self;
        both.add(baseline);
        let weight = |it: Self| {
            if it.total == 0 {
                0.0
            } else {
                1.0 / it.total as f64
            }
        };
        let error = (both.rate() * (1.0 - both.rate()) * (weight(self) + weight(baseline))).sqrt();
        let excess = self.rate() - baseline.rate();
        self.failed >= MIN_ERRORS && excess > tolerance && excess >= SIGNIFICANT * error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(5);

    /// The nodes `a` (the canary) and `b` report these requests and errors. The first report of `a` has errors of an earlier change.
    async fn run(check: &ErrorRateCheck, loads: [Option<(u64, u64)>; 2]) -> Result<(), String> {
        check.shared.is_following.store(true, Ordering::Relaxed);
        let report = async {
            tokio::time::sleep(INTERVAL / 2).await;
            let mut next = [Some((1000, 1000)), None];
            loop {
                for (node, (total, failed)) in ["a", "b"]
                    .into_iter()
                    .zip(next)
                    .filter_map(|(node, load)| Some((node, load?)))
                {
                    let _ = check.shared.samples.send(Sample {
                        node: node.into(),
                        received: Instant::now(),
                        interval: INTERVAL,
                        requests: Requests { total, failed },
                    });
                }
                next = loads;
                tokio::time::sleep(INTERVAL).await;
            }
        };
        let (id, nodes) = (
            "0000000000000001".parse().unwrap(),
            ["a", "b"].map(str::to_owned),
        );
        tokio::select! {
            biased;
            result = check.compare(id, &nodes[..1], &nodes[1..]) => result,
            never = report => never,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_errors_or_silence_that_the_other_nodes_lack_fail_the_check() {
        for (canary, other, error) in [
            (Some((1000, 0)), Some((1000, 0)), ""),
            (Some((1000, 100)), Some((1000, 0)), "100 of 1000 requests"),
            (Some((100, 100)), None, "100 of 100 requests"),
            (Some((1000, 510)), Some((1000, 500)), ""),
            (Some((100_000, 1000)), Some((100_000, 0)), ""),
            (Some((60, 9)), Some((60, 4)), ""),
            (Some((0, 0)), Some((1000, 0)), "sent 0 upstream requests"),
            (Some((0, 0)), Some((0, 0)), ""),
            (None, Some((1000, 0)), "no canary sent a load report"),
            (
                Some((u64::MAX, u64::MAX)),
                Some((u64::MAX, 0)),
                "requests of the canaries failed",
            ),
        ] {
            let text = run(&ErrorRateCheck::new(), [canary, other])
                .await
                .err()
                .unwrap_or_default();
            assert!(
                text.contains(error) && text.is_empty() == error.is_empty(),
                "{canary:?} {other:?}: {text}"
            );
        }
        let lenient = ErrorRateCheck::new().allow_idle_canaries();
        assert_eq!(run(&lenient, [None, Some((1000, 0))]).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_without_other_nodes_uses_their_rate_from_the_step_before() {
        let (check, usual) = (ErrorRateCheck::new(), Some((1000, 200)));
        assert_eq!(run(&check, [usual, usual]).await, Ok(()));
        assert_eq!(run(&check, [usual, None]).await, Ok(()));
        assert!(run(&check, [Some((1000, 400)), None]).await.is_err());
    }
}
