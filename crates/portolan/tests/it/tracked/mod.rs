//! The tracked translator in a complete control plane.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

mod bed;
mod database;
mod failures;
mod random;
mod runs;
mod status;
mod together;
