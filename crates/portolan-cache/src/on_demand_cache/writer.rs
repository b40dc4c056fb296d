use std::fmt;
use std::sync::Arc;

use portolan_core::{GroupKey, Published, Snapshot, SnapshotWriter};

use super::resolution::{RequestedName, Resolution};
use super::store::OnDemandStore;

/// The writer of an [`OnDemandCache`](super::OnDemandCache). It sets the base of each group, and can change the results
/// for requested names. Clones share the cache and can write from any thread.
pub struct OnDemandCacheWriter<K: GroupKey> {
    store: Arc<OnDemandStore<K>>,
}

impl<K: GroupKey> OnDemandCacheWriter<K> {
    pub(super) fn new(store: Arc<OnDemandStore<K>>) -> Self {
        Self { store }
    }

    /// Publishes a new base for a group. Names in the base are not resolved, and their earlier results are released.
    /// Names that the base no longer contains are resolved if a client is subscribed to them.
    ///
    /// Costs O(results for the group), in addition to [`SnapshotCacheWriter::set`](crate::SnapshotCacheWriter::set).
    pub fn set(&self, group: &K, base: Snapshot) -> Published {
        self.store.set_base(group, base)
    }

    /// The last base of the group.
    #[must_use]
    pub fn get(&self, group: &K) -> Option<Snapshot> {
        self.store.base(group)
    }

    /// Deletes the base of the group. The fallback of [`OnDemandCache::with_base`](super::OnDemandCache::with_base)
    /// applies again. Without one, clients keep their resources until the next publication.
    pub fn clear(&self, group: &K) {
        self.store.clear_base(group);
    }

    /// Sets the result for a name without a lookup, and updates its subscribers. Call it if your source reports changed and deleted
    /// resources one by one. The resource's own name also reaches the clients that have the resource by an alias.
    ///
    /// Returns `false` if the cache has neither a subscription nor a result for the name. The name is then resolved when a client
    /// requests it.
    ///
    /// A running lookup of the name is cancelled, and a time limit of the previous result continues. The cache looks up the requested
    /// aliases that the resource loses, so update the resolver's source first. To move an alias without a gap, revise the alias first.
    pub fn revise(&self, requested: &RequestedName<K>, resolution: Resolution) -> bool {
        self.store.revise(requested, resolution)
    }

    /// Resolves all requested names again, also those that did not exist. Call it after the source of the resolver has changed.
    ///
    /// The call returns before the resolutions end. Clients keep the previous result until then, and are only sent the resources
    /// that differ. A [failed](Resolution::failed) resolution keeps the previous result too, and is repeated. The same applies to a
    /// resolution that exceeds the [deadline](super::OnDemandLimits::with_deadline). A running resolution is followed by another as
    /// soon as it ends. Results that are [kept](super::Keep::For) without a subscription are released.
    ///
    /// Costs O(requested names). These resolutions use at most half of the [concurrent ones](super::OnDemandLimits::with_at_once), so
    /// that new names do not wait for them. Further calls in the meantime add at most one resolution for each name.
    pub fn resolve_again(&self) {
        self.resolve_again_if(|_| true);
    }

    /// Like [`resolve_again`](Self::resolve_again), for the names that `is_selected` accepts.
    ///
    /// To update or delete a resource, select its own name. The function gets that name also if clients have requested only an
    /// alias. Select new aliases too, because the cache does not know their resource yet.
    pub fn resolve_again_if(&self, mut is_selected: impl FnMut(&RequestedName<K>) -> bool) {
        self.store.resolve_again(&mut is_selected);
    }

    /// Number of open streams of a group.
    #[must_use]
    pub fn streams(&self, group: &K) -> usize {
        self.store.published().streams(group)
    }

    #[cfg(test)]
    pub(super) fn store_is_empty(&self) -> bool {
        self.store.is_empty() && self.store.published().groups().is_empty()
    }
}

impl<K: GroupKey> SnapshotWriter<K> for OnDemandCacheWriter<K> {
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
        self.store.published().groups()
    }
}

impl<K: GroupKey> Clone for OnDemandCacheWriter<K> {
    fn clone(&self) -> Self {
        Self {
            store: Arc::clone(&self.store),
        }
    }
}

impl<K: GroupKey> fmt::Debug for OnDemandCacheWriter<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OnDemandCacheWriter")
            .field(&self.store)
            .finish()
    }
}
