//! Connects the state of a group with the cache, the stores, the clock and the health check.

mod passes;
mod saving;
mod state;
pub(crate) mod stores;
mod sync;

pub(crate) use self::passes::{IDLE_TICK, PAUSE, TICK};
pub(crate) use self::state::Driver;
