//! Finds the few routes that can match a request, among many whose paths start alike.
//!
//! Most clauses need a text in their subject, such as the name of a tenant in a header or within a regular expression. The index lists
//! each route under its rarest text, and looks up the parts of a request's values. Texts are in lower case.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::rule::{RouteRule, Subject};
use crate::budget::Budget;

#[derive(Debug, Default)]
pub(crate) struct LiteralIndex(BTreeMap<Subject, Texts>);

#[derive(Debug, Default)]
struct Texts {
    /// The positions of the routes, in their order.
    routes: HashMap<Vec<u8>, Vec<usize>>,
    lengths: BTreeSet<usize>,
}

impl LiteralIndex {
    pub(super) fn new(rules: &[RouteRule]) -> Self {
        let keys: Vec<_> = rules.iter().map(keys_of).collect();
        let mut counts = HashMap::<_, usize>::new();
        for key in keys.iter().flatten() {
            *counts.entry(key).or_default() += 1;
        }
        let mut index = Self::default();
        for (at, keys) in keys.iter().enumerate() {
            let rarest = keys.iter().min_by_key(|key| counts[key]);
            let (subject, text) = rarest.expect("each route needs a path");
            let texts = index.0.entry((*subject).clone()).or_default();
            texts.lengths.insert(text.len());
            texts.routes.entry(text.clone()).or_default().push(at);
        }
        index
    }

    /// The routes before `end` that can match a request with these values, in their order.
    pub(crate) fn candidates(
        &self,
        request: &BTreeMap<Subject, Vec<Vec<u8>>>,
        end: usize,
        budget: &Budget,
    ) -> Vec<usize> {
        let mut found = Vec::new();
        for (subject, values) in request {
            let Some(texts) = self.0.get(subject) else {
                continue;
            };
            for value in values {
                for routes in texts.within(&value.to_ascii_lowercase(), budget) {
                    found.extend(routes.iter().take_while(|at| **at < end));
                }
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }
}

impl Texts {
    /// The routes of each text that the value contains.
    fn within(&self, value: &[u8], budget: &Budget) -> Vec<&[usize]> {
        let mut found = BTreeMap::new();
        for &len in self.lengths.range(..=value.len()) {
            let starts = 0..=value.len() - len;
            budget.spend((value.len() - len + 1) * len.div_ceil(8));
            let known =
                starts.filter_map(|start| self.routes.get_key_value(&value[start..start + len]));
            found.extend(known.map(|(text, routes)| (text, routes.as_slice())));
        }
        found.into_values().collect()
    }
}

/// The texts that each request of a route contains, each with its subject.
fn keys_of(rule: &RouteRule) -> Vec<(&Subject, Vec<u8>)> {
    let mut keys = Vec::new();
    for clause in &rule.clauses {
        for text in clause.required_texts() {
            keys.push((&clause.subject, text.to_ascii_lowercase()));
        }
    }
    keys
}
