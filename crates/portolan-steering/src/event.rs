use std::time::SystemTime;

use serde::{Deserialize, Serialize};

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

#[cfg(feature = "metrics")]
pub(crate) const DECISIONS: &str = "portolan_steering_decisions_total";

/// Counts a decision that this replica stored.
#[cfg(feature = "metrics")]
pub(crate) fn count(kind: EventKind) {
    if let Ok(serde_json::Value::String(kind)) = serde_json::to_value(kind) {
        metrics::counter!(DECISIONS, "kind" => kind).increment(1);
    }
}
