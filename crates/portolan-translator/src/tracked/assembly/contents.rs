//! The resources of all parts of a group, as one snapshot.
//!
//! Several parts can add a resource with one name. The snapshot has one of these copies, and the resource remains until the last part
//! removes it. Copies with different content are a *conflict*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_analysis::pieces::Piece;
use portolan_core::internal::Pool;
use portolan_core::{Lookup, Resource, Snapshot, SnapshotBuilder};

use crate::tracked::graph::run::is_same;
use crate::tracked::{Key, key_of};

pub(crate) struct Contents {
    snapshot: Snapshot,
    conflicts: BTreeSet<Key>,
    /// The copies that are not in the snapshot.
    further_copies: BTreeMap<Key, Vec<Resource>>,
    /// The snapshot with the changes since the last call of `finish`.
    draft: Option<SnapshotBuilder>,
    /// The resources whose further copies have changed since the last call of `finish`.
    touched_copies: BTreeSet<Key>,
    pool: Arc<Pool>,
}

impl Contents {
    pub(crate) fn new(pool: &Arc<Pool>) -> Self {
        Self {
            snapshot: Snapshot::empty(),
            conflicts: BTreeSet::new(),
            further_copies: BTreeMap::new(),
            draft: None,
            touched_copies: BTreeSet::new(),
            pool: Arc::clone(pool),
        }
    }

    /// The resources at the last call of [`finish`](Self::finish).
    pub(crate) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The names for which parts have different resources.
    pub(crate) fn conflicts(&self) -> &BTreeSet<Key> {
        &self.conflicts
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    pub(crate) fn add(&mut self, resource: &Resource) {
        let draft = self.draft();
        if let Lookup::Absent = draft.lookup(resource.type_url(), resource.name()) {
            draft.put_entry(resource.clone());
            return;
        }
        let copies = self.further_copies.entry(key_of(resource)).or_default();
        copies.push(resource.clone());
        self.touched_copies.insert(key_of(resource));
    }

    /// Removes a resource that was added before.
    pub(crate) fn remove(&mut self, resource: &Resource) {
        let key = key_of(resource);
        let copies = match self.further_copies.get_mut(&key) {
            Some(copies) if !copies.is_empty() => copies,
            _ => {
                self.draft().remove(resource.type_url(), resource.name());
                return;
            }
        };
        if let Some(at) = copies.iter().position(|copy| is_same(copy, resource)) {
            copies.swap_remove(at);
        } else {
            // The removed copy is the one in the snapshot, so the copy of another part replaces it.
            let successor = copies.swap_remove(0);
            self.draft().put_entry(successor);
        }
        self.touched_copies.insert(key);
    }

    pub(crate) fn set_settings(&mut self, settings: Option<&Snapshot>) {
        let defaults = Snapshot::empty();
        self.draft().copy_settings(settings.unwrap_or(&defaults));
    }

    /// Applies the changes to the snapshot. Returns whether a conflict began or ended.
    ///
    /// Conflicts are found only here, because two parts that change a shared resource in one edit do so one after the other.
    pub(crate) fn finish(&mut self) -> bool {
        if let Some(draft) = self.draft.take() {
            self.snapshot = draft.build();
        }
        let mut conflicts_changed = false;
        for key in std::mem::take(&mut self.touched_copies) {
            if self.further_copies.get(&key).is_some_and(Vec::is_empty) {
                self.further_copies.remove(&key);
            }
            if self.has_different_copies(&key) {
                conflicts_changed |= self.conflicts.insert(key);
            } else {
                conflicts_changed |= self.conflicts.remove(&key);
            }
        }
        conflicts_changed
    }

    fn has_different_copies(&self, key: &Key) -> bool {
        match (entry(&self.snapshot, key), self.further_copies.get(key)) {
            (Some(first), Some(copies)) => copies.iter().any(|copy| !is_same(copy, first)),
            _ => false,
        }
    }

    fn draft(&mut self) -> &mut SnapshotBuilder {
        self.draft
            .get_or_insert_with(|| self.snapshot.edit().with_pool(&self.pool))
    }
}

/// The resource, the error or the pending entry with this name.
pub(crate) fn entry<'a>(snapshot: &'a Snapshot, (url, name): &Key) -> Option<&'a Resource> {
    snapshot.set(url)?.held(name)
}

/// Whether the target of a reference exists. Resources of a type that another source serves are assumed to.
pub(crate) fn target_exists(snapshot: &Snapshot, target: &Piece) -> bool {
    match snapshot.set(&target.type_url) {
        Some(set) => set.identified_by(&target.name).next().is_some(),
        None => true,
    }
}
