//! When a group is translated again although the model has not changed.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::time::Duration;

/// The documentation of `GateError::no_verdict` states both delays.
const FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(16);

/// The groups whose last job had no verdict of a gate.
#[derive(Debug)]
pub(super) struct Retries<G> {
    /// A group stays here during its retry, so that the next delay is longer.
    groups: HashMap<G, Retry>,
    pending: BTreeSet<(Duration, G)>,
}

#[derive(Clone, Copy, Debug)]
struct Retry {
    at: Duration,
    delay: Duration,
}

impl<G: Clone + Hash + Ord> Retries<G> {
    /// Plans the next attempt of a group, with twice the delay of its previous one.
    pub(super) fn plan(&mut self, group: &G, now: Duration) {
        let delay = match self.remove(group) {
            Some(previous) => MAX_DELAY.min(previous.delay * 2),
            None => FIRST_DELAY,
        };
        let at = now.saturating_add(delay);
        self.groups.insert(group.clone(), Retry { at, delay });
        self.pending.insert((at, group.clone()));
    }

    /// Cancels the attempt of a group, and resets its delay.
    pub(super) fn cancel(&mut self, group: &G) {
        self.remove(group);
    }

    pub(super) fn next_at(&self) -> Option<Duration> {
        self.pending.first().map(|(at, _)| *at)
    }

    pub(super) fn pop_due(&mut self, now: Duration) -> Option<G> {
        if self.next_at()? > now {
            return None;
        }
        self.pending.pop_first().map(|(_, group)| group)
    }

    fn remove(&mut self, group: &G) -> Option<Retry> {
        let retry = self.groups.remove(group)?;
        self.pending.remove(&(retry.at, group.clone()));
        Some(retry)
    }
}

impl<G> Default for Retries<G> {
    fn default() -> Self {
        Self {
            groups: HashMap::new(),
            pending: BTreeSet::new(),
        }
    }
}
