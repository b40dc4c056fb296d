//! Groups that do not get the model: what an operator sees, what still reaches the group, and how the state ends.

#![cfg(all(
    feature = "admin",
    feature = "metrics",
    feature = "schema",
    feature = "store"
))]
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod bed;
mod checks;
mod confirm;
mod endpoints;
#[cfg(feature = "explain")]
mod expectations;
mod new_groups;
#[cfg(feature = "explain")]
mod restrictions;
mod visible;
