//! The cache that publishers write to and streams read from. It passes each call to the state of a group.

mod view;

use std::sync::Arc;
use std::task::Waker;
use std::time::SystemTime;

use portolan_cache::{SnapshotCacheReader, SnapshotCacheWriter};
use portolan_core::internal::{SharedGuard, Withheld};
use portolan_core::{
    Announced, Generation, Node, NodeHash, Peer, Published, ResourceSet, Snapshot, SnapshotWriter,
    Source, StreamError, View,
};

use crate::cache::view::SteeredView;
use crate::commands::Steering;
use crate::group::{Group, Stream};
use crate::registry::Lease;
use crate::store::Removal;

/// A snapshot cache under [`Steering`]: the [`SnapshotWriter`] for a publisher, and the [`Source`] for a server.
///
/// The wrapped cache holds the snapshot of the nodes that are not canaries. Do not write to it. This source can be a part of a
/// `MuxCache`; steering then only applies to the types of this part.
#[derive(Debug)]
pub struct SteeredCache<H: NodeHash> {
    steering: Steering,
    writer: SnapshotCacheWriter<H::Key>,
    reader: SnapshotCacheReader<H>,
}

impl<H: NodeHash> SteeredCache<H> {
    pub(crate) fn new(
        steering: Steering,
        writer: SnapshotCacheWriter<H::Key>,
        reader: SnapshotCacheReader<H>,
    ) -> Self {
        Self {
            steering,
            writer,
            reader,
        }
    }

    /// The commands and the status.
    #[must_use]
    pub fn steering(&self) -> &Steering {
        &self.steering
    }

    fn lease(&self, key: &H::Key) -> Lease {
        let lease = self
            .steering
            .groups
            .lease(&self.writer.group_name(key), key);
        lease.connect(|| {
            let (writer, key) = (self.writer.clone(), key.clone());
            Box::new(move |snapshot, wakes_all| {
                if wakes_all {
                    writer.wake_all_next(&key);
                }
                match snapshot {
                    Some(snapshot) => writer.set(&key, snapshot),
                    None => {
                        writer.clear(&key);
                        Published::Unchanged(Generation::default())
                    }
                }
            })
        });
        lease
    }

    /// Counts a group that only remains for its history against the limit for such groups.
    fn limit_histories(&self, lease: &Lease) {
        if lease.group().is_only_history() {
            let is_unchanged = lease.group().archive.history.len() == 1;
            self.steering.groups.note_absent(&lease.name, is_unchanged);
        }
    }
}

impl<H: NodeHash> SnapshotWriter<H::Key> for SteeredCache<H> {
    /// Sets the model of a group. If a rollback or a rollout delays it, the result has the first generation that can contain it.
    fn set(&self, group: &H::Key, snapshot: Snapshot) -> Published {
        self.lease(group).set_model(snapshot, None)
    }

    fn set_guarded(
        &self,
        group: &H::Key,
        snapshot: Snapshot,
        guard: &Arc<dyn SharedGuard<H::Key>>,
    ) -> Published {
        if !self.steering.groups.settings.is_shared {
            return self.set(group, snapshot);
        }
        let guard = Arc::clone(guard);
        let key = group.clone();
        let denies = move |served: &Snapshot, next: &Snapshot| guard.denies(&key, served, next);
        self.lease(group)
            .set_model(snapshot, Some(Box::new(denies)))
    }

    /// The model of a group, which is from the disk after a restart.
    fn get(&self, group: &H::Key) -> Option<Snapshot> {
        let driver = self
            .steering
            .groups
            .find(&self.writer.group_name(group), group)?;
        let group = driver.group();
        if group.is_only_history() || group.has_ended() {
            return None;
        }
        Some(Snapshot::clone(&group.newest_model()?.snapshot))
    }

    /// Also deletes the history of the group, in memory and on the disk. Its decisions remain, and for a day also the
    /// history that a rollback or the next rollout needs if the decision store does not have it.
    fn clear(&self, group: &H::Key) {
        let lease = self.lease(group);
        lease.clear_if(Removal::Unused, |_| true);
        self.limit_histories(&lease);
    }

    fn groups(&self) -> Vec<H::Key> {
        self.writer.groups()
    }

    fn group_name(&self, group: &H::Key) -> String {
        self.writer.group_name(group)
    }

    fn model_arrived(&self) {
        for driver in self.steering.groups.all() {
            driver.group().expect_translation();
        }
    }

    /// The model source no longer has the group, for example after the removal of a tenant, so the stored snapshot must not be served.
    fn translation_failed(&self, group: &H::Key) {
        self.lease(group)
            .clear_if(Removal::Revoked, |group| group.is_restored());
    }

    fn keep_stored(&self, group: &H::Key) {
        let name = self.writer.group_name(group);
        if let Some(driver) = self.steering.groups.find(&name, group) {
            driver.change(Group::keep_registered);
        }
    }

    fn suspend_stored(&self, group: &H::Key) {
        let lease = self.lease(group);
        if lease.suspend_restored() {
            self.limit_histories(&lease);
        }
    }

    fn has_shared_decisions(&self) -> bool {
        self.steering.groups.settings.is_shared
    }

    fn group_ended(&self, group: &H::Key) {
        let lease = self.lease(group);
        lease.end();
        self.limit_histories(&lease);
    }

    fn withheld(&self, group: &H::Key) -> Option<Withheld> {
        let name = self.writer.group_name(group);
        self.steering.groups.find(&name, group)?.group().withheld()
    }

    fn withheld_until(&self, group: &H::Key) -> Option<Generation> {
        let name = self.writer.group_name(group);
        let driver = self.steering.groups.find(&name, group)?;
        let group = driver.group();
        (group.served()? != group.target()?.id).then(|| group.generation.next())
    }

    fn validation_contexts(&self, group: &H::Key) -> Option<ResourceSet> {
        let name = self.writer.group_name(group);
        let driver = self.steering.groups.find(&name, group)?;
        let group = driver.group();
        group.archive.model()?.trust.clone()
    }

    fn withheld_trust(&self) -> Vec<(String, String, SystemTime)> {
        let mut groups = Vec::new();
        for driver in self.steering.groups.all() {
            if let Some((reason, since)) = driver.group().waiting_trust() {
                groups.push((driver.name.clone(), reason, since));
            }
        }
        groups.sort();
        groups
    }

    fn publication_accepted(&self, group: &H::Key) {
        let name = self.writer.group_name(group);
        if let Some(driver) = self.steering.groups.find(&name, group)
            && driver.group().config_confirmed()
        {
            driver.change(|_| ());
        }
    }

    fn publication_denied(&self, group: &H::Key) {
        if let Some(driver) = self
            .steering
            .groups
            .find(&self.writer.group_name(group), group)
        {
            driver.change(|group| {
                // A timeout does not prove that an ended group exists again.
                if !group.has_ended() {
                    group.keep_restored();
                }
            });
        }
    }
}

impl<H: NodeHash> Source for SteeredCache<H> {
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        let (key, inner) = self.reader.open_group(node, peer, waker.clone())?;
        let settings = &self.steering.groups.settings;
        let stream = Stream::new(&node.unrecorded(), peer, waker, settings);
        let view = SteeredView::new(self.lease(&key), stream, inner, settings);
        Ok(Box::new(view))
    }

    fn announce(&self, budget: usize) -> Announced {
        self.reader.announce(budget)
    }

    fn register_announcer(&self, waker: Waker) {
        self.reader.register_announcer(waker);
    }
}

impl<H: NodeHash> Clone for SteeredCache<H> {
    fn clone(&self) -> Self {
        Self::new(
            self.steering.clone(),
            self.writer.clone(),
            self.reader.clone(),
        )
    }
}
