//! Reconstructs the resources of a reconnecting client as a set, for comparison with the published one.
//!
//! A resource is pending in this set if the server does not know the client's version of it. The client keeps the resource
//! until the server replaces or removes it, and its references are unknown.

use alloc::vec::Vec;

use portolan_core::{Name, Resource, ResourceSet, ResourceSetEdit};

use crate::client::TypeState;
use crate::response::version;

/// By how many names a client may exceed the largest known set. Each unknown name costs a hash and several lookups in
/// each turn of a transition, and a client can invent them.
const MAX_SURPLUS: usize = 4096;

/// Whether the client lists so many names that its resources count as unknown.
pub(super) fn is_implausible(state: &TypeState, to: &ResourceSet, history: &[ResourceSet]) -> bool {
    let largest = history
        .iter()
        .map(ResourceSet::len)
        .fold(to.len(), usize::max);
    let listed = state.delivered.claimed_versions().count();
    listed.max(state.subscription.len()) > largest + MAX_SURPLUS
}

/// The information from which the client's resources of one type are reconstructed.
pub(super) struct Holdings<'a> {
    pub(super) state: &'a TypeState,
    /// The published set.
    pub(super) to: &'a ResourceSet,
    /// Earlier sets, newest first.
    pub(super) history: &'a [ResourceSet],
    /// Resources that are new to the client unless it has them already, even if it has not subscribed to them yet. Other
    /// resources to which it may subscribe later do not affect the transition.
    pub(super) new: &'a [Name],
    /// The set that the server permitted at the end of the previous stream, if it is known.
    pub(super) permitted: Option<ResourceSet>,
}

impl Holdings<'_> {
    /// The client's resources according to the names and versions in its first request.
    pub(super) fn claimed(&self) -> ResourceSet {
        let (state, to) = (self.state, self.to);
        let mut edit = to.edit();
        // Resources of an unordered type have no references, so only their removal matters.
        let only_gone = state.resource_type.unordered();
        for (name, version) in state.delivered.unlike(to, &state.subscription) {
            let Some(version) = version else {
                if !only_gone {
                    edit.remove(name.clone());
                }
                continue;
            };
            let held = |set: &ResourceSet| {
                let held = set.get(name);
                held.filter(|held| held.version() == version).cloned()
            };
            if held(to).is_some() || (only_gone && to.contains(name)) {
                continue;
            }
            match self.history.iter().find_map(held) {
                Some(former) => {
                    edit.upsert(former);
                }
                None => put_pending(state, name, &mut edit),
            }
        }
        if !only_gone {
            for name in self.new {
                if !state.delivered.claims(name) {
                    edit.remove(name.clone());
                }
            }
            self.keep_unclaimed(&mut edit);
        }
        self.shared(edit.finish())
    }

    /// Adds a pending entry for each subscribed name that the client did not list. The client may still have the resource:
    /// it lists neither removed resources nor the valid ones of a response that it NACKed.
    fn keep_unclaimed(&self, edit: &mut ResourceSetEdit) {
        let asked = self.state.subscription.names().iter();
        for name in asked.filter(|name| !self.state.delivered.claims(name)) {
            self.put_unknown(name, None, edit);
        }
    }

    /// Adds a subscribed resource of which the client may have any version, or none. `acked` is the version that it ACKed. If the
    /// client may lack the resource, the server sends the version that it permitted before, and delays only newer ones.
    fn put_unknown(&self, name: &Name, acked: Option<&Resource>, edit: &mut ResourceSetEdit) {
        let permitted = self.permitted.as_ref().and_then(|set| set.get(name));
        // A newer version may refer to a cluster that the client has not received.
        let is_newer = |permitted: &Resource| acked.is_some_and(|it| !it.same_content(permitted));
        match permitted.filter(|permitted| !is_newer(permitted)) {
            Some(permitted) => {
                edit.upsert(permitted.clone());
            }
            None => put_pending(self.state, name, edit),
        }
    }

    /// The current or an earlier set with the version that the client last ACKed, if the server still knows it. The client
    /// was sent all resources of this set that it was subscribed to.
    pub(super) fn of_version(&self, version: &str) -> Option<ResourceSet> {
        let version = version::of_set(version);
        let mut sets = [self.to].into_iter().chain(self.history);
        sets.find_map(|set| set.of_version(version))
    }

    /// The resources of a client that subscribes by name and last ACKed the set `accepted`. Only subscribed resources that
    /// have not changed since are known. All others are pending, for two reasons:
    ///
    /// - The client may have a resource that is missing in `accepted`: for most types, a response does not delete the
    ///   resources that it leaves out.
    /// - The client may have unsubscribed from a resource in `accepted` and subscribed to it again. The server must not send
    ///   the old version in this case.
    pub(super) fn named_in(&self, accepted: &ResourceSet) -> ResourceSet {
        let mut edit = self.to.edit();
        self.new.iter().for_each(|name| {
            edit.remove(name.clone());
        });
        for name in self.state.subscription.names().iter() {
            let there = self.to.held(name).filter(|there| {
                let held = accepted.held(name);
                held.is_some_and(|held| held.version() == there.version())
            });
            match there {
                Some(there) => {
                    edit.upsert(there.clone());
                }
                None => self.put_unknown(name, accepted.get(name), &mut edit),
            }
        }
        self.shared(edit.finish())
    }

    /// The resources of a client that subscribes by name and last ACKed an unknown version. All subscribed names are
    /// pending.
    pub(super) fn unread(&self) -> ResourceSet {
        let mut edit = self.to.edit();
        self.new.iter().for_each(|name| {
            edit.remove(name.clone());
        });
        for name in self.state.subscription.names().iter() {
            self.put_unknown(name, None, &mut edit);
        }
        edit.finish()
    }

    /// Returns the equal set from the history, if there is one. Streams that start from the same publication then share the
    /// differences and intermediate sets.
    fn shared(&self, had: ResourceSet) -> ResourceSet {
        let same = self.history.iter().find(|set| set.same_content(&had));
        same.cloned().unwrap_or(had)
    }
}

/// The published set, with missing resources as pending if the client has them or is subscribed to them. The server does not
/// report pending resources as removed.
pub(super) fn unspoken(state: &TypeState, to: &ResourceSet) -> ResourceSet {
    let mut edit = to.edit();
    let claimed = state.delivered.claimed_versions().map(|(name, _)| name);
    for name in claimed.chain(state.subscription.names().iter()) {
        if to.held(name).is_none() {
            put_pending(state, name, &mut edit);
        }
    }
    edit.finish()
}

/// Adds a pending entry, unless the name is invalid for a resource.
fn put_pending(state: &TypeState, name: &Name, edit: &mut ResourceSetEdit) {
    if let Ok(pending) = Resource::pending(state.url().clone(), name.clone()) {
        edit.upsert(pending);
    }
}
