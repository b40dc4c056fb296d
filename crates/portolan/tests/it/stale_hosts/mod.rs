//! A tenant's host that keeps an old version holds no shared change, and is closed when the access rules in front of it change.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

mod gateway;
mod own_chains;
mod random;
mod shared_chains;
