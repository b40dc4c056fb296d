//! The results of one group. A resource has one result, whichever of its names were requested.
//!
//! Say one client requests `shop/cart`, and another its alias `10.0.0.7`. Each name has its own lookups. Both names *hold* the
//! resource, which is published while it has a holder:
//!
//! | event | effect |
//! |---|---|
//! | either name finds a new version | Both clients get it. Of two overlapping lookups, the one that started later counts. |
//! | one name no longer finds the resource | The resource may be deleted or renamed, so the other name is looked up again. |
//! | the only holder is unsubscribed, and the other name has no answer yet | The other name inherits the resource, because its client uses it already. |

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use portolan_core::{FailureCode, Name, Resource, ResourceFailure};

use super::Key;

/// Orders the starts of lookups and the changes that the user reports. The default precedes all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(u64);

impl Moment {
    pub(super) fn advance(&mut self) -> Self {
        self.0 += 1;
        *self
    }
}

#[derive(Debug, Default)]
pub(super) struct Results {
    /// By requested name. Names of the base have no answer.
    answers: BTreeMap<Key, Answer>,
    /// By the resource's own name.
    resources: BTreeMap<Key, HeldResource>,
}

#[derive(Debug, Default)]
struct Answer {
    /// The pending entry or the error that is published under the requested name.
    placeholder: Option<Resource>,
    /// The resource that the name has found, and those that it has inherited since.
    holds: Vec<Name>,
    /// The start of the last lookup that did not fail.
    read_at: Moment,
}

#[derive(Debug)]
struct HeldResource {
    resource: Resource,
    /// The start of the lookup that found this version.
    read_at: Moment,
    holders: BTreeSet<Name>,
    /// Whether the resource's own name no longer finds it. The resource stays until the next lookups of its aliases end, so that
    /// a rename leaves no gap.
    is_denied: bool,
}

/// The work that follows from a change of the results.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The names that the store publishes again. A surplus one is harmless, but a missing one keeps its old entry in the snapshot.
    pub(super) changed: Vec<Key>,
    /// The requested names that need another lookup.
    pub(super) outdated: Vec<Key>,
}

impl Results {
    /// The entry that is published under a name.
    pub(super) fn at(&self, key: &Key) -> Option<&Resource> {
        match self.resources.get(key) {
            Some(held) => Some(&held.resource),
            None => self.placeholder(key),
        }
    }

    /// All published entries.
    pub(super) fn all(&self) -> impl Iterator<Item = &Resource> {
        let resources = self.resources.values().map(|held| &held.resource);
        let answers = self.answers.iter();
        let unshadowed = answers.filter(|(key, _)| !self.resources.contains_key(*key));
        resources.chain(unshadowed.filter_map(|(_, answer)| answer.placeholder.as_ref()))
    }

    pub(super) fn placeholder(&self, requested: &Key) -> Option<&Resource> {
        self.answers.get(requested)?.placeholder.as_ref()
    }

    /// The own names of the resources that a requested name holds.
    pub(super) fn held_by(&self, requested: &Key) -> &[Name] {
        match self.answers.get(requested) {
            Some(answer) => &answer.holds,
            None => &[],
        }
    }

    /// The requested names that hold the resource with this name.
    pub(super) fn holders(&self, key: &Key) -> Vec<Key> {
        let held = self.resources.get(key);
        let holders = held.into_iter().flat_map(|held| &held.holders);
        holders.map(|name| with_name(key, name)).collect()
    }

    /// Adds a name whose first lookup has not ended.
    pub(super) fn add(&mut self, requested: &Key, effects: &mut Effects) {
        let answer = self.answers.entry(requested.clone()).or_default();
        answer.placeholder = pending(requested);
        effects.changed.push(requested.clone());
    }

    pub(super) fn remove(&mut self, requested: &Key, effects: &mut Effects) {
        let Some(answer) = self.answers.remove(requested) else {
            return;
        };
        if answer.placeholder.is_some() {
            effects.changed.push(requested.clone());
        }
        for name in &answer.holds {
            self.release(&with_name(requested, name), &requested.1, effects);
        }
    }

    /// Stores the answer for a name: a resource, an error, or `None` if the name does not exist.
    pub(super) fn answer(
        &mut self,
        requested: &Key,
        entry: Option<Resource>,
        read_at: Moment,
        effects: &mut Effects,
    ) {
        let (found, placeholder) = match entry {
            Some(entry) if entry.is_resource() => (Some(entry), None),
            other => (None, other),
        };
        let is_definite = !placeholder.as_ref().is_some_and(is_undecided);
        let found_name = found.as_ref().map(|found| found.name().clone());
        let answer = Answer {
            placeholder,
            holds: Vec::from_iter(found_name.clone()),
            read_at,
        };
        let former = self.answers.insert(requested.clone(), answer);
        effects.changed.push(requested.clone());
        match found {
            Some(resource) => self.hold(resource, &requested.1, read_at, effects),
            // Some resolvers find only aliases, so the lookups of the aliases decide whether the resource exists.
            None => self.doubt(requested, read_at, effects),
        }

        // The name lets go of each resource that it has not found again.
        for name in former.unwrap_or_default().holds {
            if Some(&name) == found_name.as_ref() {
                continue;
            }
            let lost = with_name(requested, &name);
            if let Some(held) = self.resources.get_mut(&lost) {
                // An alias may have moved, a transient error proves nothing, and a lookup that started later takes precedence.
                let is_own_name = lost == *requested;
                held.is_denied |= is_own_name && is_definite && held.read_at < read_at;
            }
            self.release(&lost, &requested.1, effects);
            self.doubt(&lost, read_at, effects);
        }
    }

    /// Notes that a lookup has ended without an answer. Only a name without an earlier answer gets the error.
    pub(super) fn fail(&mut self, requested: &Key, error: ResourceFailure, effects: &mut Effects) {
        // A denied resource only stays until a lookup of its alias ends, and a failure ends that too.
        let held = self.held_by(requested).iter();
        let mut denied: Vec<_> = held.map(|name| with_name(requested, name)).collect();
        denied.retain(|key| self.resources.get(key).is_some_and(|held| held.is_denied));
        for key in &denied {
            self.delete(key, effects);
        }
        if let Some(answer) = self.answers.get_mut(requested)
            && answer.placeholder.as_ref().is_some_and(is_undecided)
        {
            answer.placeholder = failed(requested, error);
            effects.changed.push(requested.clone());
        }
    }

    /// Stores a version that the user has set. A dropped alias is looked up again, because another resource may have taken it.
    /// Lookups do not cause that, or contradicting answers for two aliases would repeat each other without an end.
    pub(super) fn revise(&mut self, resource: Resource, moment: Moment, effects: &mut Effects) {
        let names: BTreeSet<_> = iter::once(resource.name())
            .chain(resource.aliases())
            .collect();
        let mut dropped = self.holders(&key_of(&resource));
        dropped.retain(|(_, holder)| !names.contains(holder));
        effects.outdated.extend(dropped);
        self.update(resource, moment, effects);
    }

    /// Replaces the version of a held resource, unless the present one is newer.
    fn update(&mut self, resource: Resource, read_at: Moment, effects: &mut Effects) {
        let key = key_of(&resource);
        if let Some(held) = self.resources.get_mut(&key)
            && held.read_at <= read_at
        {
            held.resource = resource;
            held.read_at = read_at;
            held.is_denied = false;
        }
        effects.changed.push(key);
    }

    /// Deletes a resource at once. Its holders are pending again, because another resource may have taken an alias.
    pub(super) fn delete(&mut self, key: &Key, effects: &mut Effects) {
        for holder in self.holders(key) {
            if let Some(answer) = self.answers.get_mut(&holder) {
                answer.holds.retain(|name| *name != key.1);
                if answer.holds.is_empty() && answer.placeholder.is_none() {
                    answer.placeholder = pending(&holder);
                    effects.changed.push(holder.clone());
                }
            }
            effects.outdated.push(holder);
        }
        self.resources.remove(key);
        effects.changed.push(key.clone());
    }

    fn hold(&mut self, resource: Resource, holder: &Name, read_at: Moment, effects: &mut Effects) {
        let held = self.resources.entry(key_of(&resource));
        let held = held.or_insert_with(|| HeldResource {
            resource: resource.clone(),
            read_at,
            holders: BTreeSet::new(),
            is_denied: false,
        });
        held.holders.insert(holder.clone());
        self.update(resource, read_at, effects);
    }

    /// Repeats the lookups that found a resource before `moment`.
    fn doubt(&self, key: &Key, moment: Moment, effects: &mut Effects) {
        for holder in self.holders(key) {
            let answer = self.answers.get(&holder);
            if answer.is_some_and(|answer| answer.read_at < moment) {
                effects.outdated.push(holder);
            }
        }
    }

    /// Removes a holder. After the last one, the resource passes to those of its requested names that have no newer answer.
    fn release(&mut self, key: &Key, holder: &Name, effects: &mut Effects) {
        let Some(held) = self.resources.get_mut(key) else {
            return;
        };
        held.holders.remove(holder);
        if held.holders.is_empty() && !held.is_denied {
            for name in iter::once(&key.1).chain(held.resource.aliases()) {
                let heir = with_name(key, name);
                if let Some(answer) = self.answers.get_mut(&heir)
                    && answer.read_at < held.read_at
                    && held.holders.insert(name.clone())
                {
                    answer.holds.push(key.1.clone());
                    effects.outdated.push(heir);
                }
            }
        }
        if held.holders.is_empty() {
            self.resources.remove(key);
            effects.changed.push(key.clone());
        }
    }
}

/// Whether a placeholder leaves open if the name exists.
fn is_undecided(placeholder: &Resource) -> bool {
    placeholder.failure().is_none_or(is_transient)
}

/// The other codes are answers of the source: a client must lose a resource that was deleted or revoked.
pub(super) fn is_transient(error: &ResourceFailure) -> bool {
    !matches!(
        error.code(),
        FailureCode::NotFound | FailureCode::PermissionDenied
    )
}

fn key_of(resource: &Resource) -> Key {
    (resource.type_url().clone(), resource.name().clone())
}

/// Another name of the same type.
fn with_name(key: &Key, name: &Name) -> Key {
    (key.0.clone(), name.clone())
}

/// `None` for an invalid name.
fn pending((url, name): &Key) -> Option<Resource> {
    Resource::pending(url.clone(), name.clone()).ok()
}

/// `None` for an invalid name.
pub(super) fn failed((url, name): &Key, error: ResourceFailure) -> Option<Resource> {
    Resource::failed(url.clone(), name.clone(), error).ok()
}
