use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;
use std::{fmt, iter};

use portolan_core::internal::{LogLimit, lock};
use portolan_core::{
    GroupKey, Lookup, Name, Published, Resource, Snapshot, SnapshotBuilder, TypeUrl,
};

use super::limits::OnDemandLimits;
use super::names::Names;
use super::resolution::{RequestedName, Resolution, Step, Ticket};
use crate::SnapshotCacheWriter;
use crate::contain::WAKER;

#[cfg(test)]
mod tests;

/// Number of names that are processed before the lock is released for others. A client can subscribe to very many names at
/// once.
const LOCKED_NAMES: usize = 16;

/// Number of names in one publication. A large one would be repeated for each resolution that ends in the meantime.
const PUBLISHED_NAMES: usize = 256;

/// The state that the handles of a cache share.
///
/// The published snapshots are derived only from this state. Each change of the state is followed by publishing the
/// affected names in their current state. If two threads publish at once, the slower one reads the state again, even if
/// the faster one changed nothing. No thread waits for the publication of another one.
pub(super) struct OnDemandStore<K: GroupKey> {
    published: SnapshotCacheWriter<K>,
    types: BTreeSet<TypeUrl>,
    /// The base of groups without one of their own.
    fallback: Option<Snapshot>,
    state: Mutex<OnDemandState<K>>,
    turnstile: Mutex<()>,
    resolver: Mutex<Option<Waker>>,
    log_limit: Mutex<LogLimit>,
}

struct OnDemandState<K: GroupKey> {
    names: Names<K>,
    bases: BTreeMap<K, Snapshot>,
    /// The number of open streams of each group. Only a group with an entry gets the fallback, so that the others can be freed.
    views: BTreeMap<K, usize>,
    /// The groups whose base is not published yet, with the number of its change. Every thread that publishes for such a
    /// group includes the new base, because the entries of `names` do not fit the former one.
    rebased: BTreeMap<K, u64>,
    base_changes: u64,
}

impl<K: GroupKey> OnDemandState<K> {
    fn mark_rebased(&mut self, group: &K) {
        self.base_changes += 1;
        self.rebased.insert(group.clone(), self.base_changes);
    }
}

impl<K: GroupKey> OnDemandStore<K> {
    pub(super) fn new(
        published: SnapshotCacheWriter<K>,
        types: BTreeSet<TypeUrl>,
        fallback: Option<Snapshot>,
        limits: OnDemandLimits,
    ) -> Self {
        Self {
            published,
            types,
            fallback,
            state: Mutex::new(OnDemandState {
                names: Names::new(limits),
                bases: BTreeMap::new(),
                views: BTreeMap::new(),
                rebased: BTreeMap::new(),
                base_changes: 0,
            }),
            turnstile: Mutex::default(),
            resolver: Mutex::default(),
            log_limit: Mutex::default(),
        }
    }

    pub(super) fn resolves(&self, type_url: &TypeUrl) -> bool {
        self.types.contains(type_url)
    }

    pub(super) fn published(&self) -> &SnapshotCacheWriter<K> {
        &self.published
    }

    pub(super) fn joined(&self, group: &K) {
        let mut state = self.state();
        let views = state.views.entry(group.clone()).or_default();
        *views += 1;
        if *views == 1 {
            self.reconcile_fallback(state, group);
        }
    }

    pub(super) fn left(&self, group: &K) {
        let mut state = self.state();
        let views = state.views.get_mut(group);
        let is_last = views.is_some_and(|views| {
            *views -= 1;
            *views == 0
        });
        if is_last {
            state.views.remove(group);
            self.reconcile_fallback(state, group);
        }
    }

    /// Changes the subscription of a stream in the group. Afterwards, the snapshot lacks an added name only if it is missing.
    pub(super) fn subscription_changed(
        &self,
        group: &K,
        url: &TypeUrl,
        added: &[&Name],
        removed: &[&Name],
    ) {
        let of = |name: &Name| RequestedName::new(group.clone(), url.clone(), name.clone());
        let mut changed = Vec::new();
        let mut evicted: BTreeMap<K, Vec<_>> = BTreeMap::new();
        for names in removed.chunks(LOCKED_NAMES) {
            let mut state = self.state();
            for name in names {
                match state.names.unsubscribe(&of(name)) {
                    Some((owner, keys)) if owner == *group => changed.extend(keys),
                    Some((owner, keys)) => evicted.entry(owner).or_default().extend(keys),
                    None => {}
                }
            }
        }
        let mut is_rebased = false;
        for names in added.chunks(LOCKED_NAMES) {
            let mut state = self.state();
            is_rebased |= state.rebased.contains_key(group);
            for name in names {
                let in_base = self.is_in_base(&state, group, url, name);
                changed.extend(state.names.subscribe(of(name), in_base));
            }
        }
        // The new names were checked against a base that is not published yet, and the stream is about to load.
        if is_rebased {
            self.reconcile(group, &[]);
        }
        for keys in changed.chunks(PUBLISHED_NAMES) {
            self.publish(group, keys);
        }
        for (owner, keys) in &evicted {
            for keys in keys.chunks(PUBLISHED_NAMES) {
                self.publish(owner, keys);
            }
        }
        self.wake();
    }

    pub(super) fn base(&self, group: &K) -> Option<Snapshot> {
        self.state().bases.get(group).cloned()
    }

    pub(super) fn set_base(&self, group: &K, base: Snapshot) -> Published {
        let before = self.published.generation(group);
        let former = self.replace_base(group, Some(base));
        drop(former);
        self.wake();
        // Another thread may publish the base first.
        match self.reconcile(group, &[]).map(Published::generation) {
            Some(after) if Some(after) != before => Published::Changed(after),
            _ => Published::Unchanged(before.unwrap_or_default()),
        }
    }

    pub(super) fn clear_base(&self, group: &K) {
        let former = self.replace_base(group, None);
        drop(former);
        self.wake();
        self.reconcile(group, &[]);
    }

    pub(super) fn revise(&self, requested: &RequestedName<K>, resolution: Resolution) -> bool {
        let changed = self.state().names.revise(requested, resolution);
        let is_requested = changed.is_some();
        self.publish(&requested.group, &changed.unwrap_or_default());
        self.wake();
        is_requested
    }

    /// Marks the selected names as outdated. `is_selected` is the user's code, so it runs without the lock.
    pub(super) fn resolve_again(&self, is_selected: &mut dyn FnMut(&RequestedName<K>) -> bool) {
        // A name that is requested from here on is resolved after the change in any case.
        let end = Bound::Included(self.state().names.begin_change());
        let mut start = Bound::Unbounded;
        loop {
            let state = self.state();
            let names = state.names.requested((start, end));
            let names: Vec<_> = names.take(LOCKED_NAMES).collect();
            drop(state);
            let Some((last, _)) = names.last() else {
                return;
            };
            start = Bound::Excluded(*last);
            for (ticket, selectors) in names {
                let Some(requested) = selectors.iter().find(|name| is_selected(name)) else {
                    continue;
                };
                let changed = self.state().names.mark_outdated(ticket);
                self.publish(&requested.group, &changed);
            }
            self.wake();
        }
    }

    pub(super) fn register(&self, waker: Waker) {
        *lock(&self.resolver) = Some(waker);
    }

    pub(super) fn next(&self, now: Duration) -> Option<Step<K>> {
        let mut state = self.state();
        let (step, changed) = state.names.next(now);
        let failures = state.names.take_failures();
        drop(state);
        for (group, keys) in changed {
            self.publish(&group, &keys);
        }
        failures.log(&mut lock(&self.log_limit), now);
        step
    }

    /// A stream ends many resolutions each time that it has the lock. The resolver takes more, or new names would wait for
    /// the whole request.
    pub(super) fn take_endings(&self) -> Vec<Step<K>> {
        self.state().names.take_endings(4 * LOCKED_NAMES)
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.state().names.deadline()
    }

    /// Stores results, and publishes each of their groups once. `None` is a failure of the resolver.
    pub(super) fn settle(
        &self,
        results: impl IntoIterator<Item = (Ticket, Option<Resolution>)>,
        now: Duration,
    ) {
        let mut changed: BTreeMap<K, Vec<_>> = BTreeMap::new();
        let mut state = self.state();
        state.names.set_now(now);
        for (ticket, result) in results {
            let Some(group) = state.names.group_of(ticket).cloned() else {
                continue;
            };
            changed.entry(group).or_default().extend(match result {
                Some(resolution) => state.names.answer(ticket, resolution),
                None => state.names.fail(ticket),
            });
        }
        drop(state);
        for (group, keys) in changed {
            self.publish(&group, &keys);
        }
        self.wake();
    }

    /// Whether there are no subscriptions and no published data.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        let state = self.state();
        let no_bases = state.bases.is_empty() && state.rebased.is_empty();
        no_bases && state.views.is_empty() && state.names.is_empty()
    }

    /// A mutex is not fair: a thread with many names would lock it again before a waiting thread wakes. So the waiting
    /// thread holds the turnstile.
    fn state(&self) -> MutexGuard<'_, OnDemandState<K>> {
        let _next = lock(&self.turnstile);
        lock(&self.state)
    }

    fn replace_base(&self, group: &K, base: Option<Snapshot>) -> Option<Snapshot> {
        let mut state = self.state();
        let former = match base {
            Some(base) => state.bases.insert(group.clone(), base),
            None => state.bases.remove(group),
        };
        let base = state.bases.get(group).or(self.fallback.as_ref()).cloned();
        state
            .names
            .rebase(group, |url, name| has(base.as_ref(), url, name));
        state.mark_rebased(group);
        former
    }

    fn is_in_base(&self, state: &OnDemandState<K>, group: &K, url: &TypeUrl, name: &Name) -> bool {
        has(state.bases.get(group).or(self.fallback.as_ref()), url, name)
    }

    /// Publishes or deletes the fallback, after the first stream of a group opened or the last one closed.
    fn reconcile_fallback(&self, mut state: MutexGuard<'_, OnDemandState<K>>, group: &K) {
        if self.fallback.is_some() && !state.bases.contains_key(group) {
            state.mark_rebased(group);
            drop(state);
            self.reconcile(group, &[]);
        }
    }

    fn publish(&self, group: &K, keys: &[(TypeUrl, Name)]) {
        if !keys.is_empty() {
            self.reconcile(group, keys);
        }
    }

    /// Publishes the current base of a group, and the current entries for some names. Without a base, deletes the
    /// publication and returns `None`.
    fn reconcile(&self, group: &K, keys: &[(TypeUrl, Name)]) -> Option<Published> {
        let mut base_change = None;
        let published = self.published.derive(group, |held| {
            let edited = held.and_then(|held| self.edited(group, held, keys));
            let mut base = None;
            let builder = edited.or_else(|| {
                let state = self.state();
                base_change = state.rebased.get(group).copied();
                base = self.target(&state, group).cloned();
                self.merged(&state, group)
            });
            let snapshot = builder?.build();
            Some(base.iter().fold(snapshot, Snapshot::with_urgency_of))
        });
        if let Some(base_change) = base_change {
            let mut state = self.state();
            // A base that was set in the meantime is still unpublished.
            if state.rebased.get(group) == Some(&base_change) {
                state.rebased.remove(group);
            }
        }
        published
    }

    /// The published snapshot with the current entries for some names, or `None` if its base is outdated.
    fn edited(
        &self,
        group: &K,
        held: &Snapshot,
        keys: &[(TypeUrl, Name)],
    ) -> Option<SnapshotBuilder> {
        let mut builder = held.edit();
        // The base is also checked if there are no names.
        for keys in keys
            .chunks(LOCKED_NAMES)
            .chain(keys.is_empty().then_some(keys))
        {
            let state = self.state();
            if state.rebased.contains_key(group) {
                return None;
            }
            let base = self.target(&state, group)?;
            for key in keys {
                let (url, name) = key;
                // The pending entry of an alias must not be removed before its resource is added.
                let held = state.names.held_by(group, key).iter();
                let aliased = held.filter(|held| *held != name);
                for name in iter::once(name).chain(aliased) {
                    if matches!(base.lookup(url, name), Lookup::Absent) {
                        builder.remove(url, name);
                        if let Some(entry) = state.names.at(group, url, name) {
                            put(&mut builder, entry);
                        }
                    }
                }
            }
        }
        Some(builder)
    }

    /// The base of a group with all its entries.
    fn merged(&self, state: &OnDemandState<K>, group: &K) -> Option<SnapshotBuilder> {
        let base = self.target(state, group)?;
        let mut builder = base.edit();
        for entry in state.names.all(group) {
            if matches!(base.lookup(entry.type_url(), entry.name()), Lookup::Absent) {
                put(&mut builder, entry);
            }
        }
        Some(builder)
    }

    /// The base to publish for a group. Without streams, the fallback is not published.
    fn target<'a>(&'a self, state: &'a OnDemandState<K>, group: &K) -> Option<&'a Snapshot> {
        match state.bases.get(group) {
            None if state.views.contains_key(group) => self.fallback.as_ref(),
            own => own,
        }
    }

    /// Wakes the resolver if there is a step to take. Call it without the lock after each change of `names`, or lookups would stall.
    fn wake(&self) {
        if !self.state().names.is_ready() {
            return;
        }
        let waker = lock(&self.resolver).take();
        if let Some(waker) = waker {
            WAKER.contain(|| waker.wake());
        }
    }
}

/// Whether the base contains a requested name, so that it needs no resolution.
fn has(base: Option<&Snapshot>, url: &TypeUrl, name: &Name) -> bool {
    let set = base.and_then(|base| base.set(url));
    set.is_some_and(|set| set.held(name).is_some() || set.identified_by(name).next().is_some())
}

fn put(builder: &mut SnapshotBuilder, entry: &Resource) {
    let put = builder.insert_shared(entry.clone());
    debug_assert!(put.is_ok(), "{entry:?} is a duplicate");
}

impl<K: GroupKey> fmt::Debug for OnDemandStore<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("published", &self.published)
            .field("types", &self.types)
            .finish_non_exhaustive()
    }
}
