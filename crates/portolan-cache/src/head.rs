use std::sync::Arc;

use portolan_core::{Generation, Publication, Published, Snapshot};

use crate::history::History;

/// The current publication of a group or a cache, and the last generation, which remains after the data was deleted.
///
/// This is an immutable value. A writer copies it, prepares the next one without a lock, and replaces the original if
/// it has not changed. Writers therefore do not wait for each other's preparations.
#[derive(Clone, Debug, Default)]
pub(crate) struct Head {
    publication: Option<Arc<Publication>>,
    last: Generation,
    history: History,
    /// Number of heads before this one. Each new head must raise it, or a writer with an outdated copy would undo the change.
    revision: u64,
}

impl Head {
    /// Creates an empty head whose next publication has the generation after `last`.
    pub(crate) fn starting_after(last: Generation) -> Self {
        Self {
            last,
            ..Self::default()
        }
    }

    /// Stores at most `sets` former sets of each type.
    pub(crate) fn with_history(mut self, sets: usize) -> Self {
        self.history = History::bounded(sets);
        self
    }

    /// Returns a head without data and history. Generations continue.
    pub(crate) fn cleared(&self) -> Self {
        Self {
            publication: None,
            last: self.last,
            history: self.history.cleared(),
            revision: self.revision + 1,
        }
    }

    /// Returns the next head, with the same data. Writers that copied this one then have to prepare theirs again.
    pub(crate) fn confirmed(&self) -> Self {
        Self {
            revision: self.revision + 1,
            ..self.clone()
        }
    }

    /// The former sets.
    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn publication(&self) -> Option<&Arc<Publication>> {
        self.publication.as_ref()
    }

    /// The generation of the last publication, even if its data was deleted.
    pub(crate) fn last(&self) -> Generation {
        self.last
    }

    /// Returns the head after publishing `snapshot`, or `None` if it is unchanged, and the result of the publication.
    ///
    /// Changed content, changed TTLs and a new mark of urgency result in a new publication.
    /// A changed label is stored without a new generation. Costs
    /// O(types), or O(resources) if equal content is a different value.
    pub(crate) fn enter(&self, snapshot: Snapshot) -> (Option<Self>, Published) {
        let (history, publication) = match self.publication() {
            Some(held)
                if snapshot.urgency() <= held.urgency()
                    && is_equal_for_clients(held.snapshot(), &snapshot) =>
            {
                let unchanged = Published::Unchanged(held.generation());
                let next = if !same_labels(held.snapshot(), &snapshot) {
                    Some(Self {
                        publication: Some(Arc::new(held.relabelled(snapshot))),
                        ..self.confirmed()
                    })
                } else {
                    None
                };
                return (next, unchanged);
            }
            Some(held) => (
                self.history.after(held.snapshot(), &snapshot),
                held.next(snapshot),
            ),
            None => (
                self.history.clone(),
                Publication::first_after(self.last, snapshot),
            ),
        };
        let next = Self {
            last: publication.generation(),
            publication: Some(Arc::new(publication)),
            history,
            revision: self.revision + 1,
        };
        let changed = Published::Changed(next.last);
        (Some(next), changed)
    }

    /// Whether two heads of one group are the same, with no write in between.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.revision == other.revision
    }
}

/// Whether clients that have `a` do not need `b`.
fn is_equal_for_clients(a: &Snapshot, b: &Snapshot) -> bool {
    let same_ttls = |url| match (a.set(url), b.set(url)) {
        // An edited set stores this difference, and the streams will need it as well.
        (Some(a), Some(b)) if a.is_timed() || b.is_timed() => b.diff_from(a).retimed().is_empty(),
        _ => true,
    };
    a.same_content(b) && a.sets().chain(b.sets()).all(|(url, _)| same_ttls(url))
}

/// Whether two snapshots with equal content also have the same labels.
fn same_labels(a: &Snapshot, b: &Snapshot) -> bool {
    a.id() == b.id()
        || a.sets()
            .chain(b.sets())
            .all(|(url, _)| a.version_info(url) == b.version_info(url))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn an_urgent_snapshot_with_equal_content_is_published_once() {
        let head = Head::default().enter(Snapshot::empty()).0.unwrap();
        let urgent = Snapshot::empty().urgent();
        let (next, published) = head.enter(urgent.clone());
        assert_matches!(published, Published::Changed(_));
        assert!(next.unwrap().enter(urgent).0.is_none());
    }

    #[test]
    fn a_publication_that_was_cleared_meanwhile_counts_as_a_change() {
        let seen = Head::default();
        let (given, _) = seen.enter(Snapshot::empty());
        let cleared = given.unwrap().cleared();
        assert!(cleared.publication().is_none());
        assert!(!cleared.is(&seen), "a generation would be used twice");
        assert!(cleared.is(&cleared.clone()));
    }
}
