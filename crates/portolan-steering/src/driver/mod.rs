//! Connects the state of a group with the cache, the stores, the clock and the health check.

mod state;
mod sync;

pub(crate) use self::state::{Driver, RETRY, Stores};
