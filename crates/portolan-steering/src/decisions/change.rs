use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::configuration::{ConfigId, Target};
use crate::fleet::order::Order;
use crate::quarantine::{Finding, QuarantineChange, Suspect};
use crate::rollout::RolloutChange;

/// A replica applies a change to the newest decisions in the store, which may differ from those that it has seen. The disk stores pending
/// changes as JSON, so names must stay. A new variant is dropped at a restart unless `GroupLedger::restarted` lists it, and
/// `GroupLedger::configs` must name the configurations that it needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum DecisionChange {
    /// The model of a replica changed.
    Model(Target),
    Rollback {
        from: ConfigId,
        to: ConfigId,
        until: Until,
        #[serde(default)]
        warning: Option<String>,
    },
    Release(Target),
    /// Has no effect unless this configuration is being rolled out.
    Rollout(ConfigId, RolloutChange),
    Quarantine(QuarantineChange),
    /// The model of a replica no longer has the invalid piece.
    Retire(Finding),
    /// The model of a replica still has the piece of a retired suspect.
    Restore(Box<Suspect>),
    /// The first model of the group is in a cohort, so the nodes may have a configuration that this replica never had.
    Enter(ConfigId),
    /// The model has arrived while the group had no nodes, and now needs its rollout.
    CatchUp {
        to: ConfigId,
        base: ConfigId,
    },
    /// A node has shown that the base of a catch-up has not completed its own rollout.
    Rebase {
        from: ConfigId,
        to: ConfigId,
    },
    /// This failed cohort was released.
    Retry(ConfigId, Target),
    /// Repeats the rollout that began at this time, because the cause of its NACKs is quarantined or in other groups.
    Repeat {
        began: Option<SystemTime>,
        replica: u64,
    },
    FleetRollback {
        order: Order,
        from: ConfigId,
        to: ConfigId,
    },
    /// The orders up to this id were released.
    FleetRelease(u64, Target),
    /// Takes the place of a command that was outdated before it could be stored, or of a record that was outdated when it was created.
    Dropped {
        text: String,
        /// Set if the command was a rollback of the fleet.
        order: Option<Order>,
    },
    /// A command with its author and reason.
    Requested(String, Box<Self>),
}

impl DecisionChange {
    /// The time at which an operator has asked for this change. `None` if it is no command. Only commands can become outdated, see
    /// `outdated.rs`.
    pub(crate) fn time_of_command(&self, proposed: SystemTime) -> Option<SystemTime> {
        match self {
            Self::FleetRollback { order, .. } => Some(order.since()),
            Self::Requested(..)
            | Self::Rollback { .. }
            | Self::Release(_)
            | Self::FleetRelease(..) => Some(proposed),
            _ => None,
        }
    }

    pub(crate) fn is_report(&self) -> bool {
        matches!(self, Self::Rollout(_, RolloutChange::Report(..)))
    }

    /// The change without its author.
    pub(crate) fn bare(&self) -> &Self {
        match self {
            Self::Requested(_, change) => change,
            _ => self,
        }
    }
}

/// The end of a rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Until {
    /// The rollback ends when the model has another [configuration](crate), or when it is released.
    ModelChanges,
    /// Only [`Steering::release`](crate::Steering::release) ends the rollback.
    Released,
}
