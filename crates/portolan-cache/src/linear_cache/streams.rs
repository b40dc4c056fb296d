use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use foldhash::fast::FixedState;
use portolan_core::internal::lock;
use portolan_core::{Generation, Name, Publication, Resource, ResourceSet, ViewId};

use super::watched_names::Watched;
use crate::contain::WAKER;
use crate::head::Head;
use crate::wake_queue::Audience;

/// Maximum number of changed names for which the streams with a subscription are looked up. A larger publication wakes
/// all streams.
pub(super) const MAX_NAMED: usize = 1_024;

/// Number of changes after which a stream is woken even if none of them affects it. Otherwise, it would keep its last
/// set in memory, with all outdated resources. This happens after one to two times as many changes. If there are more
/// streams than this, their number applies instead, so that each change wakes at most one additional stream on average.
pub(super) const MAX_BEHIND: usize = 8_192;

/// Maximum number of names that are added or removed under one lock.
const SLICE: usize = 64;

/// The published data of the cache and its streams.
///
/// Under the lock, there are only map operations and pointer moves. Wakers and destructors run without it.
#[derive(Debug, Default)]
pub(super) struct Streams(Mutex<StreamsState>);

#[derive(Debug, Default)]
struct StreamsState {
    head: Head,
    /// Clients cannot choose the ids, so a fast hash is sufficient.
    entries: HashMap<ViewId, LinearStream, FixedState>,
    /// Streams that are affected by every change.
    broad: Sleepers,
    /// Streams that are affected by changes of their subscribed names.
    narrow: Sleepers,
    /// All `narrow` streams that loaded before this generation have to be woken, after a large change or by `MAX_BEHIND`.
    floor: Generation,
    watched: Watched,
    behind: Behind,
    /// The kind of streams to wake next. The kinds alternate, so that none of them delays another.
    kind: Kind,
    /// Whether the streams are queued for the announcer, or about to be. Only `take_outdated` resets it.
    queued: bool,
}

#[derive(Debug)]
struct LinearStream {
    /// The newest generation when the stream last loaded, or when it was opened.
    seen: Generation,
    waker: Arc<Waker>,
    broad: bool,
}

/// The changed names since the publication `mark`. At `MAX_BEHIND`, `mark` becomes the `floor`, and the count restarts.
#[derive(Debug, Default)]
struct Behind {
    mark: Generation,
    changes: usize,
}

#[derive(Clone, Copy, Debug, Default)]
enum Kind {
    #[default]
    Broad,
    Behind,
    Watching,
}

/// The changes of a publication. A surplus identifier costs a wake-up, but a missing one leaves its subscribers outdated.
#[derive(Debug)]
pub(super) enum Changed {
    /// Names, aliases and globs of the changed resources, before and after the change.
    Identifiers(BTreeSet<Name>),
    Everything,
}

impl Changed {
    pub(super) fn between(old: &ResourceSet, new: &ResourceSet) -> Self {
        let diff = new.diff_from(old);
        let retimed = diff.retimed().iter().map(Resource::name);
        let names = diff.names().chain(retimed);
        if names.clone().count() > MAX_NAMED {
            return Self::Everything;
        }
        let before = names.clone().filter_map(|name| old.get(name));
        let resources = before.chain(diff.upserts());
        let others = resources.flat_map(Resource::other_identifiers);
        Self::Identifiers(names.chain(others).cloned().collect())
    }
}

impl Streams {
    pub(super) fn len(&self) -> usize {
        self.state().entries.len()
    }

    pub(super) fn head(&self) -> Head {
        self.state().head.clone()
    }

    /// Replaces the head. The caller must ensure that it has not changed since `next` was prepared. Returns whether
    /// the caller has to queue the streams for the announcer.
    pub(super) fn replace(&self, next: Head, changed: Changed) -> bool {
        let mut state = self.state();
        let former = mem::replace(&mut state.head, next);
        let last = state.head.last();
        state.note(&changed, last);
        let enqueue = !state.queued && state.has_outdated();
        state.queued |= enqueue;
        drop(state);
        drop((former, changed));
        enqueue
    }

    /// Deletes the data and returns it. Streams stay open and are not woken.
    pub(super) fn clear(&self) -> Head {
        let mut state = self.state();
        let cleared = Head::starting_after(state.head.last());
        mem::replace(&mut state.head, cleared)
    }

    pub(super) fn join(&self, view: ViewId, waker: Arc<Waker>) {
        let mut state = self.state();
        let seen = state.head.last();
        state.narrow.insert((seen, view), Arc::clone(&waker));
        let broad = false;
        state
            .entries
            .insert(view, LinearStream { seen, waker, broad });
    }

    pub(super) fn leave(&self, view: ViewId) {
        let mut state = self.state();
        let waker = state.remove_sleeper(view);
        let entry = state.entries.remove(&view);
        drop(state);
        drop((waker, entry));
    }

    /// Returns the newest publication, and marks the stream as up to date. Both happen under one lock, so that no later
    /// publication is missed.
    pub(super) fn load(&self, view: ViewId) -> Option<Arc<Publication>> {
        let mut state = self.state();
        let last = state.head.last();
        if state
            .entries
            .get(&view)
            .is_some_and(|entry| entry.seen != last)
        {
            state.remove_sleeper(view);
            state.add_sleeper(view, |entry| entry.seen = last);
        }
        state.head.publication().cloned()
    }

    /// Wakes the stream when one of these names changes.
    pub(super) fn watch(&self, view: ViewId, names: &[Name]) {
        for names in names.chunks(SLICE) {
            let mut state = self.state();
            names.iter().for_each(|name| state.watched.add(name, view));
        }
    }

    /// Stops waking the stream for changes of these names.
    pub(super) fn unwatch(&self, view: ViewId, names: &[Name]) {
        for names in names.chunks(SLICE) {
            let mut state = self.state();
            names
                .iter()
                .for_each(|name| state.watched.remove(name, view));
        }
    }

    /// Sets whether every change wakes the stream.
    pub(super) fn set_broad(&self, view: ViewId, broad: bool) {
        let mut state = self.state();
        if state.remove_sleeper(view).is_some() {
            state.add_sleeper(view, |entry| entry.broad = broad);
        } else if let Some(entry) = state.entries.get_mut(&view) {
            entry.broad = broad;
        }
    }

    /// Wakes a stream that has not loaded the newest publication, because a name may have changed before the stream
    /// subscribed to it.
    pub(super) fn catch_up(&self, view: ViewId) {
        let mut state = self.state();
        let last = state.head.last();
        let is_behind = state
            .entries
            .get(&view)
            .is_some_and(|entry| entry.seen < last);
        let waker = if is_behind && state.head.publication().is_some() {
            state.remove_sleeper(view)
        } else {
            None
        };
        drop(state);
        if let Some(waker) = waker {
            WAKER.contain(move || waker.wake_by_ref());
        }
    }

    #[cfg(test)]
    pub(super) fn is_vacant(&self) -> bool {
        let state = self.state();
        state.entries.is_empty()
            && state.broad.is_empty()
            && state.narrow.is_empty()
            && state.watched.is_empty()
    }

    #[cfg(test)]
    pub(super) fn watches_nothing(&self) -> bool {
        self.state().watched.is_empty()
    }

    fn state(&self) -> MutexGuard<'_, StreamsState> {
        lock(&self.0)
    }
}

impl Audience for Streams {
    fn take_outdated(&self, limit: usize, wakers: &mut Vec<Arc<Waker>>) -> bool {
        let mut state = self.state();
        for _ in 0..limit {
            if !state.has_outdated() {
                break;
            }
            wakers.extend(state.next_outdated());
        }
        state.queued = state.has_outdated();
        state.queued
    }
}

impl StreamsState {
    /// Records the changes of the newest publication.
    fn note(&mut self, changed: &Changed, last: Generation) {
        match changed {
            Changed::Everything => {
                self.floor = last;
                self.behind = Behind::since(last);
            }
            Changed::Identifiers(identifiers) => {
                identifiers
                    .iter()
                    .for_each(|identifier| self.watched.change(identifier, last));
                self.behind.changes += identifiers.len();
            }
        }
        if self.behind.changes >= MAX_BEHIND.max(self.entries.len()) {
            self.floor = self.floor.max(self.behind.mark);
            self.behind = Behind::since(last);
        }
    }

    /// Whether a stream may be outdated. Without data, no stream is.
    fn has_outdated(&self) -> bool {
        self.head.publication().is_some()
            && (self.broad.has_before(self.head.last())
                || self.narrow.has_before(self.floor)
                || self.watched.has_queued())
    }

    /// Returns the waker of the next outdated stream. May also return `None` after checking a stream that is up to
    /// date.
    fn next_outdated(&mut self) -> Option<Arc<Waker>> {
        // Each `Kind` has one turn.
        for _ in 0..3 {
            self.kind = self.kind.next();
            match self.kind {
                Kind::Broad if self.broad.has_before(self.head.last()) => {
                    return self.broad.pop_before(self.head.last());
                }
                Kind::Behind if self.narrow.has_before(self.floor) => {
                    return self.narrow.pop_before(self.floor);
                }
                Kind::Watching if self.watched.has_queued() => {
                    let (view, changed) = self.watched.visit()?;
                    let entry = self.entries.get(&view)?;
                    return if entry.seen < changed {
                        self.narrow.remove((entry.seen, view))
                    } else {
                        None
                    };
                }
                _ => {}
            }
        }
        None
    }

    /// Removes a stream from the ones to wake, unless it was already woken since it last loaded.
    fn remove_sleeper(&mut self, view: ViewId) -> Option<Arc<Waker>> {
        let entry = self.entries.get(&view)?;
        let key = (entry.seen, view);
        let broad = entry.broad;
        self.sleepers(broad).remove(key)
    }

    /// Changes the entry of a stream, and adds the stream to the ones to wake.
    fn add_sleeper(&mut self, view: ViewId, change: impl FnOnce(&mut LinearStream)) {
        let Some(entry) = self.entries.get_mut(&view) else {
            return;
        };
        change(entry);
        let key = (entry.seen, view);
        let broad = entry.broad;
        let waker = Arc::clone(&entry.waker);
        self.sleepers(broad).insert(key, waker);
    }

    fn sleepers(&mut self, broad: bool) -> &mut Sleepers {
        if broad {
            &mut self.broad
        } else {
            &mut self.narrow
        }
    }
}

impl Behind {
    fn since(mark: Generation) -> Self {
        Self { mark, changes: 0 }
    }
}

impl Kind {
    fn next(self) -> Self {
        match self {
            Self::Broad => Self::Behind,
            Self::Behind => Self::Watching,
            Self::Watching => Self::Broad,
        }
    }
}

/// The streams that were not woken since they last loaded, ordered by the generation at that time. Other streams were
/// woken and will load.
#[derive(Debug, Default)]
struct Sleepers(BTreeMap<(Generation, ViewId), Arc<Waker>>);

impl Sleepers {
    fn insert(&mut self, key: (Generation, ViewId), waker: Arc<Waker>) {
        self.0.insert(key, waker);
    }

    fn remove(&mut self, key: (Generation, ViewId)) -> Option<Arc<Waker>> {
        self.0.remove(&key)
    }

    /// Whether a stream last loaded before `generation`.
    fn has_before(&self, generation: Generation) -> bool {
        let first = self.0.first_key_value();
        first.is_some_and(|(&(seen, _), _)| seen < generation)
    }

    /// Removes the stream with the oldest load, if this was before `generation`.
    fn pop_before(&mut self, generation: Generation) -> Option<Arc<Waker>> {
        let first = self.0.first_entry();
        let first = first.filter(|entry| entry.key().0 < generation)?;
        Some(first.remove())
    }

    #[cfg(test)]
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
