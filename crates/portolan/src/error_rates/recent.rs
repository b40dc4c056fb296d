//! The last load reports of this replica, from which it sums up its nodes for the checks of other replicas.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::Side;
use super::sample::Sample;

/// The samples and their clusters together. A large fleet therefore reports on a part of its nodes.
const MAX_ENTRIES: usize = 65_536;

#[derive(Debug, Default)]
pub(super) struct Recent {
    /// Oldest first.
    samples: VecDeque<Sample>,
    entries: usize,
}

impl Recent {
    pub(super) fn add(&mut self, sample: Sample) {
        self.entries += 1 + sample.clusters.len();
        self.samples.push_back(sample);
        while self.entries > MAX_ENTRIES {
            self.drop_oldest();
        }
    }

    pub(super) fn forget_older_than(&mut self, age: Duration) {
        while self
            .samples
            .front()
            .is_some_and(|oldest| oldest.received.elapsed() > age)
        {
            self.drop_oldest();
        }
    }

    /// The newest report of each of these sorted nodes, and older ones while they have fewer than `min_requests`.
    pub(super) fn of(&self, nodes: &[String], min_requests: u64) -> Side {
        let now = Instant::now();
        let mut side = Side::default();
        for sample in self.samples.iter().rev() {
            // A node whose next report is long overdue does not show the present.
            let is_current = now.saturating_duration_since(sample.received) / 2 <= sample.interval;
            let is_newest = is_current && !side.nodes.contains_key(&sample.node);
            if (is_newest || side.sums.total.count() < min_requests) && sample.is_of(nodes) {
                side.add(sample);
            }
        }
        side
    }

    fn drop_oldest(&mut self) {
        if let Some(oldest) = self.samples.pop_front() {
            self.entries -= 1 + oldest.clusters.len();
        }
    }
}
