//! The order and the times of the changes, which the server and the clients both know.

use std::ops::Range;
use std::time::{Duration, SystemTime};

/// Change number *k* concerns the assignment at position *k* modulo their number, in a scattered order.
#[derive(Debug)]
pub(crate) struct Order {
    indexes: Vec<usize>,
    positions: Vec<usize>,
}

impl Order {
    pub(crate) fn new(resources: usize) -> Self {
        let mut indexes: Vec<_> = (0..resources).collect();
        indexes.sort_by_key(|index| (*index as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut positions = vec![0; resources];
        for (position, index) in indexes.iter().enumerate() {
            positions[*index] = position;
        }
        Self { indexes, positions }
    }

    pub(crate) fn len(&self) -> usize {
        self.indexes.len()
    }

    /// The assignment that a change concerns.
    pub(crate) fn index(&self, change: usize) -> usize {
        self.indexes[change % self.len()]
    }

    /// The revision of an assignment after this number of changes.
    pub(crate) fn revision(&self, index: usize, changes: usize) -> usize {
        changes
            .saturating_sub(self.positions[index])
            .div_ceil(self.len())
    }

    /// The change that made a revision after the first one.
    pub(crate) fn change(&self, index: usize, revision: usize) -> usize {
        (revision - 1) * self.len() + self.positions[index]
    }
}

/// Changes at a constant rate.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) changes: Range<usize>,
    /// Per second.
    pub(crate) rate: u32,
    pub(crate) start: SystemTime,
}

impl Step {
    /// Latency counts from this time, so a server that publishes late gains nothing.
    pub(crate) fn due(&self, change: usize) -> SystemTime {
        self.start + Duration::from_secs((change - self.changes.start) as u64) / self.rate
    }
}
