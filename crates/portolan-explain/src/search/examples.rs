//! Walks several automata at once, and finds the shortest text for each combination of their results.

use std::collections::{BTreeSet, HashSet, VecDeque};

use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::look::Look;
use regex_automata::util::primitives::StateID;

use crate::budget::Budget;

/// The limit for the states in all visited sets, and the bytes of their texts. This bounds the memory to about 30 MiB.
const MAX_STORED: usize = 1_000_000;
const MAX_EXAMPLES: usize = 256;

/// The states of all automata after a text, sorted. Each has the position of its automaton.
type StateSet = Vec<(u32, StateID)>;

pub(super) struct Examples {
    pub(super) texts: Vec<Vec<u8>>,
    /// Whether each text of the alphabet has the results of one of these.
    pub(super) is_complete: bool,
}

#[derive(Clone)]
pub(super) struct Acceptor {
    pub(super) automaton: NFA,
    /// Whether it reads a text only up to the first `?`, as a matcher of the path does.
    pub(super) stops_at_query: bool,
}

struct Product<'a> {
    automata: &'a [Acceptor],
    budget: &'a Budget,
    is_exact: bool,
}

/// Only looks at texts that the first `required` automata accept. Earlier bytes of the alphabet are preferred.
pub(super) fn examples(
    automata: &[Acceptor],
    required: usize,
    alphabet: &[u8],
    budget: &Budget,
) -> Examples {
    let mut classes = HashSet::new();
    let class = |byte: u8| {
        let classes: Vec<_> = automata
            .iter()
            .map(|own| own.automaton.byte_classes().get(byte))
            .collect();
        (classes, byte == b'?')
    };
    let alphabet: Vec<_> = alphabet
        .iter()
        .copied()
        .filter(|byte| classes.insert(class(*byte)))
        .collect();
    let mut product = Product {
        automata,
        budget,
        is_exact: true,
    };
    let starts = (0..)
        .zip(automata)
        .map(|(at, own)| (at, own.automaton.start_anchored()));
    let start = product.close(starts.collect(), true, false);
    let mut seen = HashSet::new();
    let mut queue = VecDeque::from([(start, Vec::new())]);
    let mut results = HashSet::new();
    let mut texts = Vec::new();
    let mut stored = 0;
    let has_stops = alphabet.contains(&b'?') && automata.iter().any(|own| own.stops_at_query);
    let has_required =
        |present: &BTreeSet<u32>| (0..).take(required).all(|at| present.contains(&at));
    while let Some((set, text)) = queue.pop_front() {
        if stored > MAX_STORED || texts.len() >= MAX_EXAMPLES || budget.is_spent() {
            return Examples {
                texts,
                is_complete: false,
            };
        }
        let at_end = product
            .close(set.clone(), text.is_empty(), true)
            .into_iter();
        let accepting = at_end.filter(|state| matches!(product.state(*state), State::Match { .. }));
        let accepting: BTreeSet<_> = accepting.map(|(at, _)| at).collect();
        if has_required(&accepting) && results.insert(accepting) {
            texts.push(text.clone());
        }
        for &byte in &alphabet {
            let is_in_query = has_stops && (byte == b'?' || text.contains(&b'?'));
            let next = if is_in_query {
                product.advance_in_query(&set, byte)
            } else {
                product.advance(&set, byte)
            };
            // Closing is the expensive part, so hopeless sets leave before it.
            if !has_required(&next.iter().map(|(at, _)| *at).collect()) {
                continue;
            }
            let next = product.close(next, false, false);
            if seen.insert((next.clone(), is_in_query)) {
                stored += next.len() + text.len() / 8 + 8;
                queue.push_back((next, [&text[..], &[byte]].concat()));
            }
        }
    }
    Examples {
        texts,
        is_complete: product.is_exact,
    }
}

impl Product<'_> {
    fn state(&self, (at, id): (u32, StateID)) -> &State {
        self.automata[at as usize].automaton.state(id)
    }

    /// An automaton that stops at the query keeps the result that it has for the path.
    fn advance_in_query(&mut self, set: &StateSet, byte: u8) -> StateSet {
        let (stopped, reading): (StateSet, StateSet) = set
            .iter()
            .partition(|(at, _)| self.automata[*at as usize].stops_at_query);
        let mut next = self.close(stopped, false, true);
        next.retain(|state| matches!(self.state(*state), State::Match { .. }));
        next.extend(self.advance(&reading, byte));
        next
    }

    fn advance(&self, set: &StateSet, byte: u8) -> StateSet {
        self.budget.spend(20 + set.len());
        let next = |&(at, id): &(u32, StateID)| {
            let next = match self.state((at, id)) {
                State::ByteRange { trans } => trans.matches_byte(byte).then_some(trans.next),
                State::Sparse(transitions) => transitions.matches_byte(byte),
                State::Dense(transitions) => transitions.matches_byte(byte),
                _ => None,
            };
            Some((at, next?))
        };
        set.iter().filter_map(next).collect()
    }

    /// Follows the transitions that read nothing. A test for the end stays in the set, because the text can go on.
    fn close(&mut self, mut stack: StateSet, is_start: bool, is_end: bool) -> StateSet {
        let mut visited = BTreeSet::new();
        let mut closed = Vec::new();
        while let Some((at, id)) = stack.pop() {
            if !visited.insert((at, id)) {
                continue;
            }
            match self.automata[at as usize].automaton.state(id) {
                State::Look {
                    look: Look::Start, ..
                } if !is_start => {}
                State::Look {
                    look: Look::End, ..
                } if !is_end => closed.push((at, id)),
                State::Look { look, next } => {
                    // A word boundary counts as met, so the examples can miss a combination.
                    self.is_exact &= matches!(look, Look::Start | Look::End);
                    stack.push((at, *next));
                }
                State::Capture { next, .. } => stack.push((at, *next)),
                State::Union { alternates } => {
                    stack.extend(alternates.iter().map(|next| (at, *next)))
                }
                State::BinaryUnion { alt1, alt2 } => stack.extend([(at, *alt1), (at, *alt2)]),
                State::Fail => {}
                _ => closed.push((at, id)),
            }
        }
        self.budget.spend(visited.len() * 10);
        closed.sort_unstable();
        closed
    }
}
