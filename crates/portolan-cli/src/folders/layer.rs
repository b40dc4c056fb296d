//! The resources in the files of one scope, updated at the cost of the changed files.

use std::collections::{BTreeSet, HashMap};

use portolan::consistency::Severity;
use portolan::core::{Name, Resource, Snapshot, SnapshotBuilder, TypeUrl};
use portolan_files::internal::is_repetition;
use portolan_files::{Content, Place};

use crate::findings::Found;
use crate::print::short;

type Key = (TypeUrl, Name);

#[derive(Debug)]
pub(super) struct Layer {
    /// The definitions of each name, ordered by place. The first one is in the snapshot.
    definitions: HashMap<Key, Vec<(Place, Resource)>>,
    /// The names whose definitions differ. Each makes the group invalid, or all groups if this is the shared layer.
    conflicts: BTreeSet<Key>,
    /// The names whose definitions have changed since the snapshot was built.
    changed: Vec<Key>,
    snapshot: Snapshot,
}

impl Layer {
    pub(super) fn new() -> Self {
        Self {
            definitions: HashMap::new(),
            conflicts: BTreeSet::new(),
            changed: Vec::new(),
            snapshot: Snapshot::builder().build(),
        }
    }

    pub(super) fn add(&mut self, file: &Content) {
        for (place, resource) in file.resources() {
            let definitions = self.definitions.entry(key(resource));
            let definitions = definitions.or_insert_with(|| Vec::with_capacity(1));
            definitions.push((place.clone(), resource.clone()));
            self.changed.push(key(resource));
        }
    }

    /// Removes the definitions by the file's path, so call it before `add` for the file's next content.
    pub(super) fn remove(&mut self, file: &Content) {
        for (place, resource) in file.resources() {
            if let Some(definitions) = self.definitions.get_mut(&key(resource)) {
                let file = place.file();
                definitions.retain(|(other, _)| other.file() != file);
            }
            self.changed.push(key(resource));
        }
    }

    /// Must follow `add` and `remove` before any query: until then the snapshot is outdated, and `conflicts` can panic.
    pub(super) fn commit(&mut self) {
        let mut changed = std::mem::take(&mut self.changed);
        if changed.is_empty() {
            return;
        }
        changed.sort_unstable();
        changed.dedup();
        let mut snapshot = self.snapshot.edit();
        for key in changed {
            self.conflicts.remove(&key);
            let definitions = self.definitions.entry(key.clone()).or_default();
            definitions.sort_by(|(one, _), (other, _)| one.cmp(other));
            let [(_, first), others @ ..] = &definitions[..] else {
                snapshot.remove(&key.0, &key.1);
                self.definitions.remove(&key);
                continue;
            };
            let current = snapshot.get(&key.0, &key.1);
            if !current.is_some_and(|current| is_repetition(current, first)) {
                put(&mut snapshot, first);
            }
            if others.iter().any(|(_, other)| !is_repetition(first, other)) {
                self.conflicts.insert(key);
            }
        }
        self.snapshot = snapshot.build();
    }

    pub(super) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    pub(super) fn place(&self, url: &TypeUrl, name: &Name) -> Option<&Place> {
        let definitions = self.definitions.get(&(url.clone(), name.clone()))?;
        definitions.first().map(|(place, _)| place)
    }

    pub(super) fn has_conflicts(&self) -> bool {
        !self.conflicts.is_empty()
    }

    pub(super) fn is_in_conflict(&self, resource: &Resource) -> bool {
        self.conflicts.contains(&key(resource))
    }

    pub(super) fn conflicts(&self) -> impl Iterator<Item = Found> {
        self.conflicts.iter().flat_map(|key| {
            let definitions = &self.definitions[key];
            let (at, first) = &definitions[0];
            let (url, name) = key;
            let others = definitions.iter();
            let others = others.filter(move |(_, other)| !is_repetition(first, other));
            others.map(move |(place, _)| {
                let kind = short(url);
                let message = format!("{kind} {name:?} is already defined differently at {at}");
                Found::new(Severity::Error, "duplicate", message).at(place)
            })
        })
    }

    /// These resources, and the shared ones of other names. The cost is that of the smaller layer.
    pub(super) fn over(&self, shared: &Self, previous: &Snapshot) -> Snapshot {
        let own = &self.snapshot;
        let shared = &shared.snapshot;
        // A snapshot updates the index of references that its origin has, so the origin must be a similar one.
        if own.len() < shared.len() {
            let mut both = shared.edit();
            resources(own).for_each(|resource| put(&mut both, resource));
            return both.build();
        }
        let mut both = own.edit();
        for resource in resources(shared) {
            if both.get(resource.type_url(), resource.name()).is_none() {
                put(&mut both, resource);
            }
        }
        let mut next = Snapshot::builder_from(previous);
        for (url, set) in both.build().sets() {
            let put = next.put_set(url, set.clone());
            put.expect("a set of a snapshot has its type");
        }
        next.build()
    }

    /// A note for each resource that replaces a shared one.
    pub(super) fn overrides(&self, shared: &Self) -> impl Iterator<Item = Found> {
        resources(&self.snapshot).filter_map(|resource| {
            let (url, name) = (resource.type_url(), resource.name());
            let kind = short(url);
            let other = shared.place(url, name)?;
            let message = format!("{kind} {name:?} replaces the shared one at {other}");
            Some(Found::new(Severity::Info, "override", message).at(self.place(url, name)))
        })
    }
}

fn key(resource: &Resource) -> Key {
    (resource.type_url().clone(), resource.name().clone())
}

fn resources(snapshot: &Snapshot) -> impl Iterator<Item = &Resource> {
    snapshot.sets().flat_map(|(_, set)| set.iter())
}

fn put(snapshot: &mut SnapshotBuilder, resource: &Resource) {
    snapshot.remove(resource.type_url(), resource.name());
    let inserted = snapshot.insert_shared(resource.clone());
    inserted.expect("the name was just removed");
}
