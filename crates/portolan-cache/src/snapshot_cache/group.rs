use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::SystemTime;

use portolan_core::internal::lock;
use portolan_core::{
    Generation, GroupKey, Name, Node, Peer, Publication, ResourceSet, Settlement, TypeUrl, ViewId,
};

use super::changes::Changes;
use super::lifecycle::{Event, Lifecycle};
use super::publications::{PastPublication, Publications, Stored};
use super::subscribers::Slot;
use super::wake_order::StreamTable;
use crate::contain::WAKER;
use crate::head::Head;
use crate::wake_queue::Audience;

/// Maximum number of names that are added or removed under one lock.
const SLICE: usize = 64;

/// A publication with more changed resources than this, and than the group has [narrow](StreamTable) streams, wakes all streams.
const MAX_NAMED: usize = 1_024;

/// A node group with its publication and streams.
///
/// Under the lock, there are only map operations and pointer moves. Wakers and destructors run without it.
#[derive(Debug)]
pub(super) struct Group<K> {
    key: K,
    name: Arc<str>,
    state: Mutex<GroupState>,
}

#[derive(Debug, Default)]
struct GroupState {
    head: Head,
    publications: Publications,
    table: StreamTable,
    /// Whether the next publication wakes all streams. Steering sets it, because it records which configuration each node has ACKed.
    wakes_all: bool,
    /// The last result of [`Group::newly_announced`].
    reported: Generation,
    /// Whether the group is queued for the announcer, or about to be. Only `take_outdated` resets it.
    queued: bool,
    lifecycle: Lifecycle,
    /// Whether the group was freed, which is final. A writer or a stream that finds it set retries with a new group of the same key.
    retired: bool,
}

/// A stream in its group.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    view: ViewId,
    slot: Slot,
}

/// The result of a load.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) publication: Option<Arc<Publication>>,
    /// See [`View::take_skipped`](portolan_core::View::take_skipped).
    pub(super) skipped: Option<Arc<Publication>>,
}

impl<K: GroupKey> Group<K> {
    pub(super) fn new(key: K, name: Arc<str>, last: Generation, stored: Stored) -> Self {
        Self {
            name,
            key,
            state: Mutex::new(GroupState {
                head: Head::starting_after(last).with_history(stored.sets),
                publications: Publications::bounded(stored.publications),
                ..GroupState::default()
            }),
        }
    }

    pub(super) fn key(&self) -> &K {
        &self.key
    }

    pub(super) fn name(&self) -> &Arc<str> {
        &self.name
    }

    pub(super) fn is_in_use(&self) -> bool {
        let state = self.state();
        state.table.len() > 0 || state.head.publication().is_some()
    }

    pub(super) fn streams(&self) -> usize {
        self.state().table.len()
    }

    pub(super) fn publication(&self) -> Option<Arc<Publication>> {
        self.state().head.publication().cloned()
    }

    /// The last publications, oldest first.
    pub(super) fn publications(&self) -> Vec<PastPublication> {
        self.state().publications.to_vec()
    }

    /// The last publications that changed the configuration, oldest first.
    pub(super) fn configurations(&self) -> Vec<PastPublication> {
        self.state().publications.configurations()
    }

    /// The [`configurations`](Self::configurations), if the configuration has changed after this time.
    pub(super) fn configured_since(
        &self,
        time: Option<SystemTime>,
    ) -> Option<Vec<PastPublication>> {
        let publications = &self.state().publications;
        if !publications.is_configured_since(time) {
            return None;
        }
        Some(publications.configurations())
    }

    /// The set of a type in the current snapshot, unless it is empty.
    pub(super) fn set(&self, type_url: &TypeUrl) -> Option<ResourceSet> {
        let state = self.state();
        let set = state.head.publication()?.snapshot().set(type_url)?;
        if set.is_empty() {
            return None;
        }
        Some(set.clone())
    }

    pub(super) fn last(&self) -> Generation {
        self.state().head.last()
    }

    /// A copy of the head, or `None` if the group was freed.
    pub(super) fn head(&self) -> Option<Head> {
        let state = self.state();
        (!state.retired).then(|| state.head.clone())
    }

    /// Replaces the head, or returns `None` if it is no longer `seen`. Otherwise, returns whether the caller has to
    /// queue the group for the announcer.
    pub(super) fn replace(&self, seen: &Head, next: Head) -> Option<bool> {
        // A stream that becomes narrow in the meantime is woken as by a change of everything.
        let narrow = self.state().table.narrow_len();
        let changes = match (seen.publication(), next.publication()) {
            (Some(old), Some(new)) if narrow > 0 && seen.last() != next.last() => {
                Changes::between(old, new, narrow.max(MAX_NAMED))
            }
            _ => Changes::Everything,
        };
        let mut state = self.state();
        if state.retired || !state.head.is(seen) {
            return None;
        }
        let old = mem::replace(&mut state.head, next);
        let GroupState {
            head, publications, ..
        } = &mut *state;
        // The replaced publications are only kept to drop them after the lock.
        let evicted = head.publication().map(|next| publications.add(next));
        let cleared = head.publication().is_none().then(|| publications.cleared());
        let unused = state.note_change(&old, &changes);
        // The sinks learn from the announcer that a publication affects no stream.
        let has_news = state.table.narrow_len() > 0 && old.last() != state.head.last();
        let enqueue = !state.queued && (has_news || state.has_outdated());
        state.queued |= enqueue;
        drop(state);
        drop((old, evicted, cleared, unused));
        Some(enqueue)
    }

    /// Deletes the data. Streams stay open and are not woken.
    pub(super) fn clear(&self) {
        let mut state = self.state();
        let cleared = state.head.cleared();
        let old = mem::replace(&mut state.head, cleared);
        let publications = state.publications.cleared();
        let unused = state.table.subscribers.take_publications();
        drop(state);
        drop((old, publications, unused));
    }

    pub(super) fn wake_all_next(&self) {
        self.state().wakes_all = true;
    }

    /// Adds a stream, or returns `None` if the group was freed. `node` is only necessary if there are observers.
    pub(super) fn join(
        &self,
        view: ViewId,
        waker: &Arc<Waker>,
        node: Option<(&Arc<Node>, &Peer)>,
    ) -> Option<Place> {
        let mut state = self.state();
        if state.retired {
            return None;
        }
        let last = state.head.last();
        let slot = state.table.join(view, Arc::clone(waker), last);
        if let (1, Some((node, peer))) = (state.table.len(), node) {
            state.lifecycle.begin(Arc::clone(node), peer.clone());
        }
        Some(Place { view, slot })
    }

    /// Removes a stream that has no subscriptions.
    pub(super) fn leave(&self, place: &Place) {
        let mut state = self.state();
        let entry = state.table.leave(place.slot);
        let ended = if state.table.len() == 0 {
            Some(state.lifecycle.end())
        } else {
            None
        };
        drop(state);
        drop((entry, ended));
    }

    /// Returns the newest publication, and marks the stream as up to date. Both happen under one lock, so that no later
    /// publication is missed.
    pub(super) fn load(&self, place: &Place) -> Loaded {
        let GroupState { head, table, .. } = &mut *self.state();
        Loaded {
            skipped: table.load(place.slot, head.publication(), head.last()),
            publication: head.publication().cloned(),
        }
    }

    /// Sets whether only its subscriptions wake a stream, and its settlement if it has one. Returns whether it is narrow now.
    pub(super) fn end_turn(
        &self,
        place: &Place,
        wakes_by_name: bool,
        settlement: Option<Settlement>,
    ) -> bool {
        let mut state = self.state();
        if let Some(settlement) = settlement {
            state.table.settle(place.slot, settlement);
        }
        let last = state.head.last();
        let waker = state
            .table
            .set_wakes_by_name(place.slot, wakes_by_name, last);
        let wakes_by_name = state.table.wakes_by_name(place.slot);
        drop(state);
        wake(waker);
        wakes_by_name
    }

    pub(super) fn settle(&self, place: &Place, settlement: Settlement) {
        self.state().table.settle(place.slot, settlement);
    }

    /// See [`IdleProgress::settled`](portolan_core::internal::IdleProgress::settled).
    pub(super) fn settled(&self, place: &Place) -> Option<(Generation, Settlement)> {
        let GroupState { head, table, .. } = &*self.state();
        table.settled((place.slot, place.view), head.publication())
    }

    /// Wakes a narrow stream when one of these names changes. `None` stands for the whole type.
    pub(super) fn subscribe<'a>(
        &self,
        place: &Place,
        url: &TypeUrl,
        names: impl Iterator<Item = Option<&'a Name>>,
    ) {
        let mut names = names.peekable();
        let mut waker = None;
        while names.peek().is_some() {
            let GroupState { head, table, .. } = &mut *self.state();
            for name in names.by_ref().take(SLICE) {
                table.subscribers.add(url, name, place.slot);
            }
            waker = table.catch_up(place.slot, head.publication()).or(waker);
        }
        wake(waker);
    }

    pub(super) fn unsubscribe<'a>(
        &self,
        place: &Place,
        url: &TypeUrl,
        names: impl Iterator<Item = Option<&'a Name>>,
    ) {
        let mut names = names.peekable();
        while names.peek().is_some() {
            let subscribers = &mut self.state().table.subscribers;
            for name in names.by_ref().take(SLICE) {
                subscribers.remove(url, name, place.slot);
            }
        }
    }

    /// The newest publication for which all affected streams were woken, unless this call has already returned it.
    pub(super) fn newly_announced(&self) -> Option<Generation> {
        let mut state = self.state();
        let announced = state.table.subscribers.announced(state.head.publication());
        let announced = announced?.generation();
        (mem::replace(&mut state.reported, announced) != announced).then_some(announced)
    }

    #[cfg(test)]
    pub(super) fn has_subscribers(&self) -> bool {
        !self.state().table.subscribers.is_empty()
    }

    /// Earlier sets of a type, newest first.
    pub(super) fn history(&self, type_url: &TypeUrl) -> Vec<ResourceSet> {
        self.state().head.history().sets(type_url).to_vec()
    }

    /// See [`Lifecycle::claim`].
    pub(super) fn claim_event(&self) -> Option<Event> {
        self.state().lifecycle.claim()
    }

    /// See [`Lifecycle::proceed`].
    pub(super) fn next_event(&self) -> Option<Event> {
        self.state().lifecycle.proceed()
    }

    /// Marks the group as freed if it has no data, no streams and no pending notifications. Otherwise, a new group with
    /// the same key could be reported before the end of this one.
    pub(super) fn retire_if_vacant(&self) -> bool {
        let mut state = self.state();
        let vacant = state.table.len() == 0
            && state.head.publication().is_none()
            && state.lifecycle.is_settled();
        state.retired |= vacant;
        vacant
    }

    fn state(&self) -> MutexGuard<'_, GroupState> {
        lock(&self.state)
    }
}

impl<K: GroupKey> Audience for Group<K> {
    fn take_outdated(&self, limit: usize, wakers: &mut Vec<Arc<Waker>>) -> bool {
        // Declared first, so that it is dropped after the lock.
        let mut unused = Vec::new();
        let mut state = self.state();
        let GroupState { head, table, .. } = &mut *state;
        if let Some(current) = head.publication() {
            // Not each step yields a stream.
            for _ in 0..4 * limit {
                if wakers.len() >= limit || !table.has_outdated(head.last()) {
                    break;
                }
                wakers.extend(table.next_outdated(current, &mut unused));
            }
        }
        state.queued = state.has_outdated();
        state.queued
    }
}

impl GroupState {
    /// Whether a stream may have to be woken. Without data, this is never the case.
    fn has_outdated(&self) -> bool {
        self.head.publication().is_some() && self.table.has_outdated(self.head.last())
    }

    /// Passes the step from the head `old` to the stream table. Returns publications to drop without the lock.
    fn note_change(&mut self, old: &Head, changes: &Changes) -> Vec<Arc<Publication>> {
        if self.head.publication().is_none() {
            return self.table.subscribers.take_publications();
        }
        if old.last() != self.head.last() {
            let changes = if mem::take(&mut self.wakes_all) {
                &Changes::Everything
            } else {
                changes
            };
            self.table
                .publish(changes, old.publication(), self.head.last());
        }
        Vec::new()
    }
}

impl Place {
    pub(super) fn view(&self) -> ViewId {
        self.view
    }
}

fn wake(waker: Option<Arc<Waker>>) {
    if let Some(waker) = waker {
        WAKER.contain(move || waker.wake_by_ref());
    }
}
