//! Connects the groups of a replica with the [fleet](crate::fleet). A pass reads the groups, proposes changes, and publishes a view.
//! Each group then derives its own decisions from this view, see `group/fleet/following.rs`.
//!
//! # Example
//!
//! A mesh has 60 groups with one node each, on two replicas. The first step selects three labelled nodes. A model changes a route
//! in all groups.
//!
//! 1. A pass (`passes`) finds configurations that are in no cohort. `intake` waits until no further ones arrive, and proposes `Join`.
//!    The first replica thus starts a cohort, and the second one adds its configurations to it.
//! 2. In each later pass, `cohorts` sorts the groups by their cohort. `running` adds the streams of these groups to one tally, and
//!    passes it to the same [`Judge`](crate::rollout::Judge) that a large group has for itself.
//! 3. The pass stores the report of this replica: two canaries NACK. The other replica reports the third NACK.
//! 4. The judge counts a quorum, and `running` proposes `Fail`. The next view has this verdict, and each group rolls itself back.
//! 5. `withheld` notes the changed route, so that a group that starts now does not get it either.
//! 6. A model corrects the groups of the canaries. Some seconds later, `passes` proposes `Retry`, and the other groups start again.

mod cohorts;
mod intake;
mod passes;
mod running;
mod visit;
mod withheld;

pub(crate) use self::intake::Joining;
pub(crate) use self::passes::Coordinator;
pub(crate) use self::visit::BATCH;
