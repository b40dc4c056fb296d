//! How many cases the slow random tests and the stress tests run.
//!
//! A plain `cargo test` runs a share of the cases, so that it ends within minutes. The gate `test` sets `PORTOLAN_ALL_CASES`, and
//! runs all of them. If a test has fixed seeds, the share is the beginning of the full run.

/// A plain `cargo test` runs one in this many cases.
const SHARE: u32 = 8;

/// The number of cases to run, for a test that has `all` of them. It is at least 1, unless `all` is 0.
#[must_use]
pub fn count(all: u32) -> u32 {
    if is_full_run() {
        return all;
    }
    all.div_ceil(SHARE)
}

/// Whether all cases run. Only then can a test require that its cases have reached each rare situation.
#[must_use]
pub fn is_full_run() -> bool {
    std::env::var_os("PORTOLAN_ALL_CASES").is_some()
}
