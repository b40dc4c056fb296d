//! Rollouts in steps. There is no leader: each replica reports its canaries to the store, and judges the sum of all reports.

mod check;
mod judge;
pub(crate) mod plan;
mod state;
mod tally;
mod turnover;

pub(crate) use self::judge::{EXPIRY, Judge, Outlook};
pub(crate) use self::state::{Report, Rollout, RolloutChange};
pub(crate) use self::tally::{Common, Outcome, Subscriber, Tally};
pub(crate) use self::turnover::Presence;
