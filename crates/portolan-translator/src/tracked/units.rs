//! Extends the held resources of a group to those that must not change without them.
//!
//! The references are read without `Resource::facts`, which would store them for a server that may have another reader.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER};
use portolan_core::{Name, Reference, References as _, Resource, Snapshot, Strength};
use portolan_references::EnvoyReferences;

use super::contents::entry;
use super::holds::Holds;
use super::run::Types;
use super::{Key, PartError, key_of};
use crate::difference::differences;
use crate::past_denial::references_of;

/// `failure` is the error of a failed part, which could have added any missing resource.
pub(super) fn extend(
    previous: &Snapshot,
    next: &Snapshot,
    failure: Option<&PartError>,
    holds: &mut Holds,
) {
    let change = Change::new(previous, next);
    change.hold_new_referrers(failure, holds);
    change.hold_assignments(&mut holds.resources);
    change.hold_units(&mut holds.resources);
    change.hold_removals(&mut holds.resources);
}

/// For a group without a snapshot. It has no working route to keep, so a reference to a missing cluster holds nothing.
pub(super) fn extend_first(next: &Snapshot, holds: &mut Holds) {
    Change::new(&Snapshot::empty(), next).hold_units(&mut holds.resources);
}

struct Change<'a> {
    previous: &'a Snapshot,
    next: &'a Snapshot,
    changed: BTreeSet<Key>,
}

type Causes = BTreeMap<Key, PartError>;

impl<'a> Change<'a> {
    fn new(previous: &'a Snapshot, next: &'a Snapshot) -> Self {
        let mut changed = BTreeSet::new();
        for difference in differences(Some(previous), next) {
            let names = difference
                .upserts()
                .map(Resource::name)
                .chain(difference.lost());
            changed.extend(names.map(|name| (difference.type_url.clone(), name.clone())));
        }
        Self {
            previous,
            next,
            changed,
        }
    }

    /// The new endpoints of a denied cluster may need its new settings, such as TLS.
    fn hold_assignments(&self, held: &mut Causes) {
        for key in self.changed.iter().filter(|key| key.0 == CLUSTER) {
            let versions = entry(self.previous, key).zip(entry(self.next, key));
            let Some(((published, _), cause)) = versions.zip(held.get(key).cloned()) else {
                continue;
            };
            for assignment in needs(published).filter(|(url, _)| *url == ENDPOINT) {
                if entry(self.previous, &assignment).is_some() {
                    held.entry(assignment).or_insert_with(|| cause.clone());
                }
            }
        }
    }

    /// A working route must not move to a cluster that is missing because of a failure.
    fn hold_new_referrers(&self, failure: Option<&PartError>, holds: &mut Holds) {
        for key in &self.changed {
            let (old, new) = (entry(self.previous, key), entry(self.next, key));
            let matters = Types::OF_UNITS.contains(&key.0) || (key.0 == CLUSTER && old.is_some());
            let Some(new) = new.filter(|_| matters && !holds.resources.contains_key(key)) else {
                continue;
            };
            let known: BTreeSet<_> = old.into_iter().flat_map(needs).collect();
            let is_missing = |target: &Key| {
                !known.contains(target)
                    && !has(self.previous, target)
                    && !holds.spares.contains_key(target)
            };
            let cause = needs(new).filter(is_missing).find_map(|target| {
                let held = holds.resources.get(&target);
                held.or_else(|| failure.filter(|_| !has(self.next, &target)))
            });
            if let Some(cause) = cause.cloned() {
                holds.resources.insert(key.clone(), cause);
            }
        }
    }

    /// A unit is a listener with the changed resources that it uses before or after the change, as in a transition.
    fn hold_units(&self, held: &mut Causes) {
        let of_unit = |key: &&Key| Types::OF_UNITS.contains(&key.0);
        let mut ahead: Vec<_> = held.keys().filter(of_unit).cloned().collect();
        if ahead.is_empty() {
            return;
        }
        let starts = self.changed.iter().filter(of_unit).chain(&ahead);
        let neighbours = self.neighbours(&starts.cloned().collect());
        let mut causes: Causes = ahead
            .iter()
            .map(|key| (key.clone(), held[key].clone()))
            .collect();
        while let Some(key) = ahead.pop() {
            for neighbour in neighbours.get(&key).into_iter().flatten() {
                if !causes.contains_key(neighbour) {
                    causes.insert(neighbour.clone(), causes[&key].clone());
                    ahead.push(neighbour.clone());
                }
            }
        }
        held.extend(
            causes
                .into_iter()
                .filter(|(key, _)| self.changed.contains(key)),
        );
    }

    /// Connects these resources with all that use them, and listeners with those that could take their port.
    fn neighbours(&self, starts: &BTreeSet<Key>) -> BTreeMap<Key, Vec<Key>> {
        let mut neighbours = BTreeMap::<_, Vec<_>>::new();
        let mut connect = |a: &Key, b: &Key| {
            neighbours.entry(a.clone()).or_default().push(b.clone());
            neighbours.entry(b.clone()).or_default().push(a.clone());
        };
        let users = self.users();
        let (mut ahead, mut visited) = (Vec::from_iter(starts), BTreeSet::from_iter(starts));
        while let Some(key) = ahead.pop() {
            let found = patterns(&key.1).filter_map(|name| users.get(&(key.0.clone(), name)));
            for user in found.flatten() {
                connect(key, user);
                ahead.extend(visited.insert(user).then_some(user));
            }
        }
        let mut owners = BTreeMap::new();
        // In a first snapshot, no listener has a port that another one could take.
        let may_collide = |key: &&Key| key.0 == LISTENER && !self.previous.is_empty();
        for key in starts.iter().filter(may_collide) {
            let versions = [self.previous, self.next].map(|side| entry(side, key));
            for listener in versions.into_iter().flatten() {
                let ports = EnvoyReferences::default().addresses(&LISTENER, &listener.body());
                for port in ports.into_iter().flatten() {
                    connect(key, owners.entry(port).or_insert(key));
                }
            }
        }
        neighbours
    }

    /// The referrers within units, before and after the change, by the name in the reference.
    fn users(&self) -> BTreeMap<Key, BTreeSet<Key>> {
        let mut users = BTreeMap::<_, BTreeSet<_>>::new();
        let sets = self
            .previous
            .sets()
            .filter(|(url, _)| Types::OF_UNITS.contains(url));
        let new = self
            .changed
            .iter()
            .filter(|key| Types::OF_UNITS.contains(&key.0));
        let new = new.filter_map(|key| entry(self.next, key));
        for resource in sets.flat_map(|(_, set)| set.iter()).chain(new) {
            for to in references_of(resource) {
                if Types::OF_UNITS.contains(to.target()) {
                    users
                        .entry(target(&to))
                        .or_default()
                        .insert(key_of(resource));
                }
            }
        }
        users
    }

    /// A resource that stays keeps the resources that it refers to, even if the model has removed them.
    fn hold_removals(&self, held: &mut Causes) {
        let mut ahead = Vec::from_iter(held.keys().cloned());
        while let Some(key) = ahead.pop() {
            for to in entry(self.previous, &key)
                .into_iter()
                .flat_map(references_of)
            {
                let set = self.previous.set(to.target()).into_iter();
                for used in set.flat_map(|set| set.identified_by(to.name())).map(key_of) {
                    if entry(self.next, &used).is_none() && !held.contains_key(&used) {
                        held.insert(used.clone(), held[&key].clone());
                        ahead.push(used);
                    }
                }
            }
        }
    }
}

fn target(reference: &Reference) -> Key {
    (reference.target().clone(), reference.name().clone())
}

/// The single resources from this server without which a resource does not work.
fn needs(resource: &Resource) -> impl Iterator<Item = Key> + use<> {
    let is_needed = |to: &Reference| {
        let names_many = to.name().ends_with(['*', '/']) || to.name().is_glob();
        to.strength() == Strength::Hard && !to.is_on_own_stream() && !to.is_mirror() && !names_many
    };
    let references = references_of(resource).into_iter();
    references.filter(is_needed).map(|to| target(&to))
}

/// Also true if another source serves the type.
fn has(snapshot: &Snapshot, (url, name): &Key) -> bool {
    let set = snapshot.set(url);
    set.is_none_or(|set| set.identified_by(name).next().is_some())
}

/// The names in references that match a resource: its own, `*`, its glob collection, and each prefix that ends in `/`.
fn patterns(name: &Name) -> impl Iterator<Item = Name> {
    let prefixes = name.match_indices('/').map(|(at, _)| name[..=at].into());
    let exact = [name.clone(), "*".into()].into_iter();
    exact.chain(name.glob()).chain(prefixes)
}
