use std::time::Duration;

use crate::config::ConfigId;

/// The facts about the place of a group in the fleet that only this process knows.
#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The target of the rollout that this replica judges for the group alone. Nodes that leave do not change that.
    pub(super) own: Option<ConfigId>,
    /// The last configuration that was in a running or failed cohort, and this cohort.
    pub(super) joined: Option<(ConfigId, ConfigId)>,
    /// The model that waits for the answers of its own canaries although its cohort has failed, and since when.
    pub(super) deferred: Option<(ConfigId, Duration)>,
    /// The failed cohort in which canaries had the model, and this model.
    pub(super) tested: Option<(ConfigId, ConfigId)>,
    /// Whether the model was in the history when it arrived.
    pub(super) is_repeated: bool,
    /// The order and the model for which the group had no configuration.
    pub(super) unresolved: Option<(u64, ConfigId)>,
    /// Whether an operator's command has changed the decisions. Other replicas can only learn of it from a record.
    pub(super) is_commanded: bool,
    /// The time since when the publisher no longer serves the group. It only remains for its earlier configuration.
    pub(super) parked: Option<Duration>,
    /// Whether the group is parked because the model no longer has it.
    pub(super) has_ended: bool,
    /// The shares of the group in [`Fleet::sharing_groups`](crate::fleet::Fleet) and `sharing_nodes`.
    pub(super) counted: (usize, usize),
    /// The state that the last pass of the fleet was notified of.
    pub(super) announced: ([Option<ConfigId>; 3], u64, usize),
}
