//! Rollouts in steps. There is no leader: each replica reports its canaries to the store, and judges the sum of all reports.

mod judge;
mod state;

pub(crate) use self::judge::{Judge, Observed};
pub(crate) use self::state::{Rollout, RolloutChange};
