//! How many cases the slow tests run.
//!
//! | variable | fixed cases: long lists, and the record of behaviour | random cases, and the rounds of stress tests | set by |
//! |---|---|---|---|
//! | none | a share | a share | a plain `cargo test`, so that it ends within minutes |
//! | `PORTOLAN_FIXED_CASES` | all | a share | the gate `test`, for each change |
//! | `PORTOLAN_ALL_CASES` | all | all | the nightly gate `all-cases` |
//!
//! If a random test has fixed seeds, the share is the beginning of the full run.

/// A plain `cargo test` runs one in this many cases.
const SHARE: u32 = 8;

/// The number of random cases to run, for a test that has `all` of them. It is at least 1, unless `all` is 0.
#[must_use]
pub fn count(all: u32) -> u32 {
    if is_full_run() {
        return all;
    }
    all.div_ceil(SHARE)
}

/// Like [`count`], for the histories of a record. Each change must leave all of them equal.
#[must_use]
pub fn count_recorded(all: u32) -> u32 {
    if runs_all_fixed_cases() {
        return all;
    }
    count(all)
}

/// The cases to run, for a test that tries one rule on each element of a long list. The share is spread over the list, and includes
/// its first element.
pub fn share<T>(all: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    let step = if runs_all_fixed_cases() { 1 } else { SHARE };
    all.into_iter().step_by(step as usize)
}

/// Whether all random cases run. Only then can a test require that its cases have reached each rare situation.
#[must_use]
pub fn is_full_run() -> bool {
    std::env::var_os("PORTOLAN_ALL_CASES").is_some()
}

fn runs_all_fixed_cases() -> bool {
    is_full_run() || std::env::var_os("PORTOLAN_FIXED_CASES").is_some()
}
