//! The decisions that concern many groups: shared rollouts, quorums across groups, and the rollback of all groups. Replicas share
//! them as they share the decisions of a group.

mod handle;
mod ids;
pub(crate) mod order;
mod reports;
mod resolver;
mod state;
mod status;
mod sync;
mod withheld;

pub(crate) use self::handle::{Fleet, View};
pub(crate) use self::reports::{CohortProgress, CohortReport, ReplicaReport, VoteSubject};
pub(crate) use self::resolver::{Past, Resolver};
pub(crate) use self::state::{Cohort, CohortVerdict, FleetChange, FleetState};
pub use self::status::{
    FleetRollbackPreview, FleetRollbackStatus, FleetStatus, GroupRollback, SharedRollout,
};
pub(crate) use self::sync::Unreadable;
pub(crate) use self::withheld::{Changed, Withheld};
