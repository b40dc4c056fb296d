//! Connects the state of a group with the cache, the stores, the clock and the health check.

mod passes;
mod saving;
mod state;
mod stores;
mod sync;

pub(crate) use self::state::{Driver, RETRY};
pub(crate) use self::stores::Stores;
