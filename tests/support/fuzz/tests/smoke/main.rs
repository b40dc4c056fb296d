//! Runs each fuzz target over its seeds and damaged copies of them, the same in every run. This finds obvious faults,
//! and shows that the targets still work; a fuzzer finds more.

mod damage;

use std::sync::atomic::{AtomicUsize, Ordering};

use portolan_fuzz_targets::{TARGETS, Target};

use self::damage::Damage;

static PANICS: AtomicUsize = AtomicUsize::new(0);

/// The number of damaged copies per target: `FUZZ_SMOKE_RUNS`, or a default.
fn runs() -> usize {
    let runs = std::env::var("FUZZ_SMOKE_RUNS").ok();
    let default = portolan_cases::count(400) as usize;
    runs.and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// Runs a target. Panics that the code under test catches count too.
fn run(target: &Target, input: &[u8]) {
    (target.run)(input);
    let panics = PANICS.load(Ordering::Relaxed);
    assert_eq!(panics, 0, "{}: {:?}", target.name, input.escape_ascii());
}

#[test]
fn the_invariants_hold_for_seeds_and_damaged_seeds() {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        hook(panic);
    }));
    for target in &TARGETS {
        let seeds = (target.seeds)();
        assert!(!seeds.is_empty(), "{} has no seeds", target.name);
        seeds.iter().for_each(|seed| run(target, seed));
        let mut damage = Damage::new(1);
        for _ in 0..runs() {
            run(target, &damage.input(&seeds));
        }
    }
}
