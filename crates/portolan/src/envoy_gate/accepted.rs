//! Remembers the snapshots that Envoy has accepted.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use portolan_core::internal::lock;
use portolan_core::{Snapshot, TypeUrl, Version};

/// The number of accepted snapshots that a gate remembers. A forgotten one only costs another run of Envoy.
const MAX_ACCEPTED: usize = 64;

/// A verdict also depends on the machine, for example on certificate files, so it expires.
const MAX_AGE: Duration = Duration::from_mins(1);

pub(crate) type Content = Vec<(TypeUrl, Version)>;

pub(crate) fn content(snapshot: &Snapshot) -> Content {
    let sets = snapshot.sets();
    sets.map(|(url, set)| (url.clone(), set.version().clone()))
        .collect()
}

/// The snapshots that Envoy accepted last, newest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Accepted(Arc<Mutex<VecDeque<(Instant, Content)>>>);

impl Accepted {
    pub(crate) fn contains(&self, content: &Content) -> bool {
        let mut last = self.last();
        last.retain(|(at, _)| at.elapsed() < MAX_AGE);
        last.iter().any(|(_, known)| known == content)
    }

    pub(crate) fn add(&self, content: Content) {
        let mut last = self.last();
        last.truncate(MAX_ACCEPTED - 1);
        last.push_front((Instant::now(), content));
    }

    fn last(&self) -> MutexGuard<'_, VecDeque<(Instant, Content)>> {
        lock(&self.0)
    }
}
