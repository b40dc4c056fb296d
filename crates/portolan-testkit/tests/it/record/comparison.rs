//! Compares the present result of each history with the recorded one.

use std::collections::BTreeMap;

use super::{Behaviour, digest};

/// How many histories of each verdict a report lists.
const EXAMPLES: usize = 10;

/// One line of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) seed: u32,
    input: u32,
    conversation: u32,
    failed_millis: u128,
    outdated_millis: u128,
}

impl Entry {
    pub(super) fn new(seed: u32, input: &str, behaviour: &Behaviour) -> Self {
        Self {
            seed,
            input: digest(input.as_bytes()),
            conversation: digest(behaviour.conversation.as_bytes()),
            failed_millis: behaviour.failed.as_millis(),
            outdated_millis: behaviour.outdated.as_millis(),
        }
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        let [seed, input, conversation, failed, outdated] = Vec::from_iter(line.split(' '))[..]
        else {
            return None;
        };
        Some(Self {
            seed: seed.parse().ok()?,
            input: u32::from_str_radix(input, 16).ok()?,
            conversation: u32::from_str_radix(conversation, 16).ok()?,
            failed_millis: failed.parse().ok()?,
            outdated_millis: outdated.parse().ok()?,
        })
    }

    pub(super) fn line(&self) -> String {
        format!(
            "{} {:08x} {:08x} {} {}\n",
            self.seed, self.input, self.conversation, self.failed_millis, self.outdated_millis
        )
    }
}

/// The most serious verdict is the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    /// The generator has changed, so the two results say nothing about the server.
    OtherInput,
    /// Probes fail for longer.
    Worse,
    /// Probes fail for the same time, and the messages differ.
    Changed,
    Better,
    Unrecorded,
    Equal,
}

impl Verdict {
    fn of(recorded: Option<&Entry>, present: &Entry) -> Self {
        let Some(recorded) = recorded else {
            return Self::Unrecorded;
        };
        if present.input != recorded.input {
            Self::OtherInput
        } else if present.failed_millis > recorded.failed_millis {
            Self::Worse
        } else if present.failed_millis < recorded.failed_millis {
            Self::Better
        } else if present != recorded {
            Self::Changed
        } else {
            Self::Equal
        }
    }
}

pub(super) struct Comparison<'a> {
    /// The position of an entry is its seed.
    recorded: &'a [Entry],
    /// The present entries. No list is empty.
    by_verdict: BTreeMap<Verdict, Vec<&'a Entry>>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(recorded: &'a [Entry], present: &'a [Entry]) -> Self {
        let mut by_verdict = BTreeMap::<_, Vec<_>>::new();
        for entry in present {
            let verdict = Verdict::of(recorded.get(entry.seed as usize), entry);
            by_verdict.entry(verdict).or_default().push(entry);
        }
        Self {
            recorded,
            by_verdict,
        }
    }

    pub(super) fn is_equal(&self) -> bool {
        self.by_verdict.keys().eq([&Verdict::Equal])
    }

    /// Better histories do not make up for a worse one.
    pub(super) fn permits_rewrite(&self) -> bool {
        self.count(Verdict::Worse) == 0 && self.count(Verdict::OtherInput) == 0
    }

    pub(super) fn report(&self, name: &str) -> String {
        let mut lines = vec![format!(
            "record `{name}`: {} equal, {} changed, {} better, {} worse",
            self.count(Verdict::Equal),
            self.count(Verdict::Changed),
            self.count(Verdict::Better),
            self.count(Verdict::Worse)
        )];
        for (verdict, entries) in &self.by_verdict {
            let count = entries.len();
            match verdict {
                Verdict::Equal => {}
                Verdict::Unrecorded => lines.push(format!("{count} histories are new to the record")),
                Verdict::OtherInput => lines.push(format!(
                    "{count} histories have another input, because their generator or proptest has changed"
                )),
                Verdict::Worse | Verdict::Changed | Verdict::Better => {
                    for entry in entries.iter().take(EXAMPLES) {
                        lines.push(format!("{verdict:?}: {}", self.difference(entry)));
                    }
                }
            }
        }
        if !self.is_equal()
            && let Some(most_serious) = self.by_verdict.values().next()
        {
            let seed = most_serious[0].seed;
            lines.push(
                "See CONTRIBUTING.md. This prints a history; run it with and without your change:"
                    .to_owned(),
            );
            lines.push(format!(
                "PORTOLAN_RECORD={seed} cargo test -p portolan-testkit --test it the_record_of_{name}_is -- --nocapture"
            ));
        }
        lines.join("\n")
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.by_verdict.get(&verdict).map_or(0, Vec::len)
    }

    fn difference(&self, present: &Entry) -> String {
        let recorded = &self.recorded[present.seed as usize];
        format!(
            "seed {}, failed {} → {} ms, outdated {} → {} ms",
            present.seed,
            recorded.failed_millis,
            present.failed_millis,
            recorded.outdated_millis,
            present.outdated_millis
        )
    }
}

fn entries<const N: usize>(lines: [&str; N]) -> [Entry; N] {
    lines.map(|line| Entry::parse(line).expect("an entry"))
}

#[test]
fn one_worse_history_forbids_a_rewrite_of_the_record() {
    let recorded = entries(["0 a b 5 5", "1 a b 5 5", "2 a b 900 5", "3 a b 5 900"]);
    let present = entries(["0 a b 5 5", "1 a c 5 5", "2 a c 0 9", "3 a c 6 0"]);
    let all = Comparison::new(&recorded, &present);
    assert!(!all.permits_rewrite());
    let report = all.report("moves");
    assert!(
        report.contains("1 equal, 1 changed, 1 better, 1 worse"),
        "{report}"
    );
    assert!(report.contains("PORTOLAN_RECORD=3 "), "{report}");

    let mend = Comparison::new(&recorded, &present[..3]);
    assert!(mend.permits_rewrite() && !mend.is_equal());
    assert!(Comparison::new(&recorded, &present[..1]).is_equal());
}

#[test]
fn a_record_takes_further_histories_but_no_other_inputs() {
    let recorded = entries(["0 a b 5 5"]);
    let further = entries(["0 a b 5 5", "1 c d 5 5"]);
    let further = Comparison::new(&recorded, &further);
    assert!(further.permits_rewrite() && !further.is_equal());
    let other = entries(["0 c b 0 0"]);
    assert!(!Comparison::new(&recorded, &other).permits_rewrite());
}
