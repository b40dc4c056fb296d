use std::time::SystemTime;

use crate::configuration::ConfigId;

/// A reason why nodes do not get the newest model, or a warning about steering. See [`Steering::holds`](crate::Steering::holds).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hold {
    /// The name of the group. Empty for a damage or an error that concerns the whole store.
    pub group: String,
    /// The kind of the hold.
    pub cause: HoldCause,
    /// A description for operators. It can contain text from clients.
    pub reason: String,
    /// The start of the hold.
    pub since: SystemTime,
}

impl Hold {
    /// A hold that concerns no single group.
    pub(crate) fn of_replica(cause: HoldCause, (reason, since): (String, SystemTime)) -> Self {
        Self {
            group: String::new(),
            cause,
            reason,
            since,
        }
    }
}

/// A group with a hold, without the cost of its status.
#[derive(Debug)]
#[non_exhaustive]
pub struct HeldGroup {
    /// The name of the group.
    pub name: String,
    /// The configuration of its newest model.
    pub model: ConfigId,
    /// The causes of its holds.
    pub causes: Vec<HoldCause>,
    /// Whether it waits in a shared rollout, or is rolled back by the failure of one.
    pub is_shared: bool,
}

// The compiler checks none of these steps for a new cause:
// - Add it to `ALL`, or it has no metrics.
// - Map it in `DiagnosisKind::of_hold` of `portolan-admin`, or its kind is `Unknown`.
// - If it is a warning, map it to a kind for which `is_warning` holds, and add it to the causes that `Group::withheld` ignores.
// - Choose its position in this enum. `Group::holds` sorts by that position, and `Group::withheld` reports the last hold as the reason.
/// The kind of a [`Hold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum HoldCause {
    /// The disk or the decision store returns errors, lacks a configuration, or may have lost decisions.
    StoreFailed,
    /// A write to the disk takes long. Endpoints, secrets and runtime layers go ahead, and the configuration waits. Or a shared
    /// decision store answers slowly.
    StoreSlow,
    /// The check at the start set damaged parts of the file aside. This is a warning.
    StoreDamaged,
    /// The model is from the disk, because the model source has not provided one since the start.
    Restored,
    /// The group is rolled back.
    Rollback,
    /// This replica has another model than the one that the replicas have decided on, usually because its source lags. Its nodes
    /// get the same configuration as those of the other replicas.
    ReplicasDiffer,
    /// This replica lacks a secret of the configuration that the nodes get.
    MissingSecret,
    /// Only the canaries have the model. This is normal progress.
    Rollout,
    /// NACKing nodes get probes, to find the invalid resource. This is normal progress.
    Probing,
    /// A quorum of nodes NACKed a resource, and the group gets its last ACKed version.
    Quarantine,
    /// The group has too few nodes for the plan or the quorum. This is a warning.
    SmallGroup,
    /// Another group key has the same name, so the name of this group has a suffix. This is a warning.
    NameClash,
    /// The group is rolled back together with others, but this replica has no earlier configuration for it. Running nodes keep their
    /// configuration, and new nodes get none.
    NoEarlierConfig,
    /// Nodes have NACKed since they reconnected, so the quarantine has no ACKed version with which it could replace a resource.
    CannotSearch,
}

impl HoldCause {
    /// All causes, the most serious one first.
    pub const ALL: &[Self] = &[
        Self::StoreFailed,
        Self::StoreSlow,
        Self::StoreDamaged,
        Self::Restored,
        Self::NoEarlierConfig,
        Self::Rollback,
        Self::ReplicasDiffer,
        Self::MissingSecret,
        Self::Rollout,
        Self::Probing,
        Self::Quarantine,
        Self::CannotSearch,
        Self::SmallGroup,
        Self::NameClash,
    ];

    /// The name in JSON and in metrics, for example `store_failed`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::StoreFailed => "store_failed",
            Self::StoreSlow => "store_slow",
            Self::StoreDamaged => "store_damaged",
            Self::Restored => "restored",
            Self::Rollback => "rollback",
            Self::ReplicasDiffer => "replicas_differ",
            Self::MissingSecret => "missing_secret",
            Self::Rollout => "rollout",
            Self::Probing => "probing",
            Self::Quarantine => "quarantine",
            Self::SmallGroup => "small_group",
            Self::NameClash => "name_clash",
            Self::NoEarlierConfig => "no_earlier_config",
            Self::CannotSearch => "cannot_search",
        }
    }
}
