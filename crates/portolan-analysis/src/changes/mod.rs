//! Reads what the change of one resource means for requests, so that a transition can decide whether to wait.

pub(crate) mod health;
pub mod inputs;
pub(crate) mod moves;
pub(crate) mod subsets;
