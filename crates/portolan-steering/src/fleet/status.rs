//! The status of the fleet, for operators.

use std::time::SystemTime;

use portolan_core::internal::lock;

use super::cohort::Cohort;
use super::handle::Fleet;
use super::order::Revision;
use crate::configuration::ConfigId;
use crate::status::event::{Event, StoredEvent};

/// The decisions that span groups, as this replica knows them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FleetStatus {
    /// The rollback of all groups that is in effect.
    pub rollback: Option<FleetRollbackStatus>,
    /// The shared rollouts in progress, and the failed ones that still hold groups of this replica. Oldest first.
    pub rollouts: Vec<SharedRollout>,
    /// The last 16 decisions, newest first.
    pub events: Vec<Event>,
}

/// A rollback of all groups that is in effect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FleetRollbackStatus {
    /// The state to which the groups were rolled back.
    pub to: Revision,
    /// The time of the command.
    pub since: SystemTime,
}

/// A rollout that groups [share](crate::Sharing). While it is in progress, the numbers include all replicas, and for
/// 15 s those that have stopped. After a failure, they only count the groups of this replica.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SharedRollout {
    /// Names the rollout in commands. It is not the id of a configuration.
    pub id: ConfigId,
    /// The start of the rollout.
    pub since: SystemTime,
    /// The number of the current step, from 1.
    pub step: usize,
    /// The number of steps, including the last one for all nodes.
    pub steps: usize,
    /// The number of affected groups. A group counts once for each replica that serves it.
    pub groups: usize,
    /// The first 20 of these groups on this replica.
    pub names: Vec<String>,
    /// The number of nodes in the affected groups.
    pub nodes: usize,
    /// The canaries that ACKed.
    pub acked: usize,
    /// The canaries that NACKed.
    pub nacked: usize,
    /// The canaries that have not answered.
    pub waiting: usize,
    /// The reason why the groups were rolled back; `None` while the rollout is in progress.
    pub failure: Option<String>,
    /// The end of the step's soak time on this replica. `None` until the canaries have ACKed, and while lost ones have no successor.
    pub soak_ends: Option<SystemTime>,
    /// A text for operators: the successors of lost canaries, or after a failure a correction in the groups that NACKed.
    pub waits_for: Option<String>,
}

/// The effects of a rollback of all groups on this replica.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FleetRollbackPreview {
    /// The groups whose nodes or canaries get another configuration, sorted by name.
    pub changed: Vec<GroupRollback>,
    /// The number of groups whose nodes have the right configuration. The rollback withholds later changes from them.
    pub unchanged: usize,
    /// The groups that cannot be rolled back, each with the reason. Their running nodes keep their configuration, and new nodes wait.
    pub unavailable: Vec<(String, String)>,
}

/// The effect of a rollback of all groups on one of them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupRollback {
    /// The name of the group.
    pub group: String,
    /// The configuration that the nodes have, or that of the canaries during a rollout.
    pub from: ConfigId,
    /// The configuration that all nodes get.
    pub to: ConfigId,
}

impl Fleet {
    pub(crate) fn status(&self) -> FleetStatus {
        let state = &self.view().state;
        let mut rollback = None;
        if let Some(order) = &state.rollback {
            rollback = Some(FleetRollbackStatus {
                to: order.revision(),
                since: order.since(),
            });
        }
        let mut rollouts = Vec::new();
        for cohort in &state.cohorts {
            if cohort.is_running() || cohort.has_failed() {
                rollouts.extend(self.rollout(cohort));
            }
        }
        FleetStatus {
            rollback,
            rollouts,
            events: state.events.iter().rev().map(StoredEvent::event).collect(),
        }
    }

    /// `None` if no known group waits for the cohort.
    pub(crate) fn rollout(&self, cohort: &Cohort) -> Option<SharedRollout> {
        let all = lock(&self.progress);
        let progress = all.get(&cohort.id)?;
        Some(SharedRollout {
            id: cohort.id,
            since: cohort.since,
            step: cohort.rollout.step + 1,
            steps: self.settings.steps(),
            groups: progress.groups,
            names: progress.names.clone(),
            nodes: progress.nodes,
            acked: progress.acked,
            nacked: progress.nacked.len(),
            waiting: progress.waiting,
            failure: cohort.failure().map(str::to_owned),
            soak_ends: progress.step_status.soak_ends,
            waits_for: cohort
                .waits_for()
                .or_else(|| progress.step_status.waits_for.clone()),
        })
    }
}
