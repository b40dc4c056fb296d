use proptest::prelude::ProptestConfig;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{RngAlgorithm, RngSeed, TestRunner};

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

/// The value of one seed. It depends neither on the variables of proptest nor on the seeds that ran before.
pub(crate) fn value<S: Strategy>(strategy: &S, seed: u32) -> S::Value {
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        rng_algorithm: RngAlgorithm::ChaCha,
        rng_seed: RngSeed::Fixed(seed.into()),
        ..ProptestConfig::default()
    });
    strategy.new_tree(&mut runner).expect("no filter").current()
}
