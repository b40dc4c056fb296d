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

/// The cases to run, for a test that tries one rule on each element of a long list. The share is spread over the list, and includes
/// its first element.
pub fn share<T>(all: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    let step = if is_full_run() { 1 } else { SHARE as usize };
    all.into_iter().step_by(step)
}

/// Whether all cases run. Only then can a test require that its cases have reached each rare situation.
#[must_use]
pub fn is_full_run() -> bool {
    std::env::var_os("PORTOLAN_ALL_CASES").is_some()
}
