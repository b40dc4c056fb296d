use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt::Debug;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use portolan_core::internal::lock;
use portolan_core::{Name, TypeUrl};

use crate::contain::CLASH_OBSERVER;

/// A name for which two parts of a union have different content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Clash<'a> {
    /// The type.
    pub type_url: &'a TypeUrl,
    /// The name.
    pub name: &'a Name,
    /// The part whose resource is served. It is the first part with this name.
    pub served: &'a str,
    /// The next part with different content. Its resource is not served.
    pub hidden: &'a str,
}

/// Is notified of clashes in the unions of a [`MuxCache`](super::MuxCache). The calls run in the task of a stream,
/// without a lock, and must not block. Panics are caught.
///
/// For each clash, calls of `began` and `ended` alternate and never overlap. If a clash changes during a call, the task
/// that makes this call also reports the change afterwards. If it changes several times during one call, the observer gets only the
/// final state.
pub trait ClashObserver: Debug + Send + Sync {
    /// A clash affects a stream for the first time.
    fn began(&self, clash: &Clash<'_>);

    /// The clash does not affect any stream anymore, because it was resolved or all streams ended. Default: does
    /// nothing.
    fn ended(&self, _clash: &Clash<'_>) {}
}

/// The parts of a clash, by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Sides {
    pub(super) served: usize,
    pub(super) hidden: usize,
}

/// The clashes in a merged set. Other merged sets with the same clashes share this value.
#[derive(Debug, Default)]
pub(super) struct ClashSet {
    names: BTreeMap<Name, Sides>,
    /// Number of affected streams. Changed under the lock of [`Clashes`].
    shown: AtomicUsize,
}

impl ClashSet {
    pub(super) fn get(&self, name: &str) -> Option<Sides> {
        self.names.get(name).copied()
    }

    /// Returns a copy with these changes.
    pub(super) fn with(&self, changed: Vec<(Name, Option<Sides>)>) -> Self {
        let mut names = self.names.clone();
        for (name, sides) in changed {
            match sides {
                Some(sides) => drop(names.insert(name, sides)),
                None => drop(names.remove(&name)),
            }
        }
        Self {
            names,
            shown: AtomicUsize::default(),
        }
    }
}

/// The clashes that affect a stream, by type, sorted.
pub(super) type StreamClashes = [(TypeUrl, Arc<ClashSet>)];

/// The current clashes and their observers.
#[derive(Debug)]
pub(super) struct Clashes {
    observers: Vec<Arc<dyn ClashObserver>>,
    /// The names of the cache's parts.
    parts: Box<[Box<str>]>,
    state: Mutex<ClashesState>,
}

#[derive(Debug, Default)]
struct ClashesState {
    entries: HashMap<ClashKey, ClashEntry>,
    /// Clashes that may have to be reported.
    queue: VecDeque<ClashKey>,
    /// Whether a task is reporting changes.
    reporting: bool,
}

type ClashKey = (TypeUrl, Name, Sides);

#[derive(Debug, Default)]
struct ClashEntry {
    /// Number of clash sets with this clash that affect a stream.
    sets: usize,
    /// Whether the last report to the observers was `began`. The entry must remain until they get `ended`.
    reported: bool,
    queued: bool,
}

impl Clashes {
    pub(super) fn new(observers: Vec<Arc<dyn ClashObserver>>, parts: Box<[Box<str>]>) -> Self {
        Self {
            observers,
            parts,
            state: Mutex::default(),
        }
    }

    /// Updates the clashes that affect a stream. Costs O(types), and additionally O(clashes) if a clash set starts or
    /// stops affecting streams.
    pub(super) fn change(&self, before: &StreamClashes, after: &StreamClashes) {
        let same = before.len() == after.len()
            && before
                .iter()
                .zip(after)
                .all(|(a, b)| Arc::ptr_eq(&a.1, &b.1));
        if self.observers.is_empty() || same {
            return;
        }
        let mut state = lock(&self.state);
        // In this order, so that a clash in both does not end.
        after.iter().for_each(|(url, set)| state.show(url, set));
        before.iter().for_each(|(url, set)| state.hide(url, set));
        if std::mem::replace(&mut state.reporting, true) {
            return;
        }
        drop(state);
        while let Some((key, begins)) = self.next() {
            self.report(&key, begins);
        }
    }

    /// Whether there are no clashes and no pending reports.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        let state = lock(&self.state);
        state.entries.is_empty() && state.queue.is_empty() && !state.reporting
    }

    /// The next change to report. If there is none, the caller stops reporting.
    fn next(&self) -> Option<(ClashKey, bool)> {
        let mut state = lock(&self.state);
        let next = state.next();
        state.reporting = next.is_some();
        next
    }

    fn report(&self, (type_url, name, sides): &ClashKey, begins: bool) {
        let clash = Clash {
            type_url,
            name,
            served: &self.parts[sides.served],
            hidden: &self.parts[sides.hidden],
        };
        for observer in &self.observers {
            CLASH_OBSERVER.contain(|| {
                if begins {
                    observer.began(&clash)
                } else {
                    observer.ended(&clash)
                }
            });
        }
    }
}

impl ClashesState {
    fn show(&mut self, url: &TypeUrl, set: &ClashSet) {
        if set.shown.fetch_add(1, Ordering::Relaxed) == 0 {
            self.count(url, set, |sets| *sets += 1);
        }
    }

    fn hide(&mut self, url: &TypeUrl, set: &ClashSet) {
        if set.shown.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.count(url, set, |sets| *sets -= 1);
        }
    }

    fn count(&mut self, url: &TypeUrl, set: &ClashSet, change: impl Fn(&mut usize)) {
        for (name, sides) in &set.names {
            let key = (url.clone(), name.clone(), *sides);
            let entry = self.entries.entry(key.clone()).or_default();
            change(&mut entry.sets);
            if !entry.queued {
                entry.queued = true;
                self.queue.push_back(key);
            }
        }
    }

    fn next(&mut self) -> Option<(ClashKey, bool)> {
        loop {
            let key = self.queue.pop_front()?;
            let entry = self.entries.get_mut(&key)?;
            entry.queued = false;
            let continues = entry.sets > 0;
            let is_change = std::mem::replace(&mut entry.reported, continues) != continues;
            if !continues {
                self.entries.remove(&key);
            }
            if is_change {
                return Some((key, continues));
            }
        }
    }
}
