//! Finds a request that meets some clauses, and that no earlier route takes.
//!
//! The search starts without the earlier routes. If one of them takes the request that it found, the search adds this
//! route as an obstacle and starts again. So its cost depends on the few routes that overlap, and not on all routes.
//!
//! The path, each header, each parameter and each cookie count as independent. That adds requests which cannot exist,
//! so a proof that there is no request stays valid. A witness is evaluated before it is shown. The search for one tries
//! only ordinary requests, so its failure proves nothing.

mod examples;
mod values;

use std::collections::{BTreeMap, HashSet};

use self::values::is_path;
use crate::budget::Budget;
use crate::model::rule::{Clause, Fit, RouteRule, Subject};
use crate::model::table::RuleIndex;

/// Each obstacle has one bit in the `u128` masks of `avoid`, so a higher limit needs a wider type.
const MAX_OBSTACLES: usize = 128;
const MAX_COMBINATIONS: usize = 4_096;
/// The number of routes from which an index of their literals pays off.
const MIN_INDEXED: usize = 32;

/// The values of a header, or the one value of another part. Empty if the part is missing.
pub(crate) type Values = Vec<Vec<u8>>;

/// A request, as the values of the parts that routes test.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestSample(pub(crate) BTreeMap<Subject, Values>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To show that no request exists.
    Proof,
    /// To find a request that a person can send.
    Witness,
}

pub(crate) struct Solver<'a> {
    pub(crate) purpose: Purpose,
    /// The values of the parts that no clause decides.
    pub(crate) defaults: &'a RequestSample,
    /// Whether a route that may match is an obstacle too.
    pub(crate) avoids_doubt: bool,
    /// Whether [`Subject::Path`] holds the path with its query, for all clauses that read either. A witness needs that. A proof
    /// can use it unless the routes ignore `;` parameters.
    pub(crate) has_one_target: bool,
    /// Whether a header can have several values.
    pub(crate) repeats_headers: bool,
    pub(crate) budget: &'a Budget,
}

pub(crate) enum Solution {
    Found(RequestSample),
    /// With the positions of the routes that take the requests. For `Purpose::Proof`, callers report a shadowed route or drop a pair of
    /// routes without a gap, so in doubt return `Undecided`.
    Impossible(Vec<usize>),
    /// The search was not exhaustive, because of a limit or of a test that has no automaton.
    Undecided,
    OverLimit,
}

/// The routes of a virtual host before a position.
pub(crate) type Earlier<'a> = (&'a RuleIndex, usize);

impl RequestSample {
    pub(crate) fn new(authority: &str, scheme: &str) -> Self {
        let mut sample = Self::default();
        let headers = [
            (":method", "GET"),
            (":path", "/"),
            (":authority", authority),
            (":scheme", scheme),
            ("x-forwarded-proto", scheme),
        ];
        for (name, value) in headers {
            sample.set(Subject::Header(name.to_owned()), value);
        }
        sample.set(Subject::Path, "/");
        sample.set(Subject::PathWithParameters, "/");
        sample
    }

    pub(crate) fn set(&mut self, subject: Subject, value: &str) {
        self.0.insert(subject, vec![value.into()]);
    }

    pub(crate) fn values(&self, subject: &Subject) -> &[Vec<u8>] {
        self.0.get(subject).map_or(&[], Vec::as_slice)
    }
}

impl Solver<'_> {
    pub(crate) fn solve(&self, wanted: &[&Clause], earlier: &[Earlier<'_>]) -> Solution {
        let mut obstacles = Vec::new();
        let mut positions = Vec::new();
        while obstacles.len() < MAX_OBSTACLES && self.budget.spend(2_000) {
            let guessed = self.avoid(wanted, &obstacles, false).0;
            let (sample, is_complete) = match guessed {
                Some(sample) => (Some(sample), false),
                None => self.avoid(wanted, &obstacles, true),
            };
            let Some(sample) = sample else {
                return match (self.budget.is_spent(), is_complete) {
                    (true, _) => Solution::OverLimit,
                    (false, true) => Solution::Impossible(positions),
                    (false, false) => Solution::Undecided,
                };
            };
            let Some((at, rule)) = earlier
                .iter()
                .find_map(|earlier| self.taker(&sample, *earlier))
            else {
                return Solution::Found(sample);
            };
            obstacles.push(rule);
            positions.push(at);
        }
        Solution::OverLimit
    }

    /// Whether the examples of the wanted clauses form a request that no earlier route takes. That is true for most routes, and
    /// costs much less than a search with automata. False proves nothing.
    pub(crate) fn has_obvious_request(&self, wanted: &[&Clause], earlier: Earlier<'_>) -> bool {
        let mut sample = self.defaults.clone();
        for clause in wanted.iter().filter(|clause| !clause.is_inverted) {
            let subject = self.part(&clause.subject);
            let example = clause.test.example();
            let Some(example) = example.filter(|text| self.is_valid(subject, text, false)) else {
                return false;
            };
            sample.0.insert(subject.clone(), vec![example]);
        }
        let holds = |clause: &&Clause| {
            self.holds(clause, sample.values(self.part(&clause.subject))) == Some(true)
        };
        wanted.iter().all(holds) && self.taker(&sample, earlier).is_none()
    }

    fn taker<'r>(
        &self,
        sample: &RequestSample,
        (index, end): Earlier<'r>,
    ) -> Option<(usize, &'r RouteRule)> {
        // The literals leave out routes whose result is unknown, and know each part under its own subject.
        let can_use_literals = !self.avoids_doubt && !self.has_one_target;
        let candidates = if can_use_literals && index.rules.len() >= MIN_INDEXED {
            index.literals().candidates(&sample.0, end, self.budget)
        } else {
            let paths = [Subject::Path, Subject::PathWithParameters]
                .map(|subject| &sample.values(self.part(&subject))[0][..]);
            index.candidates(&paths)
        };
        self.budget.spend(candidates.len());
        let mut rules = candidates
            .into_iter()
            .take_while(|at| *at < end)
            .map(|at| (at, &index.rules[at]));
        rules.find(|(_, rule)| {
            match rule.fit(|clause| self.holds(clause, sample.values(self.part(&clause.subject)))) {
                Fit::Matches => true,
                Fit::Fails(_) | Fit::Never(_) => false,
                Fit::Undecided(_) | Fit::Depends(_) => self.avoids_doubt,
            }
        })
    }

    /// A sample that meets the wanted clauses, and for each obstacle fails one of its clauses. Without a sample, the flag
    /// shows whether the search was exhaustive.
    fn avoid(
        &self,
        wanted: &[&Clause],
        obstacles: &[&RouteRule],
        is_thorough: bool,
    ) -> (Option<RequestSample>, bool) {
        // For each part: the wanted clauses, which have no bit, and then those of the obstacles.
        let mut parts = BTreeMap::<&Subject, Vec<(u128, &Clause)>>::new();
        let of_obstacles = obstacles.iter().enumerate();
        let of_obstacles = of_obstacles
            .flat_map(|(at, rule)| rule.clauses.iter().map(move |clause| (1 << at, clause)));
        for (bit, clause) in wanted.iter().map(|clause| (0, *clause)).chain(of_obstacles) {
            parts
                .entry(self.part(&clause.subject))
                .or_default()
                .push((bit, clause));
        }
        // Each combination has the mask of the avoided obstacles, and its choice for each part so far.
        let mut combinations = vec![(0_u128, Vec::new())];
        let mut choices = Vec::new();
        let mut is_complete = true;
        for (subject, tagged) in &parts {
            let clauses: Vec<_> = tagged.iter().map(|(_, clause)| *clause).collect();
            let (all, is_all) = if is_thorough {
                self.all_values(
                    subject,
                    &clauses,
                    tagged.iter().filter(|clause| clause.0 == 0).count(),
                )
            } else {
                (self.guesses(subject, &clauses), false)
            };
            let mut seen = HashSet::new();
            let usable = all
                .into_iter()
                .filter_map(|values| Some((self.avoided(tagged, &values)?, values)));
            let usable: Vec<_> = usable.filter(|(mask, _)| seen.insert(*mask)).collect();
            if usable.is_empty() {
                return (None, is_all);
            }
            self.budget.spend(combinations.len() * usable.len() * 10);
            seen.clear();
            let pairs = combinations.iter().flat_map(|combination| {
                usable
                    .iter()
                    .enumerate()
                    .map(move |value| (combination, value))
            });
            let pairs = pairs.filter(|((mask, _), (_, (own, _)))| seen.insert(mask | own));
            let pairs = pairs.map(|((mask, chosen), (at, (own, _)))| {
                (mask | own, [&chosen[..], &[at]].concat())
            });
            combinations = pairs.take(MAX_COMBINATIONS).collect();
            is_complete &= is_all && combinations.len() < MAX_COMBINATIONS;
            choices.push(usable);
            if self.budget.is_spent() {
                return (None, false);
            }
        }
        let found = combinations
            .into_iter()
            .find(|(mask, _)| mask.count_ones() as usize == obstacles.len());
        let sample = found.map(|(_, chosen)| {
            let mut sample = self.defaults.clone();
            for ((subject, usable), at) in parts.keys().zip(&choices).zip(chosen) {
                sample.0.insert((*subject).clone(), usable[at].1.clone());
            }
            sample
        });
        (sample, is_complete)
    }

    /// The obstacles that these values avoid. `None` if they fail a wanted clause.
    fn avoided(&self, clauses: &[(u128, &Clause)], values: &Values) -> Option<u128> {
        let mut mask = 0;
        for (bit, clause) in clauses {
            match self.holds(clause, values) {
                Some(false) if *bit == 0 => return None,
                Some(false) => mask |= bit,
                None if !self.avoids_doubt => mask |= bit,
                _ => {}
            }
        }
        Some(mask)
    }

    fn holds(&self, clause: &Clause, values: &[Vec<u8>]) -> Option<bool> {
        match values {
            [target] if is_path(&clause.subject) => {
                clause.holds(&[without_query(target)], self.budget)
            }
            _ => clause.holds(values, self.budget),
        }
    }

    fn part<'s>(&self, subject: &'s Subject) -> &'s Subject {
        if self.has_one_target && (is_path(subject) || is_target(subject)) {
            &Subject::Path
        } else {
            subject
        }
    }
}

/// The header `:path` has the query too.
fn is_target(subject: &Subject) -> bool {
    matches!(subject, Subject::Header(name) if name == ":path")
}

fn without_query(target: &[u8]) -> &[u8] {
    target.split(|byte| *byte == b'?').next().unwrap_or(target)
}
