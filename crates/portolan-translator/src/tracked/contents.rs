//! The resources of all parts of a group, as one snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::{Lookup, Pool, Resource, Snapshot, SnapshotBuilder};

use super::run::is_same;
use super::{Key, key_of};

pub(super) struct Contents {
    pub(super) snapshot: Snapshot,
    /// The names for which parts have different resources.
    pub(super) conflicts: BTreeSet<Key>,
    /// The further copies of the resources that several parts add.
    copies: BTreeMap<Key, Vec<Resource>>,
    /// The changes since the last call of `finish`.
    draft: Option<SnapshotBuilder>,
    touched_copies: BTreeSet<Key>,
    pub(super) pool: Arc<Pool>,
}

impl Contents {
    pub(super) fn new(pool: &Arc<Pool>) -> Self {
        Self {
            snapshot: Snapshot::empty(),
            conflicts: BTreeSet::new(),
            copies: BTreeMap::new(),
            draft: None,
            touched_copies: BTreeSet::new(),
            pool: Arc::clone(pool),
        }
    }

    pub(super) fn add(&mut self, resource: &Resource) {
        let draft = self.draft();
        if let Lookup::Absent = draft.lookup(resource.type_url(), resource.name()) {
            return draft.put_entry(resource.clone());
        }
        let copies = self.copies.entry(key_of(resource)).or_default();
        copies.push(resource.clone());
        self.touched_copies.insert(key_of(resource));
    }

    /// Removes a resource that was added before.
    pub(super) fn remove(&mut self, resource: &Resource) {
        let key = key_of(resource);
        let copies = self.copies.get_mut(&key).filter(|all| !all.is_empty());
        let Some(copies) = copies else {
            self.draft().remove(&key.0, &key.1);
            return;
        };
        match copies.iter().position(|copy| is_same(copy, resource)) {
            Some(at) => drop(copies.swap_remove(at)),
            None => {
                let successor = copies.swap_remove(0);
                self.draft().put_entry(successor);
            }
        }
        self.touched_copies.insert(key);
    }

    pub(super) fn set_settings(&mut self, settings: Option<&Snapshot>) {
        let defaults = Snapshot::empty();
        self.draft().copy_settings(settings.unwrap_or(&defaults));
    }

    /// Applies the changes to the snapshot. Returns whether a conflict began or ended.
    pub(super) fn finish(&mut self) -> bool {
        if let Some(draft) = self.draft.take() {
            self.snapshot = draft.build();
        }
        let mut conflicts_changed = false;
        for key in std::mem::take(&mut self.touched_copies) {
            let copies = self.copies.get(&key).map_or(&[][..], Vec::as_slice);
            let differs = |first: &Resource| copies.iter().any(|copy| !is_same(copy, first));
            let is_conflict = entry(&self.snapshot, &key).is_some_and(differs);
            if copies.is_empty() {
                self.copies.remove(&key);
            }
            conflicts_changed |= match is_conflict {
                true => self.conflicts.insert(key),
                false => self.conflicts.remove(&key),
            };
        }
        conflicts_changed
    }

    fn draft(&mut self) -> &mut SnapshotBuilder {
        let start = || self.snapshot.edit().with_pool(&self.pool);
        self.draft.get_or_insert_with(start)
    }
}

/// The resource, the error or the pending entry with this name.
pub(super) fn entry<'a>(snapshot: &'a Snapshot, (url, name): &Key) -> Option<&'a Resource> {
    snapshot.set(url)?.held(name)
}
