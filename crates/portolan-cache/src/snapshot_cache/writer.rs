use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::{
    Generation, GroupKey, Published, ResourceSet, Snapshot, SnapshotBuilder, SnapshotWriter,
    TypeUrl,
};

use super::PastPublication;
use super::store::SnapshotStore;

/// The writer of a [`SnapshotCache`](super::SnapshotCache). Clones share the cache and can write from any thread.
/// Concurrent writes to one group are applied one after another.
pub struct SnapshotCacheWriter<K: GroupKey> {
    store: Arc<SnapshotStore<K>>,
}

impl<K: GroupKey> SnapshotCacheWriter<K> {
    pub(super) fn new(store: Arc<SnapshotStore<K>>) -> Self {
        Self { store }
    }

    /// Publishes a snapshot for a group.
    ///
    /// If the content and the TTLs are equal to those of the current snapshot, there is no new publication and no
    /// stream is woken. Changed labels are stored, and appear in future responses. An [urgent](Snapshot::urgent)
    /// snapshot is published in any case.
    ///
    /// Costs O(types and changed resources), regardless of the number of streams. Start the snapshot with [`Snapshot::builder_from`] so that
    /// unchanged resources are shared. Otherwise, all resources are compared.
    pub fn set(&self, group: &K, snapshot: Snapshot) -> Published {
        self.store.set(group, &snapshot)
    }

    /// Like [`set`](Self::set), but only if the group has no snapshot. Otherwise it changes nothing and returns `None`. The test and the
    /// write are atomic, so a snapshot that you load for the first node of a group cannot replace a newer one from your watch.
    ///
    /// Do not use it to serve an empty snapshot until your source is read: reconnecting clients would delete all their listeners and
    /// clusters. Without a snapshot, they keep them and wait.
    pub fn set_if_absent(&self, group: &K, snapshot: Snapshot) -> Option<Published> {
        let mut was_absent = false;
        let published = self.store.derive(group, |current| {
            was_absent = current.is_none();
            Some(current.unwrap_or(&snapshot).clone())
        });
        published.filter(|_| was_absent)
    }

    /// Edits the snapshot of a group and publishes the result like [`set`](Self::set). Returns `None` if the group has
    /// no snapshot, because clients would delete all resources that the edit does not add.
    ///
    /// No lock is held while `edit` runs. If another publication or update happens in the meantime, `edit` is called
    /// again with the current snapshot. Its result must therefore not depend on earlier calls. Even an update that changes nothing
    /// causes this retry. So if `edit` copies shared data, and each thread calls `update` after it has changed that data, the
    /// snapshot ends with the newest copy.
    ///
    /// ```
    /// use portolan_cache::SnapshotCache;
    /// use portolan_core::{NodeId, Resource, ResourceError, Snapshot, well_known::ENDPOINT};
    ///
    /// let (writer, _) = SnapshotCache::new(NodeId::default()).split();
    /// let group = "edge-1".to_owned();
    /// let move_backend = || {
    ///     writer.update(&group, |snapshot| {
    ///         snapshot.upsert(Resource::builder(ENDPOINT, "backend", &b"\x0a\x07backend"[..]))?;
    ///         Ok::<_, ResourceError>(())
    ///     })
    /// };
    /// assert!(move_backend()?.is_none());
    /// let first = writer.set(&group, Snapshot::empty()).generation();
    /// let second = move_backend()?.map(|published| published.generation());
    /// assert_eq!(second, Some(first.next()));
    /// # Ok::<(), ResourceError>(())
    /// ```
    ///
    /// # Errors
    /// Returns the error of `edit`. Nothing is published.
    pub fn update<E>(
        &self,
        group: &K,
        edit: impl FnMut(&mut SnapshotBuilder) -> Result<(), E>,
    ) -> Result<Option<Published>, E> {
        self.store.update(group, edit)
    }

    /// Like [`update`](Self::update), but can also create and delete the snapshot of the group. Returns `None` if `derive`
    /// deleted it.
    pub(crate) fn derive(
        &self,
        group: &K,
        derive: impl FnMut(Option<&Snapshot>) -> Option<Snapshot>,
    ) -> Option<Published> {
        self.store.derive(group, derive)
    }

    /// Makes the next publication of the group wake all its streams. For a source that chooses other snapshots for some.
    #[doc(hidden)]
    pub fn wake_all_next(&self, group: &K) {
        if let Some(group) = self.store.groups().get(group) {
            group.wake_all_next();
        }
    }

    #[cfg(test)]
    pub(super) fn has_subscribers(&self, group: &K) -> bool {
        let group = self.store.groups().get(group);
        group.is_some_and(|group| group.has_subscribers())
    }

    /// The generation of the group's snapshot.
    pub(crate) fn generation(&self, group: &K) -> Option<Generation> {
        Some(self.store.groups().get(group)?.publication()?.generation())
    }

    /// The last published snapshot of the group.
    #[must_use]
    pub fn get(&self, group: &K) -> Option<Snapshot> {
        let publication = self.store.groups().get(group)?.publication()?;
        Some(publication.snapshot().clone())
    }

    /// The last publications of the group, oldest first. See [`SnapshotCache::with_publications`].
    ///
    /// ```
    /// use std::time::SystemTime;
    ///
    /// use portolan_cache::SnapshotCache;
    /// use portolan_core::{NodeId, Resource, Snapshot, well_known::CLUSTER};
    ///
    /// let (writer, _) = SnapshotCache::new(NodeId::default()).with_publications(8, SystemTime::now).split();
    /// let group = "edge-1".to_owned();
    /// let _ = writer.set(&group, Snapshot::empty());
    /// let mut snapshot = Snapshot::builder();
    /// snapshot.insert(Resource::builder(CLUSTER, "backend", &b"\x0a\x07backend"[..]))?;
    /// let _ = writer.set(&group, snapshot.build());
    ///
    /// // Roll back.
    /// let publications = writer.publications(&group);
    /// let _ = writer.set(&group, publications[0].snapshot().clone());
    /// assert!(writer.get(&group).is_some_and(|snapshot| snapshot.is_empty()));
    /// # Ok::<(), portolan_core::ResourceError>(())
    /// ```
    ///
    /// [`SnapshotCache::with_publications`]: super::SnapshotCache::with_publications
    #[must_use]
    pub fn publications(&self, group: &K) -> Vec<PastPublication> {
        let group = self.store.groups().get(group);
        group.map_or_else(Vec::new, |group| group.publications())
    }

    /// The last publications that changed the clusters, listeners, routes or extensions of the group, oldest first. For the
    /// history on the fleet page.
    #[doc(hidden)]
    #[must_use]
    pub fn configurations(&self, group: &K) -> Vec<PastPublication> {
        let group = self.store.groups().get(group);
        group.map_or_else(Vec::new, |group| group.configurations())
    }

    /// The groups whose configuration has changed after this time, each with its [`configurations`](Self::configurations), in any order.
    #[doc(hidden)]
    #[must_use]
    pub fn configured_since(&self, time: Option<SystemTime>) -> Vec<(K, Vec<PastPublication>)> {
        let mut changed = Vec::new();
        for group in self.store.groups().all() {
            if let Some(configurations) = group.configured_since(time) {
                changed.push((group.key().clone(), configurations));
            }
        }
        changed
    }

    /// The groups that have resources of a type, each with these resources, sorted.
    #[doc(hidden)]
    #[must_use]
    pub fn sets(&self, type_url: &TypeUrl) -> Vec<(K, ResourceSet)> {
        let mut sets = Vec::new();
        for group in self.store.groups().all() {
            if let Some(set) = group.set(type_url) {
                sets.push((group.key().clone(), set));
            }
        }
        sets.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        sets
    }

    /// Deletes the snapshot of the group. Its streams stay open, and clients keep their resources. The server sends nothing until
    /// the next publication. The generations of publications do not start again. A group without streams is freed.
    pub fn clear(&self, group: &K) {
        self.store.clear(group);
    }

    /// The groups that have a snapshot or open streams, sorted.
    #[must_use]
    pub fn groups(&self) -> Vec<K> {
        let mut groups = self.store.groups().all();
        groups.retain(|group| group.is_in_use());
        let mut keys: Vec<_> = groups.iter().map(|group| group.key().clone()).collect();
        keys.sort_unstable();
        keys
    }

    /// The name of a group, see [`SnapshotCache::with_group_names`](super::SnapshotCache::with_group_names).
    #[must_use]
    pub fn group_name(&self, group: &K) -> String {
        self.store.groups().name(group)
    }

    /// Number of open streams of a group.
    #[must_use]
    pub fn streams(&self, group: &K) -> usize {
        let group = self.store.groups().get(group);
        group.map_or(0, |group| group.streams())
    }

    /// Number of open streams of all groups.
    #[must_use]
    pub fn total_streams(&self) -> usize {
        self.store.streams()
    }

    /// Number of [`groups`](Self::groups). May include groups that are being freed.
    #[must_use]
    pub fn total_groups(&self) -> usize {
        self.store.groups().len()
    }
}

impl<K: GroupKey> SnapshotWriter<K> for SnapshotCacheWriter<K> {
    fn set(&self, group: &K, snapshot: Snapshot) -> Published {
        Self::set(self, group, snapshot)
    }

    fn get(&self, group: &K) -> Option<Snapshot> {
        Self::get(self, group)
    }

    fn clear(&self, group: &K) {
        Self::clear(self, group);
    }

    fn groups(&self) -> Vec<K> {
        Self::groups(self)
    }

    fn group_name(&self, group: &K) -> String {
        Self::group_name(self, group)
    }
}

impl<K: GroupKey> Clone for SnapshotCacheWriter<K> {
    fn clone(&self) -> Self {
        Self {
            store: Arc::clone(&self.store),
        }
    }
}

impl<K: GroupKey> fmt::Debug for SnapshotCacheWriter<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotCacheWriter")
            .field("groups", &self.total_groups())
            .field("streams", &self.total_streams())
            .finish()
    }
}
