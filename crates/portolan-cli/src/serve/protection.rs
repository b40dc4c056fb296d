//! The resources that nodes lose only after `portolan confirm`, however few they are.
//!
//! A folder vanishes through a wrong mount or a rename, and a file is blank while a program writes it. Neither shows that an
//! operator wants to delete anything.
//!
//! Without `--store`, or if 0.1.1 or earlier wrote the store, a folder that is missing at the start is not known to have existed. The
//! loss of resources that the store omits for their secrets is not noticed either.

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use portolan::core::internal::lock;
use portolan::core::well_known::{ENDPOINT, LOCALITY_ENDPOINT, SECRET};
use portolan::core::{Name, Resource, Snapshot, TypeUrl, Version};
use portolan::translator::internal::Protection;

use super::folder_groups::FolderGroups;
use crate::folders::{Folders, Group, GroupVerdict, Scope};

/// The protected resources for one state of the directory.
#[derive(Clone, Debug, Default)]
pub(super) struct Protected {
    /// An entry for each group and each vanished folder. `None` protects nothing.
    by_scope: BTreeMap<Scope, Option<Arc<Kept>>>,
    /// The own resources of each folder when it was last served, also of vanished ones that are in use. Before a folder is
    /// first served, all stored resources of its group count as its own.
    served: BTreeMap<String, Snapshot>,
}

#[derive(Debug)]
enum Kept {
    /// The own resources of a folder that has vanished.
    Folder(Snapshot),
    /// A file has had no value since the start, so only the store knows its resources.
    Stored {
        /// The first version of each resource that the other files have had.
        known: HashMap<(TypeUrl, Name), Version>,
        /// If the file is in a folder: the other resources of this folder. The file may have replaced any shared one.
        own: Option<Snapshot>,
        /// The resources of the group before the start, if the store remembers its folder.
        stored: Option<Snapshot>,
    },
}

impl Protected {
    /// The state before the first read, with the stored resources of the groups that had a folder.
    pub(super) fn restored(served: BTreeMap<String, Snapshot>) -> Self {
        Self {
            by_scope: BTreeMap::new(),
            served,
        }
    }

    /// The protection after a change of the directory.
    pub(super) fn next(&self, folders: &Folders, groups: &FolderGroups, has_store: bool) -> Self {
        let mut next = Self {
            by_scope: BTreeMap::new(),
            served: self.served.clone(),
        };
        next.served.retain(|name, _| groups.is_known(name));
        for (folder, group) in folders.groups() {
            let scope = folder.map(str::to_owned);
            if let (Some(name), GroupVerdict::Served) = (folder, group.verdict()) {
                next.served.insert(name.to_owned(), group.own().clone());
            }
            let is_unread =
                has_store && (group.has_unread_file() || folders.shared().has_unread_file());
            let kept = is_unread.then(|| Arc::new(self.with_unread_file(&scope, group)));
            next.by_scope.insert(scope, kept);
        }
        // The folders without an entry have vanished. A resource that the shared files have too is not lost with them.
        for (name, own) in &mut next.served {
            let kept = || {
                if let Some(shared) = folders.shared().last_served() {
                    *own = without(own, shared);
                }
                Some(Arc::new(Kept::Folder(own.clone())))
            };
            next.by_scope.entry(Some(name.clone())).or_insert_with(kept);
        }
        next
    }

    /// The protection of a group while one of its files, or a shared one, has had no value since the start.
    fn with_unread_file(&self, scope: &Scope, group: &Group) -> Kept {
        let served = scope.as_ref().and_then(|folder| self.served.get(folder));
        let (mut known, stored) = match self.by_scope.get(scope).and_then(Option::as_deref) {
            Some(Kept::Stored { known, stored, .. }) => (known.clone(), stored.clone()),
            _ => (HashMap::new(), served.cloned()),
        };
        for resource in group.snapshot().sets().flat_map(|(_, set)| set.iter()) {
            known
                .entry(key(resource))
                .or_insert_with(|| resource.version().clone());
        }
        let own = (scope.is_some() && group.has_unread_file()).then(|| group.own().clone());
        Kept::Stored { known, own, stored }
    }

    pub(super) fn has_vanished(&self, folder: &str) -> bool {
        let kept = self.by_scope.get(&Some(folder.to_owned()));
        matches!(kept.and_then(Option::as_deref), Some(Kept::Folder(_)))
    }

    /// The folders that have been served, also those that have vanished.
    pub(super) fn folders(&self) -> impl Iterator<Item = &String> {
        self.served.keys()
    }

    pub(super) fn vanished(&self) -> impl Iterator<Item = &String> {
        self.folders().filter(|name| self.has_vanished(name))
    }

    /// Whether a snapshot has one of the resources of a folder.
    pub(super) fn has_own_resource(&self, folder: &str, snapshot: &Snapshot) -> bool {
        let sets = self.served.get(folder).into_iter().flat_map(Snapshot::sets);
        sets.flat_map(|(_, set)| set.iter())
            .any(|resource| has(snapshot, resource))
    }

    /// The last resources of a vanished folder, with the current shared endpoints and secrets, which also pass a denial.
    pub(super) fn refreshed(&self, folder: &str, last: &Snapshot, shared: &Snapshot) -> Snapshot {
        let mut next = last.edit();
        for url in [&ENDPOINT, &LOCALITY_ENDPOINT, &SECRET] {
            let own = self.served.get(folder).and_then(|own| own.set(url));
            for resource in shared.set(url).into_iter().flat_map(|set| set.iter()) {
                if own.is_none_or(|own| own.get(resource.name()).is_none()) {
                    next.put_entry(resource.clone());
                }
            }
        }
        next.build()
    }

    /// Whether both protect the same groups.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let (one, other) = (self.by_scope.values(), other.by_scope.values());
        one.map(Option::is_some).eq(other.map(Option::is_some))
    }
}

/// The protection of each group in the model that was last translated for it. The guard runs right after the translation, when
/// the directory can already have a newer state.
#[derive(Debug, Default)]
pub(super) struct Translated(Mutex<BTreeMap<Scope, Option<Arc<Kept>>>>);

impl Translated {
    pub(super) fn select(&self, protected: &Protected, group: &str) {
        let scope = Some(group.to_owned());
        let mut selected = lock(&self.0);
        // The entries of forgotten folders leave in batches, so that a translation does not visit all entries.
        if selected.len() > 2 * protected.by_scope.len() {
            selected.retain(|scope, _| protected.by_scope.contains_key(scope));
        }
        // Clients choose the names of groups without a folder, so these share an entry.
        let scope = if protected.by_scope.contains_key(&scope) {
            scope
        } else {
            selected.remove(&scope);
            None
        };
        let kept = protected.by_scope.get(&scope).cloned().flatten();
        selected.insert(scope, kept);
    }
}

// The deletion guard denies a change for which `forbids` is true, until `portolan confirm`. `next` is `None` for a deletion.
impl Protection for Translated {
    fn forbids(&self, group: &dyn Any, published: &Resource, next: Option<&Resource>) -> bool {
        let selected = lock(&self.0);
        let kept = selected.get(&group.downcast_ref::<String>().cloned());
        let kept = kept
            .or_else(|| selected.get(&None))
            .and_then(Option::as_deref);
        let version_in = |snapshot: &Snapshot| {
            let found = snapshot.set(published.type_url())?.get(published.name())?;
            Some(found.version().clone())
        };
        match (kept, next) {
            (None, _) => false,
            (Some(Kept::Folder(own)), None) => version_in(own).is_some(),
            // After the confirmation, the nodes have the shared resource of this name, which may change.
            (Some(Kept::Folder(own)), Some(_)) => {
                version_in(own).as_ref() == Some(published.version())
            }
            // A resource that no other file has had can only come from the blank one.
            (Some(Kept::Stored { known, .. }), None) => !known.contains_key(&key(published)),
            (Some(Kept::Stored { known, own, stored }), Some(next)) => {
                let first = known.get(&key(next));
                // A stored version that no other file has had stays protected when the shared resource changes.
                let is_unexplained = first != Some(published.version())
                    && stored.as_ref().is_some_and(|stored| has(stored, published));
                // If the folder's other files lack the resource, `next` is the shared one, which the blank file may have replaced.
                // While that has its first version, no edit explains the change.
                let is_shared = own.as_ref().is_some_and(|own| version_in(own).is_none());
                is_shared && (is_unexplained || first == Some(next.version()))
            }
        }
    }
}

/// The resources of `own` that `shared` does not have in the same version.
fn without(own: &Snapshot, shared: &Snapshot) -> Snapshot {
    let mut rest = own.edit();
    let resources = own.sets().flat_map(|(_, set)| set.iter());
    for resource in resources.filter(|resource| has(shared, resource)) {
        rest.remove(resource.type_url(), resource.name());
    }
    rest.build()
}

fn has(snapshot: &Snapshot, resource: &Resource) -> bool {
    let set = snapshot.set(resource.type_url());
    let found = set.and_then(|set| set.get(resource.name()));
    found.is_some_and(|found| found.version() == resource.version())
}

fn key(resource: &Resource) -> (TypeUrl, Name) {
    (resource.type_url().clone(), resource.name().clone())
}
