//! Tests of the routes with clients in the same process.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod agreement;
mod bed;
mod blame;
mod certificates;
mod client_status;
mod commands;
mod compare;
mod extensions;
mod fleet;
mod groups;
mod history;
mod incidents;
mod missing_secrets;
mod notes;
mod on_call;
mod operators;
mod oversized;
mod page;
mod released;
mod replaced;
mod replicas;
mod secrets;
mod shared_history;
mod silence;
mod transitions;
mod unmatched_names;
