use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use portolan_core::{Generation, Name, Publication, TypeUrl};

/// The index of an entry. A later stream can get the same one.
pub(super) type Slot = usize;

/// The streams of a group by their subscriptions, and the changes whose streams are not woken yet.
///
/// The queue is in the order of publications. So each stream that a publication before its first entry affects was woken,
/// and the others need nothing up to [that publication](Self::announced).
#[derive(Debug, Default)]
pub(super) struct Subscribers {
    /// There are few types, so comparisons are cheaper than a hash of the long URL. The box keeps the nodes small.
    types: BTreeMap<TypeUrl, Box<OfType>>,
    queue: VecDeque<Queued>,
    /// Whether the queue has an entry for all streams.
    has_everything: bool,
}

#[derive(Debug, Default)]
struct OfType {
    /// The streams that every change of the type affects.
    all: Watchers,
    names: HashMap<Name, Watchers>,
}

#[derive(Debug, Default)]
struct Watchers {
    slots: BTreeSet<Slot>,
    /// The last publication that affected them.
    changed: Generation,
    /// Whether the queue has an entry for them that has not started. It then covers further changes, which limits the queue.
    is_queued: bool,
}

#[derive(Debug)]
struct Queued {
    /// A type, with or without a name. `None` stands for all streams.
    subject: Option<(TypeUrl, Option<Name>)>,
    /// The publication before the change, unless it was deleted.
    before: Option<Arc<Publication>>,
    /// The last stream that this entry has yielded. It can miss a later subscriber, for which `StreamTable::catch_up` makes up.
    visited: Option<Slot>,
}

/// The next step of the queue. The caller repeats `visit`, and wakes each outdated stream before it releases the lock.
///
/// After `Done`, or after `Everything` once no sleeping stream is outdated, it must call `pop` under the same lock. An earlier `pop` is a
/// false ACK, and a further `visit` after `Done` restarts the entry. The first `visit` of an entry clears `is_queued`, because the entry
/// never returns to a slot. Only `pop` clears `has_everything`.
#[derive(Debug)]
pub(super) enum Visit {
    /// A stream is outdated unless it has loaded this publication.
    Stream(Slot, Generation),
    /// The entry is for all streams.
    Everything,
    /// The entry has no further stream.
    Done,
}

impl Subscribers {
    /// Adds a subscription to a name, or without a name to the whole type.
    pub(super) fn add(&mut self, url: &TypeUrl, name: Option<&Name>, slot: Slot) {
        let of_type = self.types.entry(url.clone()).or_default();
        let watchers = match name {
            Some(name) => of_type.names.entry(name.clone()).or_default(),
            None => &mut of_type.all,
        };
        watchers.slots.insert(slot);
    }

    pub(super) fn remove(&mut self, url: &TypeUrl, name: Option<&Name>, slot: Slot) {
        let Some(of_type) = self.types.get_mut(url) else {
            return;
        };
        let is_last = of_type.watchers(name).is_some_and(|watchers| {
            watchers.slots.remove(&slot);
            watchers.slots.is_empty()
        });
        if is_last && let Some(name) = name {
            of_type.names.remove(name);
        }
        if of_type.names.is_empty() && of_type.all.slots.is_empty() {
            self.types.remove(url);
        }
    }

    /// Queues the subscribers of the identifiers that changed between `before` and the publication `changed`.
    pub(super) fn change(
        &mut self,
        (url, names): &(TypeUrl, Vec<Name>),
        before: Option<&Arc<Publication>>,
        changed: Generation,
    ) {
        let Some(of_type) = self.types.get_mut(url) else {
            return;
        };
        let names = if of_type.names.is_empty() {
            &[]
        } else {
            &names[..]
        };
        for name in names.iter().map(Some).chain([None]) {
            let watchers = of_type.watchers(name);
            let Some(watchers) = watchers.filter(|watchers| !watchers.slots.is_empty()) else {
                continue;
            };
            watchers.changed = changed;
            if !std::mem::replace(&mut watchers.is_queued, true) {
                self.queue.push_back(Queued {
                    subject: Some((url.clone(), name.cloned())),
                    before: before.cloned(),
                    visited: None,
                });
            }
        }
    }

    /// Queues all streams. A running pass needs no second entry: it has no cursor, and each step compares the sleeping streams with
    /// `StreamTable::everything`, which the caller has raised. The pass therefore returns to the streams that it has already woken.
    pub(super) fn change_everything(&mut self, before: Option<&Arc<Publication>>) {
        if !std::mem::replace(&mut self.has_everything, true) {
            self.queue.push_back(Queued {
                subject: None,
                before: before.cloned(),
                visited: None,
            });
        }
    }

    /// Removes the publications from the queue, because the data of the group was deleted.
    pub(super) fn take_publications(&mut self) -> Vec<Arc<Publication>> {
        let entries = self.queue.iter_mut();
        entries.filter_map(|entry| entry.before.take()).collect()
    }

    /// The newest publication for which all affected streams were woken. Sleeping streams count as up to date with it, so an older result
    /// only prolongs a wait, but a newer one is a false ACK.
    pub(super) fn announced<'a>(
        &'a self,
        current: Option<&'a Arc<Publication>>,
    ) -> Option<&'a Arc<Publication>> {
        self.queue
            .front()
            .map_or(current, |first| first.before.as_ref())
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Advances the first entry of the queue.
    pub(super) fn visit(&mut self) -> Visit {
        let Some(first) = self.queue.front_mut() else {
            return Visit::Done;
        };
        let Some((url, name)) = &first.subject else {
            return Visit::Everything;
        };
        let of_type = self.types.get_mut(url);
        let Some(watchers) = of_type.and_then(|of_type| of_type.watchers(name.as_ref())) else {
            return Visit::Done;
        };
        // A further change needs the streams that this entry has passed.
        watchers.is_queued &= first.visited.is_some();
        let after = first.visited.map_or(Unbounded, Excluded);
        first.visited = watchers.slots.range((after, Unbounded)).next().copied();
        let visit = |slot| Visit::Stream(slot, watchers.changed);
        first.visited.map_or(Visit::Done, visit)
    }

    /// Removes the first entry. Returns its publication, so that the caller can drop it without a lock.
    pub(super) fn pop(&mut self) -> Option<Arc<Publication>> {
        let first = self.queue.pop_front()?;
        self.has_everything &= first.subject.is_some();
        first.before
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.types.is_empty() && self.queue.is_empty()
    }
}

impl OfType {
    fn watchers(&mut self, name: Option<&Name>) -> Option<&mut Watchers> {
        match name {
            Some(name) => self.names.get_mut(name),
            None => Some(&mut self.all),
        }
    }
}
