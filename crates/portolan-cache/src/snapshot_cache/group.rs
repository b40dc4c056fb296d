use std::cell::Cell;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use portolan_core::{Generation, GroupKey, Node, Peer, Publication, ResourceSet, TypeUrl, ViewId};

use super::Stored;
use super::lifecycle::{Event, Lifecycle};
use super::publications::{PastPublication, Publications};
use crate::announcer::Audience;
use crate::ledger::Ledger;
use crate::lock::lock;
use crate::sleepers::Sleepers;

/// A node group with its publication and streams.
///
/// Under the lock, there are only map operations and pointer moves. Wakers and destructors run without it.
#[derive(Debug)]
pub(super) struct Group<K> {
    key: K,
    name: Arc<str>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    ledger: Ledger,
    publications: Publications,
    streams: usize,
    /// Contains every stream that has loaded the newest publication, because only outdated streams are removed.
    sleepers: Sleepers,
    /// Whether the group is queued for the announcer, or about to be.
    queued: bool,
    lifecycle: Lifecycle,
    /// Whether the group was freed. A new group with the same key is another value.
    retired: bool,
}

/// A stream in its group.
#[derive(Debug)]
pub(super) struct Place {
    view: ViewId,
    /// The newest generation when the stream last loaded, or when it was opened.
    seen: Cell<Generation>,
    waker: Arc<Waker>,
}

impl<K: GroupKey> Group<K> {
    pub(super) fn new(key: K, name: Arc<str>, last: Generation, stored: Stored) -> Self {
        Self {
            name,
            key,
            state: Mutex::new(State {
                ledger: Ledger::starting_after(last).with_history(stored.sets),
                publications: Publications::bounded(stored.publications),
                ..State::default()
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
        state.streams > 0 || state.ledger.publication().is_some()
    }

    pub(super) fn streams(&self) -> usize {
        self.state().streams
    }

    pub(super) fn publication(&self) -> Option<Arc<Publication>> {
        self.state().ledger.publication().cloned()
    }

    /// The last publications, oldest first.
    pub(super) fn publications(&self) -> Vec<PastPublication> {
        self.state().publications.to_vec()
    }

    /// The last publications that changed the configuration, oldest first.
    pub(super) fn configurations(&self) -> Vec<PastPublication> {
        self.state().publications.configurations()
    }

    /// The generation of the newest publication.
    pub(super) fn last(&self) -> Generation {
        self.state().ledger.last()
    }

    /// A copy of the ledger, or `None` if the group was freed.
    pub(super) fn ledger(&self) -> Option<Ledger> {
        let state = self.state();
        (!state.retired).then(|| state.ledger.clone())
    }

    /// Replaces the ledger, or returns `None` if it is no longer `seen`. Otherwise, returns whether the caller has to
    /// queue the group for the announcer.
    pub(super) fn replace(&self, seen: &Ledger, next: Ledger) -> Option<bool> {
        let mut state = self.state();
        if state.retired || !state.ledger.is(seen) {
            return None;
        }
        let old = mem::replace(&mut state.ledger, next);
        let State {
            ledger,
            publications,
            ..
        } = &mut *state;
        let dropped = match ledger.publication() {
            Some(next) => (publications.add(next), None),
            None => ([None, None], Some(publications.cleared())),
        };
        let enqueue = !state.queued && state.has_outdated();
        state.queued |= enqueue;
        drop(state);
        drop((old, dropped));
        Some(enqueue)
    }

    /// Deletes the data. Streams stay open and are not woken.
    pub(super) fn clear(&self) {
        let mut state = self.state();
        let cleared = state.ledger.cleared();
        let old = mem::replace(&mut state.ledger, cleared);
        let publications = state.publications.cleared();
        drop(state);
        drop((old, publications));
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
        state.streams += 1;
        let place = Place {
            view,
            seen: Cell::new(state.ledger.last()),
            waker: Arc::clone(waker),
        };
        state.sleepers.insert(place.key(), Arc::clone(waker));
        if let (1, Some((node, peer))) = (state.streams, node) {
            state.lifecycle.begin(Arc::clone(node), peer.clone());
        }
        Some(place)
    }

    /// Removes a stream.
    pub(super) fn leave(&self, place: &Place) {
        let mut state = self.state();
        state.sleepers.remove(place.key());
        state.streams -= 1;
        let ended = (state.streams == 0).then(|| state.lifecycle.end());
        drop(state);
        drop(ended);
    }

    /// Returns the newest publication, and marks the stream as up to date. Both happen under one lock, so that no later
    /// publication is missed.
    pub(super) fn load(&self, place: &Place) -> Option<Arc<Publication>> {
        let mut state = self.state();
        let last = state.ledger.last();
        if place.seen.get() != last {
            state.sleepers.remove(place.key());
            place.seen.set(last);
            state.sleepers.insert(place.key(), Arc::clone(&place.waker));
        }
        state.ledger.publication().cloned()
    }

    /// Earlier sets of a type, newest first.
    pub(super) fn history(&self, type_url: &TypeUrl) -> Vec<ResourceSet> {
        self.state().ledger.history().sets(type_url).to_vec()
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
        let vacant = state.streams == 0
            && state.ledger.publication().is_none()
            && state.lifecycle.is_settled();
        state.retired |= vacant;
        vacant
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl<K: GroupKey> Audience for Group<K> {
    fn take_outdated(&self, limit: usize, wakers: &mut Vec<Arc<Waker>>) -> bool {
        let mut state = self.state();
        for _ in 0..limit {
            if !state.has_outdated() {
                break;
            }
            let last = state.ledger.last();
            wakers.extend(state.sleepers.pop_before(last));
        }
        state.queued = state.has_outdated();
        state.queued
    }
}

impl State {
    /// Whether a stream has to be woken. Without data, this is never the case.
    fn has_outdated(&self) -> bool {
        self.ledger.publication().is_some() && self.sleepers.has_before(self.ledger.last())
    }
}

impl Place {
    pub(super) fn view(&self) -> ViewId {
        self.view
    }

    fn key(&self) -> (Generation, ViewId) {
        (self.seen.get(), self.view)
    }
}
