//! The part of a rollout that the replicas share.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::config::{ConfigId, Target, digest};
use crate::plan::{RolloutPlan, Step};

/// Each restart of a replica adds a report.
const MAX_REPORTS: usize = 128;

/// The shared state of a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rollout {
    pub(crate) to: ConfigId,
    /// From 0.
    pub(crate) step: usize,
    /// Nodes that are canaries because no other canary ACKed.
    pub(crate) drafted: Vec<String>,
    /// By replica, oldest first.
    pub(super) reports: Vec<(u64, Report)>,
}

/// The canaries of a replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(super) step: usize,
    /// Increases while the replica is alive.
    pub(super) heartbeat: u64,
    pub(crate) acked: usize,
    pub(crate) waiting: usize,
    /// At most a quorum. Names let a client count once although it connects to several replicas.
    pub(crate) nacked: BTreeSet<String>,
    /// The error of one NACK.
    pub(crate) error: String,
    /// Whether the soak time or the health check is outstanding.
    pub(super) is_soaking: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum RolloutChange {
    Report(u64, Report),
    Draft {
        place: usize,
        node: String,
    },
    Pass(usize),
    Complete,
    Fail(String),
    /// The replicas that had the configuration have stopped.
    Replace(Target),
}

impl Rollout {
    pub(crate) fn new(to: ConfigId) -> Self {
        Self {
            to,
            step: 0,
            drafted: Vec::new(),
            reports: Vec::new(),
        }
    }

    pub(crate) fn report(&mut self, replica: u64, report: &Report) {
        self.reports.retain(|(other, _)| *other != replica);
        self.reports.push((replica, report.clone()));
        self.reports
            .drain(..self.reports.len().saturating_sub(MAX_REPORTS));
    }

    /// Whether a node is a canary. See [`RolloutPlan::chosen_in`].
    pub(crate) fn selects(&self, plan: &RolloutPlan, node: &str, chosen_in: Option<usize>) -> bool {
        let share = plan.through(self.step).iter().filter_map(Step::share).max();
        chosen_in.is_some_and(|step| step <= self.step)
            || self.drafted.iter().any(|drafted| drafted == node)
            || share.is_some_and(|share| self.rank(node) < share.into())
    }

    /// From 0 to 99. It depends on the configuration, so that the same nodes do not bear the risk of every change.
    pub(crate) fn rank(&self, node: &str) -> u64 {
        digest([&self.to.0.to_le_bytes(), node.as_bytes()]) % 100
    }
}
