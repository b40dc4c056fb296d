//! Connects the state of a group with the cache, the stores, the clock and the health check.

mod passes;
mod saving;
mod state;
pub(crate) mod stores;
mod sync;

// The coordinator times its passes by these too, so a change affects shared rollouts as well as those of one group.
pub(crate) use self::passes::{IDLE_TICK, PAUSE, TICK};
pub(crate) use self::state::Driver;
