//! Runs every example, and checks the examples in the README.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

mod guide;
mod lifecycle;
mod multi_tenant_gateway;
mod production;
mod programs;
mod readme;
mod settings;
mod verdict_api;
