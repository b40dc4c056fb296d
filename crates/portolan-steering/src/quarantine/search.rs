use std::mem;

use super::part::Part;
use super::suspects::MAX_PER_NODE;

/// Finds the invalid parts among the changed ones, by halves.
///
/// Each probe consists of the parts that the client ACKed and some more. The client therefore never loses a change that it
/// ACKed. One invalid part among n costs about 2·log2(n) probes, or three if it is among the likely ones.
#[derive(Debug)]
pub(super) struct Search {
    /// The parts that the current probe adds. If there are none, the client must ACK it.
    trying: Vec<Part>,
    /// The last batch is the next one.
    untried: Vec<Vec<Part>>,
    /// With the errors of their NACKs.
    pub(super) invalid: Vec<(Part, String)>,
}

/// The state of a search, see [`Probe`](super::probe::Probe).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Continues,
    /// The client ACKed all parts except the invalid ones.
    Found,
    /// The client NACKs regardless of the changes, or it NACKs too many of them.
    Failed,
}

impl Search {
    pub(super) fn new(changed: Vec<Part>, is_likely: impl Fn(&Part) -> bool) -> Self {
        let (likely, others): (Vec<_>, Vec<_>) = changed.into_iter().partition(is_likely);
        // Envoy applies the valid clusters and listeners of a NACKed response. The first probe should not revert them.
        let (trying, untried) = if likely.is_empty() {
            (likely, others)
        } else {
            (others, likely)
        };
        Self {
            trying,
            untried: vec![untried],
            invalid: Vec::new(),
        }
    }

    /// The parts that the current probe does not contain.
    pub(super) fn withheld(&self) -> Vec<Part> {
        let invalid = self.invalid.iter().map(|(part, _)| part);
        invalid
            .chain(self.untried.iter().flatten())
            .cloned()
            .collect()
    }

    /// Adds parts that changed during the search to the current probe.
    pub(super) fn add(&mut self, changed: Vec<Part>) {
        self.trying.extend(changed);
        self.trying.sort();
        self.trying.dedup();
    }

    /// The client ACKed the current probe, or NACKed it with this error.
    pub(super) fn answered(&mut self, error: Option<&str>) -> Progress {
        let mut tried = mem::take(&mut self.trying);
        match (error, tried.len()) {
            (None, _) if self.untried.is_empty() => return Progress::Found,
            (None, _) => {}
            (Some(_), 0) => return Progress::Failed,
            (Some(_), _) if self.invalid.len() == MAX_PER_NODE => return Progress::Failed,
            (Some(error), 1) => self.invalid.push((tried.remove(0), error.to_owned())),
            (Some(_), len) => self.untried.extend([tried.split_off(len / 2), tried]),
        }
        self.trying = self.untried.pop().unwrap_or_default();
        Progress::Continues
    }
}
