//! The tracked translator in a complete control plane.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

mod bed;
mod database;
mod failures;
mod includes;
mod named;
mod random;
mod runs;
mod status;
mod together;
