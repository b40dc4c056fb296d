//! The values that are worth trying for one part of a request.

use std::collections::HashSet;
use std::sync::LazyLock;

use super::examples::{Acceptor, examples};
use super::{Purpose, Solver, Values, is_target, without_query};
use crate::model::intake::METHODS;
use crate::model::rule::{Clause, Subject};
use crate::model::text::{Anchor, TextTest, number};

/// The characters that make a witness readable, best first.
const PREFERRED: &[u8] = b"xyzabcdefghijklmnopqrstuvw1234567890/-XYZABCDEFGHIJKLMNOPQRSTUVW._";
/// Paths that no normalization changes.
const PLAIN_PATH: &str = "/|(?:/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)+/?";
const MAX_REPETITIONS: usize = 256;

/// A path, a plain path, and a value without spaces at its ends.
static HELPERS: LazyLock<[TextTest; 3]> =
    LazyLock::new(|| ["/.*", PLAIN_PATH, "|[^ ]|[^ ].*[^ ]"].map(TextTest::regex));

impl Solver<'_> {
    /// The default, a missing value, and the literals of the clauses. These mostly suffice, and need no automaton.
    pub(super) fn guesses(&self, subject: &Subject, clauses: &[&Clause]) -> Vec<Values> {
        let mut texts = Vec::new();
        if is_method(subject) {
            texts.extend(METHODS.iter().map(|method| (*method).to_owned()));
        }
        for clause in clauses.iter().filter(|_| !is_method(subject)) {
            match &clause.test {
                TextTest::Literal { text, .. } => texts.push(text.clone()),
                TextTest::Range(start, end) => {
                    let edges = [*start, end.saturating_sub(1), start.saturating_sub(1), *end];
                    texts.extend(edges.map(|edge| edge.to_string()));
                }
                _ => {}
            }
        }
        if !is_method(subject) {
            texts.push("x".to_owned());
        }
        let reads_query = reads_query(clauses);
        let texts = texts
            .into_iter()
            .filter(|text| self.is_valid(subject, text.as_bytes(), reads_query))
            .map(|text| vec![text.into_bytes()]);
        [self.defaults.values(subject).to_vec()]
            .into_iter()
            .chain(texts)
            .collect()
    }

    /// Values for each combination of results of the clauses, of which the first `wanted` must hold. The flag shows
    /// whether no combination is missing.
    pub(super) fn all_values(
        &self,
        subject: &Subject,
        clauses: &[&Clause],
        wanted: usize,
    ) -> (Vec<Values>, bool) {
        let mut all = self.guesses(subject, clauses);
        let is_witness = self.purpose == Purpose::Witness;
        if is_witness && is_method(subject) {
            return (all, true);
        }
        let repeats = self.repeats_headers
            && matches!(subject, Subject::Header(name) if !name.starts_with(':'));
        let acceptor = |test: &TextTest, stops_at_query: bool| {
            Some(Acceptor {
                automaton: test.automaton(self.budget)?,
                stops_at_query,
            })
        };
        let [rooted, plain, trimmed] = HELPERS
            .each_ref()
            .map(|test| acceptor(test, is_path(subject)));
        let mut required = Vec::from_iter(if is_path(subject) {
            rooted
        } else {
            trimmed.filter(|_| is_witness)
        });
        let mut others = Vec::new();
        let mut is_complete = ranges_are_covered(clauses, wanted);
        for (at, clause) in clauses.iter().enumerate() {
            match (
                &clause.test,
                acceptor(&clause.test, is_path(&clause.subject)),
            ) {
                (TextTest::Any | TextTest::Range(..), _) => {}
                (_, None) => is_complete = false,
                // Each value of a repeated header can meet another clause.
                (_, Some(automaton)) if at < wanted && !clause.is_inverted && !repeats => {
                    required.push(automaton)
                }
                (_, Some(automaton)) => others.push(automaton),
            }
        }
        others.extend(plain.filter(|_| is_witness && is_path(subject)));
        let bytes = PREFERRED
            .iter()
            .copied()
            .chain(b'!'..=u8::MAX)
            .chain(1..=b' ');
        let reads_query = reads_query(clauses);
        let alphabet: Vec<_> = bytes
            .filter(|byte| self.allows(subject, *byte, reads_query))
            .collect();
        let mut found = examples(
            &[&required[..], &others].concat(),
            required.len(),
            &alphabet,
            self.budget,
        );
        if is_witness && is_path(subject) {
            let is_odd =
                |text: &Vec<u8>| HELPERS[1].passes(without_query(text), self.budget) != Some(true);
            found.texts.sort_by_cached_key(is_odd);
        }
        all.extend(found.texts.into_iter().map(|text| vec![text]));
        if repeats {
            is_complete &= self.add_repetitions(&mut all, clauses);
        }
        (all, is_complete && found.is_complete)
    }

    /// Adds a list of values for each further combination of results. Returns whether all fit into the limit.
    fn add_repetitions(&self, all: &mut Vec<Values>, clauses: &[&Clause]) -> bool {
        let results = |values: &Values| {
            let results = clauses
                .iter()
                .map(|clause| clause.holds(values, self.budget));
            (values.is_empty(), results.collect::<Vec<_>>())
        };
        let mut seen = HashSet::new();
        all.retain(|values| seen.insert(results(values)));
        let singles = all.clone();
        let mut at = 0;
        while at < all.len() && all.len() <= MAX_REPETITIONS && !self.budget.is_spent() {
            let longer = singles.iter().map(|single| [&all[at][..], single].concat());
            let longer: Vec<_> = longer
                .filter(|values| seen.insert(results(values)))
                .collect();
            all.extend(longer);
            at += 1;
        }
        at == all.len()
    }

    pub(super) fn is_valid(&self, subject: &Subject, text: &[u8], reads_query: bool) -> bool {
        let is_allowed = |byte: &u8| self.allows(subject, *byte, reads_query);
        text.iter().all(is_allowed) && (!is_path(subject) || text.starts_with(b"/"))
    }

    /// A proof covers all that a client can send, and a witness has only printable characters.
    fn allows(&self, subject: &Subject, byte: u8, reads_query: bool) -> bool {
        let excluded: &[u8] = match (subject, self.purpose) {
            (Subject::Path, _) if reads_query => b"# ",
            (Subject::Path | Subject::PathWithParameters, _) => b"?# ",
            (_, Purpose::Proof) => b"",
            (Subject::Query(_), _) => b"&# ",
            (Subject::Cookie(_), _) => b"; \"",
            (Subject::Header(_), _) => b"",
        };
        let is_sendable = match self.purpose {
            Purpose::Proof => !b"\0\r\n".contains(&byte),
            Purpose::Witness => byte == b' ' || byte.is_ascii_graphic(),
        };
        is_sendable && !excluded.contains(&byte)
    }
}

/// The edges of the ranges stand for all numbers, unless another test also separates numbers.
fn ranges_are_covered(clauses: &[&Clause], wanted: usize) -> bool {
    let is_harmless = |clause: &&Clause| match &clause.test {
        TextTest::Any | TextTest::Range(..) => true,
        TextTest::Literal {
            text,
            at: Anchor::Whole,
            ..
        } => number(text.as_bytes()).is_none(),
        _ => false,
    };
    // A wanted exact text leaves only this text.
    let is_pinned = wanted > 0
        && matches!(
            clauses.first(),
            Some(Clause {
                test: TextTest::Literal {
                    at: Anchor::Whole,
                    ..
                },
                is_inverted: false,
                ..
            })
        )
        && clauses[1..].iter().all(is_harmless);
    is_pinned
        || clauses.iter().all(is_harmless)
        || !clauses
            .iter()
            .any(|clause| matches!(clause.test, TextTest::Range(..)))
}

fn reads_query(clauses: &[&Clause]) -> bool {
    clauses.iter().any(|clause| is_target(&clause.subject))
}

pub(super) fn is_path(subject: &Subject) -> bool {
    matches!(subject, Subject::Path | Subject::PathWithParameters)
}

fn is_method(subject: &Subject) -> bool {
    matches!(subject, Subject::Header(name) if name == ":method")
}
