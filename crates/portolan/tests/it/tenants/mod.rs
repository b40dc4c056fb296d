//! A gateway on which one tenant's mistake stays with this tenant.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

mod collisions;
mod denials;
mod gateway;
mod last_good;
mod random;
mod restarts;
mod siblings;
mod status;
mod unrelated;
mod vhds;
