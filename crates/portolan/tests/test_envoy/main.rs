//! Tests of `TestEnvoy`. `cargo xtask test-envoy` also runs those that need an Envoy.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

mod changes;
mod cleanup;
mod errors;
mod fixture;
mod gate;
mod planes;
