use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::sync::{Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use portolan_core::{
    Generation, GroupKey, Lookup, Name, Published, Resource, Snapshot, SnapshotBuilder, TypeUrl,
};

use super::limits::OnDemandLimits;
use super::names::Names;
use super::resolution::{RequestedName, Resolution};
use super::resolutions::{Step, Ticket};
use crate::SnapshotCacheWriter;
use crate::contain::contain;
use crate::lock::lock;

/// Number of names that are processed before the lock is released for others. A client can subscribe to very many names at
/// once.
const LOCKED_NAMES: usize = 16;

/// Number of names in one publication. A large one would be repeated for each resolution that ends in the meantime.
const PUBLISHED_NAMES: usize = 256;

/// The state that the handles of a cache share.
///
/// The published snapshots are derived only from this state. Each change of the state is followed by publishing the
/// affected names in their current state. If two changes happen at once, the update of the snapshot is repeated.
pub(super) struct Store<K: GroupKey> {
    published: SnapshotCacheWriter<K>,
    types: BTreeSet<TypeUrl>,
    /// The base of groups without one of their own.
    fallback: Option<Snapshot>,
    state: Mutex<State<K>>,
    turnstile: Mutex<()>,
    resolver: Mutex<Option<Waker>>,
}

struct State<K: GroupKey> {
    names: Names<K>,
    bases: BTreeMap<K, Snapshot>,
    views: BTreeMap<K, usize>,
}

/// The group has no base.
struct NoBase;

impl<K: GroupKey> Store<K> {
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
            state: Mutex::new(State {
                names: Names::new(limits),
                bases: BTreeMap::new(),
                views: BTreeMap::new(),
            }),
            turnstile: Mutex::default(),
            resolver: Mutex::default(),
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
        let is_first = *views == 1;
        drop(state);
        if is_first && self.fallback.is_some() {
            self.reconcile(group);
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
        }
        drop(state);
        if is_last && self.fallback.is_some() {
            self.reconcile(group);
        }
    }

    /// Changes the subscription of a stream in the group.
    pub(super) fn subscription_changed(
        &self,
        group: &K,
        url: &TypeUrl,
        added: &[&Name],
        removed: &[&Name],
    ) {
        let of = |name: &Name| RequestedName::new(group.clone(), url.clone(), name.clone());
        let mut changed = Vec::new();
        for names in removed.chunks(LOCKED_NAMES) {
            let mut state = self.state();
            for name in names {
                changed.extend(state.names.unsubscribe(&of(name)));
            }
        }
        for names in added.chunks(LOCKED_NAMES) {
            let mut state = self.state();
            for name in names {
                let in_base = self.is_in_base(&state, group, url, name);
                changed.extend(state.names.subscribe(of(name), in_base));
            }
        }
        for keys in changed.chunks(PUBLISHED_NAMES) {
            self.publish(group, keys);
        }
        self.wake();
    }

    pub(super) fn base(&self, group: &K) -> Option<Snapshot> {
        self.state().bases.get(group).cloned()
    }

    pub(super) fn set_base(&self, group: &K, base: Snapshot) -> Published {
        let former = self.replace_base(group, Some(base));
        drop(former);
        self.wake();
        self.publish_whole(group)
    }

    pub(super) fn clear_base(&self, group: &K) {
        let former = self.replace_base(group, None);
        drop(former);
        self.wake();
        self.reconcile(group);
    }

    pub(super) fn revise(&self, requested: &RequestedName<K>, resolution: Resolution) -> bool {
        let changed = self.state().names.revise(requested, resolution);
        let is_requested = changed.is_some();
        self.publish(&requested.group, &changed.unwrap_or_default());
        self.wake();
        is_requested
    }

    pub(super) fn register(&self, waker: Waker) {
        *lock(&self.resolver) = Some(waker);
    }

    pub(super) fn next(&self, now: Duration) -> Option<Step<K>> {
        let (step, changed) = self.state().names.next(now);
        for (group, keys) in changed {
            self.publish(&group, &keys);
        }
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
        state.bases.is_empty() && state.views.is_empty() && state.names.is_empty()
    }

    /// A mutex is not fair: a thread with many names would lock it again before a waiting thread wakes. So the waiting
    /// thread holds the turnstile.
    fn state(&self) -> MutexGuard<'_, State<K>> {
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
        former
    }

    fn is_in_base(&self, state: &State<K>, group: &K, url: &TypeUrl, name: &Name) -> bool {
        has(state.bases.get(group).or(self.fallback.as_ref()), url, name)
    }

    /// Publishes the current entries for some names of a group, if the group has a publication.
    fn publish(&self, group: &K, keys: &[(TypeUrl, Name)]) {
        if keys.is_empty() {
            return;
        }
        let edit = |builder: &mut SnapshotBuilder| {
            for keys in keys.chunks(LOCKED_NAMES) {
                let state = self.state();
                let base = state.bases.get(group).or(self.fallback.as_ref());
                for (url, name) in keys {
                    let of_base = base.map(|base| base.lookup(url, name));
                    if matches!(of_base, Some(Lookup::Present(_) | Lookup::Error(_))) {
                        continue;
                    }
                    builder.remove(url, name);
                    if let Some(entry) = state.names.at(group, url, name) {
                        put(builder, entry);
                    }
                }
            }
            Ok::<(), Infallible>(())
        };
        let Ok(_) = self.published.update(group, edit);
    }

    /// Publishes the base of a group with all resolved entries.
    fn publish_whole(&self, group: &K) -> Published {
        let edit = |builder: &mut SnapshotBuilder| {
            *builder = self.merged(group).ok_or(NoBase)?;
            Ok(())
        };
        for _ in 0..2 {
            match self.published.update(group, edit) {
                Ok(Some(published)) => return published,
                Err(NoBase) => break,
                // The second iteration adds changes that happened before the group had a publication.
                Ok(None) => {
                    let Some(first) = self.merged(group) else {
                        break;
                    };
                    let _ = self.published.set(group, first.build());
                }
            }
        }
        Published::Unchanged(Generation::default())
    }

    fn merged(&self, group: &K) -> Option<SnapshotBuilder> {
        let state = self.state();
        let base = self.target(&state, group)?;
        let mut builder = base.edit();
        for entry in state.names.all(group) {
            if matches!(base.lookup(entry.type_url(), entry.name()), Lookup::Absent) {
                put(&mut builder, entry);
            }
        }
        Some(builder)
    }

    /// The base to publish for a group. Without streams, the fallback is not published.
    fn target<'a>(&'a self, state: &'a State<K>, group: &K) -> Option<&'a Snapshot> {
        match state.bases.get(group) {
            None if state.views.contains_key(group) => self.fallback.as_ref(),
            own => own,
        }
    }

    /// Publishes the base of a group, or deletes its publication if there is none.
    fn reconcile(&self, group: &K) {
        loop {
            let has_target = || self.target(&self.state(), group).is_some();
            if has_target() {
                let _ = self.publish_whole(group);
                return;
            }
            self.published.clear(group);
            // A stream that joined in the meantime may have seen the publication before it was deleted.
            if !has_target() {
                return;
            }
        }
    }

    /// Wakes the resolver if there is a step to take.
    fn wake(&self) {
        if !self.state().names.is_ready() {
            return;
        }
        let waker = lock(&self.resolver).take();
        if let Some(waker) = waker {
            contain(|| waker.wake());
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

impl<K: GroupKey> fmt::Debug for Store<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("published", &self.published)
            .field("types", &self.types)
            .finish_non_exhaustive()
    }
}
