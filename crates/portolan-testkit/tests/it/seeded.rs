use proptest::prelude::ProptestConfig;
use proptest::test_runner::RngSeed;

/// Runs `PROPTEST_CASES` cases, or a share of `cases` by default, with the seed in `PROPTEST_RNG_SEED`, or a fixed one by default.
pub(crate) fn config(cases: u32) -> ProptestConfig {
    let mut config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = portolan_cases::count(cases);
    }
    if std::env::var_os("PROPTEST_RNG_SEED").is_none() {
        config.rng_seed = RngSeed::Fixed(1);
    }
    config
}
