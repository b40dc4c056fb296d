use std::sync::Arc;

use crate::internal::Origins;
use crate::well_known::{ENDPOINT, LOCALITY_ENDPOINT, RUNTIME, SECRET};
use crate::{Snapshot, TypeUrl};

/// The number of a publication. It increases by one with each publication of a group, even if an older snapshot is
/// published again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(u64);

impl Generation {
    /// The number.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The next number.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A published snapshot with its generation, and the generation in which each type last changed.
#[derive(Clone, Debug)]
pub struct Publication {
    snapshot: Snapshot,
    generation: Generation,
    /// The last change of each type that has or had entries. All others have been empty since `since`.
    types: Arc<[(TypeUrl, Generation)]>,
    since: Generation,
    /// The highest [urgency](Snapshot::urgency) of this and all earlier publications.
    urgency: u64,
    /// Whether only types that transitions never delay have changed since the last urgent publication.
    is_urgent: bool,
    pub(crate) origins: Origins,
}

impl Publication {
    /// Creates the first publication of a group.
    #[must_use]
    pub fn first(snapshot: Snapshot) -> Self {
        Self::after(None, Generation::default(), snapshot)
    }

    /// Creates the next publication.
    #[must_use]
    pub fn next(&self, snapshot: Snapshot) -> Self {
        Self::after(Some(self), self.generation, snapshot)
    }

    /// Creates the first publication after the data of a group was deleted at generation `last`. The generations
    /// continue.
    #[must_use]
    pub fn first_after(last: Generation, snapshot: Snapshot) -> Self {
        Self::after(None, last, snapshot)
    }

    /// Replaces the snapshot by one with the same content and other labels. This is not a new publication.
    #[doc(hidden)]
    #[must_use]
    pub fn relabelled(&self, snapshot: Snapshot) -> Self {
        debug_assert!(self.snapshot.same_content(&snapshot));
        self.variant(snapshot)
    }

    /// Returns the publication with another snapshot and the same generations. A view uses it if its node gets other
    /// resources than the rest of the group. Waits and the status of parts follow a variant, but no new publication.
    #[must_use]
    pub fn variant(&self, snapshot: Snapshot) -> Self {
        Self {
            urgency: self.urgency.max(snapshot.urgency()),
            is_urgent: self.is_urgent || snapshot.urgency() > self.urgency,
            snapshot,
            ..self.clone()
        }
    }

    fn after(previous: Option<&Self>, last: Generation, snapshot: Snapshot) -> Self {
        let generation = last.next();
        let changed_in = |url: &TypeUrl| {
            let old = previous.filter(|p| {
                let (old, new) = (p.snapshot.set(url), snapshot.set(url));
                matches!((old, new), (Some(old), Some(new)) if old.same_content(new))
            });
            old.map_or(generation, |p| p.type_generation(url))
        };
        let held_before = previous
            .into_iter()
            .flat_map(|p| p.types.iter().map(|(url, _)| url));
        let mut urls: Vec<_> = snapshot
            .sets()
            .map(|(url, _)| url)
            .chain(held_before)
            .collect();
        urls.sort_unstable();
        urls.dedup();
        let types = urls
            .into_iter()
            .map(|url| (url.clone(), changed_in(url)))
            .collect();
        let earlier = previous.map_or(0, |p| p.urgency);
        let is_still_urgent = previous.is_some_and(|p| {
            let is_never_delayed =
                |url| [ENDPOINT, LOCALITY_ENDPOINT, RUNTIME, SECRET].contains(url);
            p.is_urgent
                && snapshot.all_changed_sets(&p.snapshot, |url, old, new| {
                    is_never_delayed(url) || old.same_content(new)
                })
        });
        Self {
            urgency: earlier.max(snapshot.urgency()),
            is_urgent: is_still_urgent || snapshot.urgency() > earlier,
            snapshot,
            generation,
            types,
            since: previous.map_or(generation, |p| p.since),
            origins: Origins::default(),
        }
    }

    /// The snapshot.
    #[must_use]
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The generation.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// A number that rises with each [urgent](Snapshot::urgent) publication.
    #[doc(hidden)]
    #[must_use]
    pub fn urgency(&self) -> u64 {
        self.urgency
    }

    /// Whether the publication is urgent, or differs from an urgent one only in endpoints, secrets and runtime layers. It is
    /// then urgent for a client that reconnects.
    #[doc(hidden)]
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    /// Passes the urgency of `part` on to a publication that contains it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_urgency_of(mut self, part: &Self) -> Self {
        if part.urgency > self.urgency {
            (self.urgency, self.is_urgent) = (part.urgency, part.is_urgent);
        }
        self
    }

    /// The generation in which the content of a type last changed.
    #[must_use]
    pub fn type_generation(&self, type_url: &TypeUrl) -> Generation {
        let at = self.types.binary_search_by(|(url, _)| url.cmp(type_url));
        at.map_or(self.since, |at| self.types[at].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Resource;
    use crate::well_known::{CLUSTER, ENDPOINT, LISTENER};

    fn snapshot(cluster: &'static [u8], endpoint: &'static [u8]) -> Snapshot {
        let mut builder = Snapshot::builder();
        builder
            .insert(Resource::builder(CLUSTER, "a", cluster))
            .unwrap();
        builder
            .insert(Resource::builder(ENDPOINT, "a", endpoint))
            .unwrap();
        builder.build()
    }

    #[test]
    fn a_type_keeps_the_generation_of_its_last_change() {
        let first = Publication::first(snapshot(b"1", b"1"));
        let second = first.next(snapshot(b"1", b"2"));
        assert_eq!(second.generation().get(), 2);
        assert_eq!(second.type_generation(&CLUSTER).get(), 1);
        assert_eq!(second.type_generation(&ENDPOINT).get(), 2);
    }

    #[test]
    fn an_unused_type_has_the_generation_of_the_first_publication() {
        let cleared_at = Publication::first(snapshot(b"1", b"1")).generation();
        let publication = Publication::first_after(cleared_at, snapshot(b"1", b"1"));
        let next = publication.next(snapshot(b"2", b"1"));
        assert_eq!(next.type_generation(&LISTENER), publication.generation());
    }

    #[test]
    fn later_publications_remember_an_urgent_one_and_a_mark_acts_once() {
        let marked = snapshot(b"1", b"1").urgent();
        let urgent = Publication::first(Snapshot::empty()).next(marked.clone());
        let scaled = urgent.next(snapshot(b"1", b"2"));
        let changed = scaled.next(snapshot(b"2", b"2"));
        let rolled_back = changed.next(marked.clone());
        let all = [urgent, scaled, changed, rolled_back];
        assert!(all.iter().all(|of| of.urgency() == marked.urgency()));
        assert_eq!(all.map(|of| of.is_urgent()), [true, true, false, false]);
    }

    #[test]
    fn changed_labels_do_not_create_a_publication() {
        let first = Publication::first(snapshot(b"1", b"1"));
        let mut labelled = first.snapshot().edit();
        labelled.set_label(CLUSTER, "v7");
        let labelled = first.relabelled(labelled.build());
        assert_eq!(labelled.generation(), first.generation());
        assert_eq!(labelled.snapshot().version_info(&CLUSTER), "v7");
    }

    #[test]
    fn publishing_an_old_snapshot_again_increases_the_generation() {
        let old = snapshot(b"1", b"1");
        let first = Publication::first(old.clone());
        let third = first.next(snapshot(b"2", b"1")).next(old);
        assert_eq!(third.generation().get(), 3);
        assert_eq!(third.type_generation(&CLUSTER).get(), 3);
        assert_eq!(third.type_generation(&ENDPOINT).get(), 1);
    }
}
