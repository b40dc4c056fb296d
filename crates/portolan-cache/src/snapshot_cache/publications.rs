use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::internal::CONFIGURATION;
use portolan_core::{Generation, Publication, Snapshot};

/// A publication of a group with its time, see [`SnapshotCacheWriter::publications`](super::SnapshotCacheWriter::publications).
#[derive(Clone, Debug)]
pub struct PastPublication {
    publication: Arc<Publication>,
    published: Option<SystemTime>,
}

impl PastPublication {
    /// The snapshot. You can publish it again.
    #[must_use]
    pub fn snapshot(&self) -> &Snapshot {
        self.publication.snapshot()
    }

    /// The number of the publication.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.publication.generation()
    }

    /// When it was published, if the cache [has a clock](super::SnapshotCache::with_publications).
    #[must_use]
    pub fn published(&self) -> Option<SystemTime> {
        self.published
    }
}

/// The last publications of a group, oldest first.
#[derive(Debug, Default)]
pub(super) struct Publications {
    last: VecDeque<PastPublication>,
    /// The publications that changed the configuration. Changes of endpoints push them out of `last`, but not out of this list.
    configurations: VecDeque<PastPublication>,
    kept: Kept,
}

/// The data of a group besides its current snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stored {
    /// Number of former sets of each type.
    pub(super) sets: usize,
    pub(super) publications: Kept,
}

/// How many publications a group stores, and the clock for their times.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Kept {
    /// Includes the current one, which is stored in any case.
    pub(super) max: usize,
    pub(super) clock: Option<fn() -> SystemTime>,
}

impl Publications {
    pub(super) fn bounded(kept: Kept) -> Self {
        Self {
            kept,
            ..Self::default()
        }
    }

    /// Adds a publication. Returns those that are no longer stored, so that the caller can drop them without a lock.
    pub(super) fn add(&mut self, publication: &Arc<Publication>) -> [Option<PastPublication>; 2] {
        let newest = self.last.back_mut();
        if let Some(newest) = newest.filter(|n| n.generation() == publication.generation()) {
            // Only its labels changed.
            newest.publication = Arc::clone(publication);
            return [None, None];
        }
        let next = PastPublication {
            publication: Arc::clone(publication),
            published: self.kept.clock.map(|now| now()),
        };
        let max = self.kept.max;
        let is_same = |last: &PastPublication| same_configuration(last.snapshot(), next.snapshot());
        // By default, a group must not keep any replaced resource.
        let is_new = max > 1 && !self.configurations.back().is_some_and(is_same);
        let configuration = is_new.then(|| push(&mut self.configurations, next.clone(), max));
        [push(&mut self.last, next, max), configuration.flatten()]
    }

    /// Removes all publications, and returns them so that the caller can drop them without a lock.
    pub(super) fn cleared(&mut self) -> [VecDeque<PastPublication>; 2] {
        [&mut self.last, &mut self.configurations].map(mem::take)
    }

    pub(super) fn to_vec(&self) -> Vec<PastPublication> {
        self.last.iter().cloned().collect()
    }

    /// Whether one of the [`configurations`](Self::configurations) has replaced another one after this time.
    pub(super) fn is_configured_since(&self, time: Option<SystemTime>) -> bool {
        let list = self.of_configurations();
        list.len() > 1 && list.back().is_some_and(|newest| newest.published > time)
    }

    pub(super) fn configurations(&self) -> Vec<PastPublication> {
        self.of_configurations().iter().cloned().collect()
    }

    fn of_configurations(&self) -> &VecDeque<PastPublication> {
        if self.configurations.is_empty() {
            &self.last
        } else {
            &self.configurations
        }
    }
}

/// Returns the oldest publication if the list was full.
fn push(
    list: &mut VecDeque<PastPublication>,
    next: PastPublication,
    max: usize,
) -> Option<PastPublication> {
    let oldest = if list.len() >= max {
        list.pop_front()
    } else {
        None
    };
    list.push_back(next);
    oldest
}

fn same_configuration(old: &Snapshot, new: &Snapshot) -> bool {
    CONFIGURATION
        .iter()
        .all(|url| match (old.set(url), new.set(url)) {
            (Some(old), Some(new)) => old.same_content(new),
            (old, new) => old.is_none() && new.is_none(),
        })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn only_the_last_publications_are_stored() {
        let first = Arc::new(Publication::first(Snapshot::empty()));
        let second = Arc::new(first.next(Snapshot::empty()));
        let third = Arc::new(second.next(Snapshot::empty()));
        let mut publications = Publications::bounded(Kept {
            max: 2,
            clock: None,
        });
        for publication in [&first, &second, &second] {
            assert_matches!(publications.add(publication), [None, None]);
        }
        let [dropped, _] = publications.add(&third);
        assert_eq!(dropped.unwrap().generation(), first.generation());
        let stored = publications.to_vec();
        let stored: Vec<_> = stored.iter().map(PastPublication::generation).collect();
        assert_eq!(stored, [second.generation(), third.generation()]);
    }
}
