//! The plan of a rollout, as the user writes it.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::{MetadataValue, Node};

use crate::configuration::ConfigId;
use crate::panics::Panics;

/// The steps in which each new [configuration](crate) reaches the nodes of a group.
///
/// A step adds nodes to the *canaries*, and a last step adds all others. A step passes when the canaries have ACKed, its soak
/// time is over, and the health check has succeeded afterwards. The group is rolled back if a
/// [quorum](crate::SteeringBuilder::with_quorum) of canaries NACKs, if the health check fails, or after the timeout. A newer
/// configuration replaces the rollout, and starts with the first step. Small groups [share](crate::Sharing) their rollouts.
///
/// ```
/// use std::time::Duration;
///
/// use portolan_steering::{RolloutPlan, Step};
///
/// # async fn error_rate(_: &[String]) -> f64 { 0.0 }
/// let plan = RolloutPlan::new([
///     Step::label("canary", "true").with_soak_time(Duration::from_secs(120)),
///     Step::percent(25),
/// ])
/// .with_health_check(|canary| async move {
///     match error_rate(&canary.nodes).await {
///         rate if rate < 0.01 => Ok(()),
///         rate => Err(format!("the error rate is {rate}")),
///     }
/// });
/// ```
#[derive(Clone)]
#[must_use]
pub struct RolloutPlan {
    /// The last one selects all nodes.
    pub(crate) steps: Vec<Step>,
    pub(crate) timeout: Duration,
    pub(crate) health_check: Option<Arc<HealthCheck>>,
}

type HealthCheck =
    dyn Fn(Canary) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>> + Send + Sync;

impl RolloutPlan {
    /// Creates a plan. Unless the last step is `Step::percent(100)`, this step follows without a soak time.
    pub fn new(steps: impl IntoIterator<Item = Step>) -> Self {
        let mut steps: Vec<_> = steps.into_iter().collect();
        if steps.last().and_then(Step::share) != Some(100) {
            steps.push(Step::percent(100).with_soak_time(Duration::ZERO));
        }
        Self {
            steps,
            timeout: Duration::from_mins(2),
            health_check: None,
        }
    }

    /// Sets how long a step may take in addition to its soak time. Default: 120 s. After a quarter of this time, the step
    /// stops waiting for silent canaries if they are fewer than a quorum. A step whose lost canaries have successors gets a
    /// second soak time.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets a check of the canaries. Default: none.
    ///
    /// Each replica calls it for its own canaries: after their ACKs, every 5 s during the soak time, and at its end. An error or
    /// a panic rolls the group back. A call does not count if all its canaries have disconnected: the step then waits for their
    /// successors, and calls the check for them.
    pub fn with_health_check<F>(
        mut self,
        check: impl Fn(Canary) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        let check = Arc::new(check);
        let panics = Arc::new(Panics::new("a health check"));
        self.health_check = Some(Arc::new(move |canary| {
            let check = Arc::clone(&check);
            let panics = Arc::clone(&panics);
            Box::pin(async move { panics.contain(|| check(canary)).await? })
        }));
        self
    }

    /// The steps up to this one. Another replica may have a longer plan.
    pub(crate) fn through(&self, step: usize) -> &[Step] {
        self.steps.get(..=step).unwrap_or(&self.steps)
    }

    /// The first step that selects the node by its attributes.
    pub(crate) fn chosen_in(&self, node: &Node) -> Option<usize> {
        self.steps
            .iter()
            .position(|step| matches!(&step.nodes, Nodes::Chosen(chooses) if chooses(node)))
    }
}

impl fmt::Debug for RolloutPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RolloutPlan")
            .field("steps", &self.steps)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

/// A step of a [`RolloutPlan`].
#[derive(Clone)]
#[must_use]
pub struct Step {
    nodes: Nodes,
    pub(crate) soak_time: Duration,
}

#[derive(Clone)]
enum Nodes {
    Percent(u8),
    Chosen(Arc<dyn Fn(&Node) -> bool + Send + Sync>),
}

impl Step {
    /// Selects about this percentage of the nodes, by a hash of the node id and the configuration. Values above 100 select all.
    ///
    /// If no selected node ACKs, the step adds single nodes until it has a quorum. It therefore works in small groups, and does
    /// not depend on one client.
    pub fn percent(percent: u8) -> Self {
        Self::of(Nodes::Percent(percent.min(100)))
    }

    /// Selects the nodes whose metadata has this text for this key. The step times out if there is no canary.
    pub fn label(key: impl Into<String>, value: impl Into<String>) -> Self {
        let key = key.into();
        let value = value.into();
        Self::nodes(move |node| {
            node.metadata().get(&key).and_then(MetadataValue::as_str) == Some(&value)
        })
    }

    /// Selects nodes with a function, which is called once for each stream. The step times out if there is no canary.
    pub fn nodes(chooses: impl Fn(&Node) -> bool + Send + Sync + 'static) -> Self {
        Self::of(Nodes::Chosen(Arc::new(chooses)))
    }

    /// Sets how long the canaries use the configuration after their ACKs before the step passes. Default: 30 s.
    pub fn with_soak_time(mut self, time: Duration) -> Self {
        self.soak_time = time;
        self
    }

    fn of(nodes: Nodes) -> Self {
        Self {
            nodes,
            soak_time: Duration::from_secs(30),
        }
    }

    pub(crate) fn share(&self) -> Option<u8> {
        match self.nodes {
            Nodes::Percent(percent) => Some(percent),
            Nodes::Chosen(_) => None,
        }
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Step")
            .field("percent", &self.share())
            .field("soak_time", &self.soak_time)
            .finish()
    }
}

/// The input of a [health check](RolloutPlan::with_health_check).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Canary {
    /// The name of the group. In a shared rollout, the first of `groups`.
    pub group: String,
    /// The configuration that is being rolled out in this group.
    pub config: ConfigId,
    /// The number of the step, from 1.
    pub step: usize,
    /// The ids of the nodes on this replica that ACKed the configuration, sorted. Never empty.
    pub nodes: Vec<String>,
    /// The names of the groups of these nodes, sorted.
    pub groups: Vec<String>,
    /// The ids of the nodes on this replica that a later step will reach, sorted. Compare the canaries with them.
    pub others: Vec<String>,
    /// The id of the rollout if groups [share](crate::Sharing) it.
    pub shared: Option<ConfigId>,
    /// The different sets of clusters that the canaries have.
    #[doc(hidden)]
    pub clusters: Vec<portolan_core::ResourceSet>,
}
