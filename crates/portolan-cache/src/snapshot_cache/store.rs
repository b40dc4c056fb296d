use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::Waker;

use portolan_core::{
    Announced, DeliverySink, GroupKey, GroupObserver, Node, Peer, Published, Snapshot,
    SnapshotBuilder, ViewId,
};

use super::group::{Group, Place};
use super::groups::Groups;
use super::lifecycle::Event;
use crate::contain::{DELIVERY_SINK, GROUP_OBSERVER};
use crate::head::Head;
use crate::wake_queue::WakeQueue;

/// The state that the writer and the reader share.
#[derive(Debug)]
pub(super) struct SnapshotStore<K: GroupKey> {
    groups: Groups<K>,
    wake_queue: WakeQueue<Group<K>>,
    streams: AtomicUsize,
    /// Number of views opened so far.
    opened: AtomicU64,
    delivery_sinks: Vec<Arc<dyn DeliverySink<K>>>,
    observers: Vec<Arc<dyn GroupObserver<K>>>,
    /// Whether a publication may leave out the streams that it does not affect.
    is_selective: bool,
}

impl<K: GroupKey> SnapshotStore<K> {
    pub(super) fn new(
        delivery_sinks: Vec<Arc<dyn DeliverySink<K>>>,
        observers: Vec<Arc<dyn GroupObserver<K>>>,
        groups: Groups<K>,
        is_selective: bool,
    ) -> Self {
        Self {
            groups,
            wake_queue: WakeQueue::new(),
            streams: AtomicUsize::new(0),
            opened: AtomicU64::new(0),
            delivery_sinks,
            observers,
            is_selective,
        }
    }

    pub(super) fn is_selective(&self) -> bool {
        self.is_selective
    }

    pub(super) fn has_sinks(&self) -> bool {
        !self.delivery_sinks.is_empty()
    }

    pub(super) fn groups(&self) -> &Groups<K> {
        &self.groups
    }

    pub(super) fn streams(&self) -> usize {
        self.streams.load(Ordering::Relaxed)
    }

    pub(super) fn set(&self, key: &K, snapshot: &Snapshot) -> Published {
        loop {
            let group = self.groups.get_or_create(key);
            let Some(seen) = group.head() else {
                self.forget(&group);
                continue;
            };
            let (next, published) = seen.enter(snapshot.clone());
            // Unlike `Self::enter`, this leaves an unchanged head alone, so it makes no concurrent `update` run again.
            if next.is_none_or(|next| self.replace(&group, &seen, next)) {
                return published;
            }
        }
    }

    pub(super) fn update<E>(
        &self,
        key: &K,
        mut edit: impl FnMut(&mut SnapshotBuilder) -> Result<(), E>,
    ) -> Result<Option<Published>, E> {
        loop {
            let Some(group) = self.groups.get(key) else {
                return Ok(None);
            };
            let seen = group.head();
            let Some((seen, held)) = seen.and_then(|l| l.publication().cloned().map(|p| (l, p)))
            else {
                return Ok(None);
            };
            let mut builder = held.snapshot().edit();
            edit(&mut builder)?;
            let published = self.enter(&group, &seen, builder.build());
            if published.is_some() {
                return Ok(published);
            }
        }
    }

    pub(super) fn derive(
        &self,
        key: &K,
        mut derive: impl FnMut(Option<&Snapshot>) -> Option<Snapshot>,
    ) -> Option<Published> {
        loop {
            let group = self.groups.get_or_create(key);
            let Some(seen) = group.head() else {
                self.forget(&group);
                continue;
            };
            if let Some(snapshot) = derive(seen.publication().map(|held| held.snapshot())) {
                if let Some(published) = self.enter(&group, &seen, snapshot) {
                    return Some(published);
                }
            } else if self.replace(&group, &seen, seen.cleared()) {
                self.free_if_vacant(&group);
                return None;
            }
        }
    }

    pub(super) fn clear(&self, key: &K) {
        if let Some(group) = self.groups.get(key) {
            group.clear();
            self.free_if_vacant(&group);
        }
    }

    pub(super) fn join(
        &self,
        key: &K,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> (Arc<Group<K>>, Place) {
        let waker = Arc::new(waker);
        let view = ViewId::new(self.opened.fetch_add(1, Ordering::Relaxed));
        let first_node = (!self.observers.is_empty()).then_some((node, peer));
        loop {
            let group = self.groups.get_or_create(key);
            if let Some(place) = group.join(view, &waker, first_node) {
                self.streams.fetch_add(1, Ordering::Relaxed);
                self.notify_sinks(|sink| sink.opened(key, view, node));
                self.settle(&group);
                return (group, place);
            }
            self.forget(&group);
        }
    }

    pub(super) fn close(&self, group: &Arc<Group<K>>, place: &Place) {
        // A sink can read how far the stream has come only while the stream is in the group.
        self.notify_sinks(|sink| sink.closed(group.key(), place.view()));
        group.leave(place);
        self.streams.fetch_sub(1, Ordering::Relaxed);
        self.settle(group);
    }

    pub(super) fn notify_sinks(&self, notify: impl Fn(&dyn DeliverySink<K>)) {
        for sink in &self.delivery_sinks {
            DELIVERY_SINK.contain(|| notify(&**sink));
        }
    }

    pub(super) fn register_announcer(&self, waker: Waker) {
        self.wake_queue.register(waker);
    }

    pub(super) fn announce(&self, budget: usize) -> Announced {
        self.wake_queue.announce_and(budget, |group| {
            if self.is_selective
                && self.has_sinks()
                && let Some(through) = group.newly_announced()
            {
                self.notify_sinks(|sink| sink.announced(group.key(), through));
            }
        })
    }

    /// Publishes the result of a closure, or returns `None` if the head is no longer `seen`.
    ///
    /// An unchanged snapshot also replaces the head. A concurrent closure may have read older data of the caller, and its
    /// result would otherwise remain published.
    fn enter(&self, group: &Arc<Group<K>>, seen: &Head, snapshot: Snapshot) -> Option<Published> {
        let (next, published) = seen.enter(snapshot);
        let next = next.unwrap_or_else(|| seen.confirmed());
        if self.replace(group, seen, next) {
            Some(published)
        } else {
            None
        }
    }

    /// Replaces the head, or returns `false` if it is no longer `seen`.
    fn replace(&self, group: &Arc<Group<K>>, seen: &Head, next: Head) -> bool {
        let enqueue = group.replace(seen, next);
        if enqueue == Some(true) {
            self.wake_queue.enqueue(Arc::clone(group));
        }
        enqueue.is_some()
    }

    /// Sends pending notifications to the observers, and frees the group if it is no longer in use.
    fn settle(&self, group: &Arc<Group<K>>) {
        if !self.observers.is_empty() {
            let mut event = group.claim_event();
            while let Some(reported) = event {
                self.notify_observers(group.key(), &reported);
                event = group.next_event();
            }
        }
        self.free_if_vacant(group);
    }

    fn notify_observers(&self, key: &K, event: &Event) {
        for observer in &self.observers {
            GROUP_OBSERVER.contain(|| match event {
                Event::FirstNode(node, peer) => observer.first_node(key, node, peer),
                Event::LastNodeLeft => observer.last_node_left(key),
            });
        }
    }

    fn free_if_vacant(&self, group: &Arc<Group<K>>) {
        if group.retire_if_vacant() {
            self.forget(group);
        }
    }

    fn forget(&self, group: &Arc<Group<K>>) {
        self.groups.forget(group);
        self.wake_queue.remove(group);
    }
}
