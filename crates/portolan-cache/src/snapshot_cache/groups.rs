use std::fmt;
use std::sync::{Arc, Mutex};

use dashmap::DashMap;
use portolan_core::internal::lock;
use portolan_core::{Generation, GroupKey};

use super::group::Group;
use super::publications::Stored;

/// The groups by key. Locks are held for one map operation.
pub(super) struct Groups<K> {
    groups: DashMap<K, Arc<Group<K>>>,
    /// The highest generation of all freed groups. New groups start after it, so that the generations of a key never
    /// decrease.
    floor: Mutex<Generation>,
    stored: Stored,
    name: fn(&K) -> String,
}

impl<K: GroupKey> Groups<K> {
    pub(super) fn new(stored: Stored, name: fn(&K) -> String) -> Self {
        Self {
            groups: DashMap::new(),
            floor: Mutex::default(),
            stored,
            name,
        }
    }

    pub(super) fn name(&self, key: &K) -> String {
        (self.name)(key)
    }

    pub(super) fn get(&self, key: &K) -> Option<Arc<Group<K>>> {
        Some(Arc::clone(&*self.groups.get(key)?))
    }

    pub(super) fn get_or_create(&self, key: &K) -> Arc<Group<K>> {
        if let Some(group) = self.get(key) {
            return group;
        }
        // The user's function runs without a lock.
        let name = self.name(key).into();
        let new = || {
            Arc::new(Group::new(
                key.clone(),
                name,
                *lock(&self.floor),
                self.stored,
            ))
        };
        Arc::clone(&*self.groups.entry(key.clone()).or_insert_with(new))
    }

    /// Removes a freed group, but not a new one with the same key. Can be called several times.
    pub(super) fn forget(&self, group: &Arc<Group<K>>) {
        let last = group.last();
        let removed = self.groups.remove_if(group.key(), |_, held| {
            let is_held = Arc::ptr_eq(held, group);
            if is_held {
                // Before the group is removed, because its successor reads it.
                let mut floor = lock(&self.floor);
                *floor = last.max(*floor);
            }
            is_held
        });
        drop(removed);
    }

    pub(super) fn all(&self) -> Vec<Arc<Group<K>>> {
        let groups = self.groups.iter();
        groups.map(|group| Arc::clone(group.value())).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }
}

impl<K> fmt::Debug for Groups<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Groups")
            .field("history", &self.stored)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use portolan_core::{Snapshot, ViewId};

    use super::*;

    #[test]
    fn a_freed_group_accepts_neither_streams_nor_data() {
        let groups = Groups::new(Stored::default(), ToString::to_string);
        let group = groups.get_or_create(&"a");
        let seen = group.head().unwrap();
        assert!(group.retire_if_vacant());
        let (next, _) = seen.enter(Snapshot::empty());
        assert!(group.head().is_none());
        assert!(group.replace(&seen, next.unwrap()).is_none());
        let waker = Arc::new(Waker::noop().clone());
        assert!(group.join(ViewId::new(1), &waker, None).is_none());
    }

    #[test]
    fn removing_a_freed_group_preserves_a_new_one_with_the_same_key() {
        let groups = Groups::new(Stored::default(), ToString::to_string);
        let freed = groups.get_or_create(&"a");
        groups.forget(&freed);
        let successor = groups.get_or_create(&"a");
        groups.forget(&freed);
        assert!(Arc::ptr_eq(&successor, &groups.get(&"a").unwrap()));
    }
}
