//! Connects the groups of a replica with the [fleet](crate::fleet). A pass reads the groups, proposes changes, and publishes a view.
//! Each group then derives its own decisions from this view, see `group/following.rs`.

mod cohorts;
mod intake;
mod member;
mod passes;
mod withheld;

pub(crate) use self::cohorts::Joining;
pub(crate) use self::member::BATCH;
pub(crate) use self::passes::Coordinator;
