//! The decisions that concern many groups: shared rollouts, quorums across groups, and the rollback of all groups. Replicas share
//! them as they share the decisions of a group.
//!
//! # Example
//!
//! An operator rolls all groups back to the label `v7`, on one of two replicas.
//!
//! 1. The command calls [`Fleet::decide`] with an order. The change waits in the ledger (`handle`).
//! 2. `sync` reads the stored [`FleetState`], applies the change by the rules in `state`, and writes the result by compare-and-swap.
//!    The other replica watches the store, and reads the new state.
//! 3. On each replica, the [coordinator](crate::coordinator) publishes a [`View`] with the order and a `resolver`.
//! 4. Each group passes its timeline to the resolver, gets the configuration that it had at `v7`, and rolls itself back.
//!
//! A shared rollout takes the same way, with changes that the coordinator proposes. Its judges also need the `reports` of the replicas.

mod cohort;
mod handle;
mod ids;
pub(crate) mod load;
pub(crate) mod order;
mod reports;
mod resolver;
mod state;
mod status;
mod sync;
mod withheld;

pub(crate) use self::cohort::{Cohort, CohortVerdict};
pub(crate) use self::handle::{FirstRead, Fleet, Outage, View};
pub(crate) use self::reports::{CohortProgress, CohortReport, ReplicaReport, VoteSubject};
pub(crate) use self::resolver::{Past, Resolver};
pub(crate) use self::state::{FleetChange, FleetState};
pub use self::status::{
    FleetRollbackPreview, FleetRollbackStatus, FleetStatus, GroupRollback, SharedRollout,
};
#[cfg(feature = "disk")]
pub(crate) use self::sync::STATE as STATE_KEY;
pub(crate) use self::sync::Unreadable;
pub(crate) use self::withheld::WithheldChanges;
