//! Rollouts in steps. There is no leader: each replica reports its canaries to the store, and judges the sum of all reports.
//!
//! # Example
//!
//! The first step of the `plan` selects three labelled nodes, and soaks for 30 s. Replica A has two of them, and replica B the third.
//!
//! 1. In each pass, a replica adds its streams to a `tally`. That of A has two canaries that have ACKed.
//! 2. The `judge` of A returns a report, which becomes part of the stored `state`. The judge of B does the same.
//! 3. Both judges now count three ACKs (`step`). Each one starts its own soak time, and calls the health `check` for its own canaries.
//! 4. A canary crashes after 10 s. The `turnover` shows its empty slot, and the soak time does not end until a successor has soaked.
//! 5. When no report is soaking any longer, the first judge to see that returns `Pass`.
//!

mod check;
mod judge;
pub(crate) mod plan;
mod starting;
mod state;
mod step;
mod tally;
mod turnover;

pub(crate) use self::judge::{EXPIRY, Judge, StepStatus};
pub(crate) use self::state::{RankedNode, Report, Rollout, RolloutChange};
pub(crate) use self::tally::{Common, Outcome, Subscriber, Tally};
pub(crate) use self::turnover::Presence;
