//! Groups changed resources into units, for a caller that delays whole resources.
//!
//! The search goes upwards, so its cost does not depend on the unchanged resources. A reference of the old version is either in
//! the index of the new one, or a change dropped it.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::CLUSTER;
use portolan_core::{NewReference, ResourceSet, TypeUrl};

use super::paths::{is_backend, leads_on};
use super::{Piece, Pieces};

impl Pieces<'_> {
    /// The connected sets of these changed resources, each sorted, with the unchanged resources above them. Two changes are in
    /// one set if a request can pass both, before or after the change.
    ///
    /// Clusters and their endpoints only connect an internal listener with its callers, and are not in the result. Resources of a
    /// type that `collides` are also connected if they exchange addresses, or if the reader does not know their addresses.
    pub fn units(&self, changed: &[Piece], collides: impl Fn(&TypeUrl) -> bool) -> Vec<Vec<Piece>> {
        let mut sets = Partition::default();
        self.join_by_references(changed, &mut sets);
        if changed.len() < 2 {
            // A single resource exchanges addresses with no other.
            return sets.into_sets();
        }
        let types: BTreeSet<_> = changed.iter().map(|piece| &piece.type_url).collect();
        for url in types {
            if collides(url) && !is_backend(url) {
                self.join_by_addresses(url, changed, &mut sets);
            }
        }
        sets.into_sets()
    }

    /// Joins each changed resource with all resources above it.
    fn join_by_references(&self, changed: &[Piece], sets: &mut Partition) {
        let mut unvisited = changed.to_vec();
        unvisited.retain(|piece| !is_backend(&piece.type_url));
        for piece in &unvisited {
            // A resource without parents is a unit too.
            sets.find(piece);
        }
        while let Some(piece) = unvisited.pop() {
            for (parent, _) in self.parents(&piece) {
                if !leads_on(&parent.type_url, &piece.type_url) {
                    continue;
                }
                if !sets.ids.contains_key(&parent) {
                    unvisited.push(parent.clone());
                }
                sets.join(&piece, &parent);
            }
        }
    }

    /// Joins the changed resources of one type that exchange addresses.
    fn join_by_addresses(&self, url: &TypeUrl, changed: &[Piece], sets: &mut Partition) {
        let rivals: Vec<_> = changed
            .iter()
            .filter(|piece| piece.type_url == *url)
            .collect();
        if rivals.len() < 2 {
            return;
        }
        let sockets = self.sockets_of(rivals.iter().copied());
        for rival in &rivals {
            if sockets.has_unknown() {
                // An unknown address can collide with any other.
                sets.join(rivals[0], rival);
            }
            for name in sockets.partners(&rival.name) {
                sets.join(rival, &Piece::whole(url, name));
            }
        }
    }

    /// The resources whose old versions depend on one of these, directly or not.
    pub fn old_users(&self, used: impl IntoIterator<Item = Piece>) -> BTreeSet<Piece> {
        let mut users = BTreeSet::new();
        let mut unvisited = Vec::from_iter(used);
        while let Some(piece) = unvisited.pop() {
            for (parent, was_user) in self.parents(&piece) {
                if was_user && users.insert(parent.clone()) {
                    unvisited.push(parent);
                }
            }
        }
        users
    }

    /// The resources that refer to one in either version, each with whether its old version depended on it.
    fn parents(&self, piece: &Piece) -> Vec<(Piece, bool)> {
        let ChangedReferences { dropped, added } = self
            .changed_references
            .get_or_init(|| self.find_changed_references());
        let mut parents = Vec::new();
        if !dropped.is_empty() {
            // The index of the new snapshot lacks these references.
            for target in self.identifiers(piece) {
                for parent in dropped.get(&target).into_iter().flatten() {
                    parents.push((parent.clone(), true));
                }
            }
        }
        self.for_each_referrer(piece, |target, referrer, reference| {
            let edge = (target.clone(), Piece::of(referrer));
            let is_dependency = piece.type_url != CLUSTER || reference.is_needed();
            let was_user = is_dependency && !added.contains(&edge);
            parents.push((edge.1, was_user));
        });
        parents
    }

    /// Callers with the same sets share the comparisons.
    fn find_changed_references(&self) -> ChangedReferences {
        let mut changed_references = ChangedReferences::default();
        let none = ResourceSet::empty();
        let types = self.sides.iter().flat_map(|side| side.sets());
        for url in BTreeSet::from_iter(types.map(|(url, _)| url)) {
            let [old, new] = self.sides.map(|side| side.set(url).unwrap_or(&none));
            let edge = |to: &NewReference| {
                (
                    Piece::whole(to.target(), to.name()),
                    Piece::whole(url, to.referrer()),
                )
            };
            new.for_each_new_reference(old, self.references, |to| {
                changed_references.added.insert(edge(to));
            });
            new.for_each_dropped_reference(old, self.references, |to| {
                let (target, referrer) = edge(to);
                changed_references
                    .dropped
                    .entry(target)
                    .or_default()
                    .push(referrer);
            });
        }
        changed_references
    }
}

/// The references that differ between the versions.
#[derive(Debug, Default)]
pub(super) struct ChangedReferences {
    /// The referrers that no longer refer to a resource, by that resource.
    dropped: BTreeMap<Piece, Vec<Piece>>,
    /// Pairs of a resource and a referrer that did not need it before.
    added: BTreeSet<(Piece, Piece)>,
}

/// Disjoint sets of resources (union-find).
#[derive(Debug, Default)]
struct Partition {
    ids: BTreeMap<Piece, usize>,
    parents: Vec<usize>,
}

impl Partition {
    /// The representative of the set of a resource, which is added if necessary.
    fn find(&mut self, piece: &Piece) -> usize {
        let id = *self.ids.entry(piece.clone()).or_insert(self.parents.len());
        if id == self.parents.len() {
            self.parents.push(id);
        }
        self.root_of(id)
    }

    fn root_of(&mut self, mut id: usize) -> usize {
        while self.parents[id] != id {
            self.parents[id] = self.parents[self.parents[id]];
            id = self.parents[id];
        }
        id
    }

    fn join(&mut self, first: &Piece, second: &Piece) {
        let first = self.find(first);
        let second = self.find(second);
        // The smaller id represents the set, so sets keep the order of their first pieces.
        self.parents[first.max(second)] = first.min(second);
    }

    fn into_sets(mut self) -> Vec<Vec<Piece>> {
        let mut sets = BTreeMap::<_, Vec<_>>::new();
        for (piece, id) in std::mem::take(&mut self.ids) {
            if !is_backend(&piece.type_url) {
                sets.entry(self.root_of(id)).or_default().push(piece);
            }
        }
        sets.into_values().collect()
    }
}
