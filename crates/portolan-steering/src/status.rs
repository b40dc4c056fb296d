use std::time::SystemTime;

use portolan_core::TypeUrl;
use serde::{Deserialize, Serialize};

use crate::{ConfigId, Until};

/// The state of a node group, as this replica knows it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The name of the group.
    pub name: String,
    /// The configuration of the newest model.
    pub model: ConfigId,
    /// The configuration of all nodes except canaries.
    pub served: ConfigId,
    /// Whether the model is from the disk, because the source has not provided one since the start.
    pub is_restored: bool,
    /// The rollback in effect.
    pub rollback: Option<RollbackStatus>,
    /// The rollout in progress.
    pub rollout: Option<RolloutStatus>,
    /// The resources that a quorum of nodes NACKed.
    pub quarantine: Vec<QuarantineStatus>,
    /// The configurations to which the group can be rolled back. The first one is the model, and older ones follow.
    pub history: Vec<PastConfig>,
    /// The last 16 decisions, newest first.
    pub events: Vec<Event>,
    /// The errors of the disk and of the decision store, until a retry succeeds.
    pub errors: Vec<String>,
}

/// A rollback in effect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RollbackStatus {
    /// The end of the rollback.
    pub until: Until,
    /// The cause of the rollback.
    pub reason: String,
}

/// A rollout in progress. The numbers of canaries include all replicas.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RolloutStatus {
    /// The configuration of the canaries.
    pub to: ConfigId,
    /// The number of the current step, from 1.
    pub step: usize,
    /// The number of steps, including the last one for all nodes.
    pub steps: usize,
    /// The canaries that ACKed.
    pub acked: usize,
    /// The canaries that NACKed.
    pub nacked: usize,
    /// The canaries that have not answered.
    pub waiting: usize,
}

/// A quarantined resource or virtual host.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QuarantineStatus {
    /// The type of the resource.
    pub type_url: TypeUrl,
    /// The name of the resource.
    pub name: String,
    /// The virtual host, if only this part of a route configuration is quarantined.
    pub virtual_host: Option<String>,
    /// Whether there is no earlier version to send instead.
    pub is_left_out: bool,
    /// The error of the first NACK.
    pub error: String,
    /// The nodes on which the invalid resource was identified.
    pub nacked_by: Vec<String>,
    /// The client versions to which the quarantine applies, if other nodes ACKed the resource. `None` for the whole group.
    pub clients: Option<Vec<String>>,
}

/// A configuration in the history of a group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PastConfig {
    /// The argument for [`Steering::rollback`](crate::Steering::rollback).
    pub id: ConfigId,
    /// When the model last changed to this configuration.
    pub since: SystemTime,
    /// The label of the first type that has one.
    pub label: Option<String>,
    /// Whether it was rolled back. Nodes do not get it again unless an operator decides so.
    pub is_denied: bool,
    /// The number of resources that a store left out because they contain secrets. Nodes get their versions from the model.
    pub omitted: usize,
}

/// A decision about a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The time on the replica that decided.
    pub at: SystemTime,
    /// The kind of the decision.
    pub kind: EventKind,
    /// A description with the reason.
    pub text: String,
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EventKind {
    /// An operator rolled the group back, or the model returned to a configuration that was rolled back.
    RolledBack,
    /// The model changed, or an operator released the rollback.
    RollbackEnded,
    /// The first step of a rollout started.
    RolloutStarted,
    /// A step passed, and the next one started.
    StepPassed,
    /// The last step passed, or an operator skipped the steps.
    RolloutCompleted,
    /// A rollout failed or was cancelled, and the group was rolled back.
    RolloutFailed,
    /// A newer configuration replaced a rollout.
    RolloutOvertaken,
    /// A quorum of nodes NACKed a resource.
    Quarantined,
    /// A quarantined resource changed, or an operator released it.
    QuarantineEnded,
}
