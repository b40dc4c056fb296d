//! The record of the released behaviour: what the server sent in seeded histories, and for how long their requests failed.
//!
//! A judge knows the rules, so a rule and its judge can change together without a failing test. The record knows no rule, and fails
//! for each difference. Its files are in `tests/record`, and `CONTRIBUTING.md` says when a commit may rewrite them.
//!
//! | `PORTOLAN_RECORD` | the tests named `the_record_of_…` |
//! |---|---|
//! | not set | compare the histories with the record |
//! | a seed | print this history and its conversation |
//! | `write` | rewrite their files, unless a history is worse or has another input |

mod comparison;
mod gateways;

use std::fmt::Debug;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use portolan_core::internal::fnv32;
use proptest::strategy::Strategy;

use self::comparison::{Comparison, Entry};
use crate::seeded;

const HEAD: &str = "# seed, digests of the input and the conversation, milliseconds of failed and of outdated probes\n";

/// The result of one history.
pub(crate) struct Behaviour {
    /// All messages, with their virtual times.
    pub(crate) conversation: String,
    /// For how long probes failed, as a sum over all probes.
    pub(crate) failed: Duration,
    /// The same for probes that lacked the outcome of the newest publication, although that outcome works.
    pub(crate) outdated: Duration,
}

impl Behaviour {
    /// For a model without requests. Its histories can change, but are never better or worse.
    pub(crate) fn without_probes(conversation: String) -> Self {
        Self {
            conversation,
            failed: Duration::ZERO,
            outdated: Duration::ZERO,
        }
    }
}

/// Plays the input of each seed, and compares the results with the file of this name. The caller is the test
/// `the_record_of_NAME_is_unchanged`.
pub(crate) fn compare<S: Strategy>(
    name: &str,
    seeds: u32,
    inputs: &S,
    play: impl Fn(&S::Value) -> Behaviour,
) {
    let is_writing = match env::var("PORTOLAN_RECORD").ok().as_deref() {
        None => false,
        Some("write") => true,
        Some(seed) => {
            let seed = seed.parse().expect("PORTOLAN_RECORD is `write` or a seed");
            let input = seeded::value(inputs, seed);
            return print_history(&input, &play(&input));
        }
    };
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/record/{name}.txt"));
    let recorded = read(&path);
    assert!(
        recorded.len() <= seeds as usize,
        "the record `{name}` has {} histories, and none may leave it",
        recorded.len()
    );

    let count = if is_writing {
        seeds
    } else {
        portolan_cases::count_recorded(seeds)
    };
    let mut present = Vec::new();
    for seed in 0..count {
        let input = seeded::value(inputs, seed);
        present.push(Entry::new(seed, &format!("{input:?}"), &play(&input)));
    }
    let comparison = Comparison::new(&recorded, &present);
    let report = comparison.report(name);
    if is_writing {
        assert!(
            comparison.permits_rewrite(),
            "The record was not written.\n{report}"
        );
        let lines = String::from_iter(present.iter().map(Entry::line));
        fs::write(&path, format!("{HEAD}{lines}")).expect("a writable checkout");
    } else {
        assert!(comparison.is_equal(), "{report}");
    }
    println!("{report}");
}

fn print_history(input: &impl Debug, behaviour: &Behaviour) {
    let Behaviour {
        conversation,
        failed,
        outdated,
    } = behaviour;
    println!(
        "{input:?}\n{conversation}probes failed for {failed:?}, and were outdated for {outdated:?}"
    );
}

/// The entries in the order of their seeds. A new record has no file yet.
fn read(path: &Path) -> Vec<Entry> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
        Err(error) => panic!("{}: {error}", path.display()),
    };
    let mut entries = Vec::new();
    for (seed, line) in (0..).zip(text.lines().skip(1)) {
        let Some(entry) = Entry::parse(line).filter(|entry| entry.seed == seed) else {
            panic!(
                "{}:{}: expected the entry of seed {seed}, found {line:?}",
                path.display(),
                seed + 2
            );
        };
        entries.push(entry);
    }
    entries
}

fn digest(bytes: &[u8]) -> u32 {
    fnv32(bytes.iter().copied())
}
