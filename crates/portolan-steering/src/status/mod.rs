//! The values that steering reports: the status of a group, its holds and its events. `group/reports/` computes them.

pub(crate) mod event;
pub(crate) mod hold;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;

use std::time::SystemTime;

use portolan_core::TypeUrl;

use crate::configuration::ConfigId;
use crate::decisions::Until;
use crate::status::event::Event;
use crate::status::hold::Hold;

/// The state of a node group, as this replica knows it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The name of the group.
    pub name: String,
    /// The configuration of the newest model.
    pub model: ConfigId,
    /// The configuration of all nodes except canaries. All its digits are 0 if this replica never had it.
    pub served: ConfigId,
    /// Whether the model is from the disk, because the model source has not provided one since the start.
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
    /// The reasons why nodes do not get the model, and warnings.
    pub holds: Vec<Hold>,
}

/// A rollback in effect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RollbackStatus {
    /// The end of the rollback.
    pub until: Until,
    /// The cause of the rollback.
    pub reason: String,
    /// The [shared rollout](crate::SharedRollout) whose failure caused the rollback.
    pub shared: Option<ConfigId>,
}

/// The effects of a rollback, see [`Steering::preview_rollback`](crate::Steering::preview_rollback). Each entry names a resource, for
/// example `Listener "ingress"`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RollbackPreview {
    /// The resources that the rollback adds or changes, compared with the model.
    pub restored: Vec<String>,
    /// The resources of the model that the rollback removes.
    pub removed: Vec<String>,
    /// The restored resources that contain a credential. It may have been revoked since.
    pub inline_credentials: Vec<String>,
    /// The types that have changed since that configuration and that the rollback leaves alone, sorted: endpoints, secrets, runtime
    /// layers, and types that are not [declared](crate::SteeringBuilder::with_configuration_type).
    pub left_alone: Vec<TypeUrl>,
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
    /// The configurations of overtaken rollouts, which some nodes keep until this rollout reaches them. Newest first.
    pub overtaken: Vec<ConfigId>,
    /// The [rollout](crate::SharedRollout) that the group shares. The numbers of canaries then include the other groups.
    pub shared: Option<ConfigId>,
    /// Whether the group waits to join a shared rollout. That takes up to 2 s if the store works and the group has a model.
    pub is_joining: bool,
    /// The end of the step's soak time on this replica. `None` until the canaries have ACKed, and while lost ones have no successor.
    pub soak_ends: Option<SystemTime>,
    /// A text for operators if the step has lost canaries, for example `successors of the lost canaries "a", "b"`.
    pub waits_for: Option<String>,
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
    /// Valid changes that are withheld too, because they decide about the same requests. At most 16.
    pub withheld_with: Vec<String>,
}

/// A configuration in the history of a group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PastConfig {
    /// The argument for [`Steering::rollback`](crate::Steering::rollback).
    pub id: ConfigId,
    /// When the model last changed to this configuration.
    pub since: SystemTime,
    /// The label of the first type that had one when the model changed to this configuration.
    pub label: Option<String>,
    /// Whether it was rolled back. Nodes do not get it again unless an operator decides so.
    pub is_denied: bool,
    /// The number of resources that a store left out because they contain secrets. This replica can only send them if another
    /// configuration has them in the same version.
    pub omitted: usize,
}
