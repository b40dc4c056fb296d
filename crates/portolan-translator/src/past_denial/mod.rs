//! Selects the endpoints and secrets that a group takes from a denied snapshot.
//!
//! A group that freezes completely sends traffic to backends that have stopped, and keeps certificates that expire. But
//! a denied snapshot can also reuse the name of a cluster for another backend, and the published routes must not lead
//! there. So endpoints pass only where the configuration that leads to them is equal in both snapshots.

mod touched;

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT, SECRET};
use portolan_core::{Name, Reference, Resource, ResourceSet, Snapshot, TypeUrl};
use portolan_references::pieces::{Pieces, ReadMode};

use crate::deletion_guard::endpoint_loss;
use crate::endpoint_list::ENDPOINT_LIST;
use crate::report::difference::Difference;
use crate::stages::malformed;
use crate::{Names, Proposal, TypeDiff};

/// The endpoints and secrets that a group took from a denied snapshot.
///
/// The group keeps its last known good configuration, and takes:
///
/// - the new versions of its secrets;
/// - the new endpoints of a cluster, if the denied snapshot changes neither this cluster nor a virtual host or filter
///   chain that refers to it, directly or through routes. A move of other routes in its virtual host does not count. A missing or
///   emptied assignment is not taken.
///
/// The result must pass all gates. The loop knows the references that the server's reader finds, but not the clusters that a
/// route selects by a header.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PastDenial {
    /// The changes that the group took. Empty if there were none.
    pub diff: Vec<TypeDiff>,
    /// The assignments and secrets that do not follow the model: those whose change was not taken, and those whose next
    /// change would not be. Assignments that the model deletes together with their cluster do not count.
    pub withheld: Names,
}

/// Whether an assignment may pass with fewer endpoints than the published one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shrinking {
    Passes,
    /// The guard denies the loss of endpoints. If a part of the loss passed, the rest could be small enough for the
    /// guard in the next translation.
    Waits,
}

/// The changes of a denied snapshot that may pass.
#[derive(Debug)]
pub(crate) struct Selection<'a> {
    previous: &'a Snapshot,
    next: &'a Snapshot,
    change: Pieces<'a>,
    shrinking: Shrinking,
    /// The new entries by type and name. `None` removes a member of a collection.
    taken: BTreeMap<TypeUrl, BTreeMap<Name, Option<Resource>>>,
    withheld: BTreeSet<(TypeUrl, Name)>,
}

impl<'a> Selection<'a> {
    /// `None` if the group has no published snapshot.
    pub(crate) fn of<G>(
        denied: &Proposal<'a, G>,
        shrinking: Shrinking,
        references: ReadMode<'a>,
    ) -> Option<Self> {
        let mut selection = Self {
            previous: denied.previous()?,
            next: denied.next(),
            change: Pieces::in_mode(denied.previous()?, denied.next(), references),
            shrinking,
            taken: BTreeMap::new(),
            withheld: BTreeSet::new(),
        };
        let changed = |url: &TypeUrl| denied.differences().iter().find(|d| d.type_url == *url);
        if let Some(secrets) = changed(&SECRET) {
            selection.add_secrets(secrets);
        }
        let blocked = touched::assignments(&selection.change);
        selection.withhold_blocked(&blocked);
        if let Some(assignments) = changed(&ENDPOINT) {
            selection.add_assignments(assignments, &blocked);
        }
        if changed(&LOCALITY_ENDPOINT)
            .or_else(|| changed(&ENDPOINT_LIST))
            .is_some()
        {
            selection.add_collections(&blocked);
        }
        Some(selection)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.taken.values().all(BTreeMap::is_empty)
    }

    /// Keeps the published version of a resource. Returns whether the selection had another one.
    pub(crate) fn withhold(&mut self, type_url: &TypeUrl, name: &Name) -> bool {
        let taken = self.taken.get_mut(type_url);
        let was_taken = taken.is_some_and(|taken| taken.remove(name).is_some());
        if was_taken {
            self.withheld.insert((type_url.clone(), name.clone()));
        }
        was_taken
    }

    pub(crate) fn withhold_all(&mut self) {
        for (type_url, taken) in std::mem::take(&mut self.taken) {
            let names = taken.into_keys().map(|name| (type_url.clone(), name));
            self.withheld.extend(names);
        }
    }

    pub(crate) fn withheld(&self, limit: usize) -> Names {
        let names: BTreeSet<_> = self.withheld.iter().map(|(_, name)| name).collect();
        Names::of(names.len(), names.into_iter().take(limit))
    }

    /// The published snapshot with the selected changes.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let mut out = self.previous.edit();
        for (url, taken) in self.taken.iter().filter(|(_, taken)| !taken.is_empty()) {
            let mut set = self.previous.set(url).cloned().unwrap_or_default().edit();
            for (name, entry) in taken {
                match entry {
                    Some(resource) => set.upsert(resource.clone()),
                    None => set.remove(name.clone()),
                };
            }
            let set = set.finish();
            // A label is the version that clients see, and neither label describes this mixture.
            if self.previous.label(url).is_some() {
                let mixed = self.next.with_sets([(url.clone(), set.clone())]);
                out.set_label(url, mixed.version_info(url));
            }
            let put = out.put_set(url, set);
            put.expect("the entries come from sets of this type");
        }
        out.build()
    }

    fn add_secrets(&mut self, secrets: &Difference) {
        let published = self.previous.set(&SECRET);
        let is_held = |name: &Name| published.is_some_and(|set| set.held(name).is_some());
        // A snapshot from a store can lack its secrets, and so can a model while a certificate is being issued.
        let mut needed = BTreeSet::new();
        if secrets.upserts().any(|secret| !is_held(secret.name())) {
            let all = self.previous.sets().flat_map(|(_, set)| set.iter());
            let references = all.flat_map(|resource| self.change.references(resource).into_owned());
            let to_secrets = references.filter(|reference| *reference.target() == SECRET);
            needed.extend(to_secrets.map(|reference| reference.name().clone()));
        }
        for secret in secrets.upserts() {
            if is_held(secret.name()) || needed.remove(secret.name()) {
                self.take(secret);
            }
        }
        // The first secret makes the snapshot cover the type, and clients must not delete the others.
        if published.is_none()
            && let Some(taken) = self.taken.get_mut(&SECRET)
        {
            for name in needed {
                let pending = Resource::pending(SECRET, name.clone());
                taken.insert(name, pending.ok());
            }
        }
    }

    /// Includes unchanged assignments, because an operator must know that they are frozen before they replace backends.
    fn withhold_blocked(&mut self, blocked: &BTreeSet<Name>) {
        let sides = [self.previous, self.next];
        let is_in_both = |name: &&Name| {
            sides
                .iter()
                .all(|side| side.lookup(&ENDPOINT, name).present().is_some())
        };
        let frozen = blocked.iter().filter(is_in_both);
        self.withheld
            .extend(frozen.map(|name| (ENDPOINT, name.clone())));
    }

    fn add_assignments(&mut self, assignments: &Difference, blocked: &BTreeSet<Name>) {
        let Some((published, _)) = &assignments.before else {
            return;
        };
        for assignment in assignments.upserts() {
            let before = published.get(assignment.name());
            let has = |assignment| endpoint_loss::count(assignment);
            let shrinks = before.is_some_and(|before| has(assignment) < has(before));
            let waits = blocked.contains(assignment.name())
                || self.is_empty_assignment(assignment)
                || (shrinks && self.shrinking == Shrinking::Waits);
            if !waits {
                self.take(assignment);
            } else if before.is_some() {
                self.withheld.insert((ENDPOINT, assignment.name().clone()));
            }
        }
        let missing = assignments.lost().into_iter();
        let missing = missing.filter(|name| !blocked.contains(*name));
        self.withheld
            .extend(missing.map(|name| (ENDPOINT, name.clone())));
    }

    /// Whether an assignment of the denied snapshot has no endpoints, neither itself nor in a collection (LEDS).
    fn is_empty_assignment(&self, assignment: &Resource) -> bool {
        let is_empty = |to: &Reference| match self.next.set(to.target()) {
            Some(set) => size(set, to.name()) == 0,
            // Another source serves the collection.
            None => false,
        };
        endpoint_loss::count(assignment) == 0
            && self.collections_of(assignment).all(|to| is_empty(&to))
    }

    /// Adds the changes of the collections (LEDS) that only unblocked assignments use.
    fn add_collections(&mut self, blocked: &BTreeSet<Name>) {
        let (previous, next) = (self.previous, self.next);
        let mut open = BTreeSet::new();
        let mut closed = BTreeSet::new();
        let key = |to: Reference| (to.target().clone(), to.name().clone());
        for assignment in next.set(&ENDPOINT).into_iter().flat_map(ResourceSet::iter) {
            let name = assignment.name();
            if !blocked.contains(name) && !self.withheld.contains(&(ENDPOINT, name.clone())) {
                open.extend(self.collections_of(assignment).map(key));
            }
        }
        for name in blocked {
            let sides = [previous, next].map(|side| side.lookup(&ENDPOINT, name).present());
            closed.extend(
                sides
                    .into_iter()
                    .flatten()
                    .flat_map(|resource| self.collections_of(resource))
                    .map(key),
            );
        }
        for (url, name) in open.union(&closed) {
            let (Some(before), Some(after)) = (previous.set(url), next.set(url)) else {
                continue;
            };
            let is_new = |r: &&Resource| before.get(r.name()).is_none_or(|b| !b.same_content(r));
            let new: Vec<_> = members(after, name).filter(is_new).collect();
            let removed = members(before, name).filter(|r| !after.contains(r.name()));
            let removed: Vec<_> = removed.map(|r| (r.name().clone(), None)).collect();
            if new.is_empty() && removed.is_empty() {
                continue;
            }
            let least = match self.shrinking {
                Shrinking::Passes => 1,
                Shrinking::Waits => size(before, name).max(1),
            };
            let collection = (url.clone(), name.clone());
            if closed.contains(&collection) || size(after, name) < least {
                self.withheld.insert(collection);
                continue;
            }
            new.into_iter().for_each(|member| self.take(member));
            self.taken.entry(url.clone()).or_default().extend(removed);
        }
    }

    /// The collections of endpoints (LEDS) that an assignment uses.
    fn collections_of(&self, assignment: &Resource) -> impl Iterator<Item = Reference> + use<> {
        let is_collection =
            |to: &Reference| [&LOCALITY_ENDPOINT, &ENDPOINT_LIST].contains(&to.target());
        let references = self.change.references(assignment).into_owned();
        references.into_iter().filter(is_collection)
    }

    fn take(&mut self, resource: &Resource) {
        let (url, name) = (resource.type_url().clone(), resource.name().clone());
        if malformed::is_malformed(resource) {
            self.withheld.insert((url, name));
            return;
        }
        let taken = self.taken.entry(url).or_default();
        taken.insert(name, Some(resource.clone()));
    }
}

/// The members of a glob, or the one resource that is a list.
fn members<'a>(set: &'a ResourceSet, collection: &'a Name) -> impl Iterator<Item = &'a Resource> {
    set.identified_by(collection).filter(|r| r.is_resource())
}

/// The number of endpoints in a collection.
fn size(set: &ResourceSet, collection: &Name) -> usize {
    members(set, collection).map(endpoint_loss::count).sum()
}
