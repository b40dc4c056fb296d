//! The groups that have streams or waits, each behind a lock.

use std::collections::BTreeSet;

use dashmap::DashMap;
use dashmap::mapref::one::{Ref, RefMut};
use portolan_core::GroupKey;

use super::group::Group;

pub(super) struct GroupMap<G>(DashMap<G, Group>);

impl<G: GroupKey> GroupMap<G> {
    pub(super) fn new() -> Self {
        Self(DashMap::new())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, name: &G) -> Option<Ref<'_, G, Group>> {
        self.0.get(name)
    }

    pub(super) fn get_or_insert(&self, name: &G) -> RefMut<'_, G, Group> {
        self.0.entry(name.clone()).or_default()
    }

    /// Visits the existing groups with these names, or all groups.
    pub(super) fn for_each_of(
        &self,
        names: Option<&BTreeSet<G>>,
        mut visit: impl FnMut(&G, &mut Group),
    ) {
        let Some(names) = names else {
            for mut entry in self.0.iter_mut() {
                let (name, group) = entry.pair_mut();
                visit(name, group);
            }
            return;
        };
        for name in names {
            if let Some(mut group) = self.0.get_mut(name) {
                visit(name, &mut group);
            }
        }
    }

    /// Changes the state of a group, deletes the group if it is empty, and notifies the waits that are complete. Returns the
    /// default if the group does not exist.
    pub(super) fn edit<T: Default>(&self, name: &G, edit: impl FnOnce(&mut Group) -> T) -> T {
        let Some(mut group) = self.0.get_mut(name) else {
            return T::default();
        };
        let result = edit(&mut group);
        let complete = group.take_complete();
        // `remove_if` takes the same lock. A stream can open in between, so it must check the group again.
        drop(group);
        drop(self.0.remove_if(name, |_, group| group.is_empty()));
        for pending in complete {
            pending.complete_group();
        }
        result
    }
}
