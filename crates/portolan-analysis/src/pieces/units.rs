//! Groups changed resources into units, for a caller that delays whole resources.
//!
//! The search goes upwards, so its cost does not depend on the unchanged resources. A reference of the old version is either in
//! the index of the new one, or a change dropped it.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::internal::NewReference;
use portolan_core::well_known::CLUSTER;
use portolan_core::{Reference, TypeUrl};

use super::paths::{is_backend, leads_on};
use super::{NEW, OLD, Piece, Pieces};
use crate::references::shares::is_idle;

impl Pieces<'_> {
    /// The connected sets of these changed resources, each sorted, with the unchanged resources above them. Two changes are in
    /// one set if a request can pass both, before or after the change.
    ///
    /// Clusters and their endpoints only connect an internal listener with its callers, and are not in the result. Resources of a
    /// type that `collides` are also connected if they exchange addresses, or if the reader does not know their addresses.
    pub fn units(
        &self,
        changed: &[Piece],
        collides: impl Fn(&TypeUrl) -> bool,
    ) -> Arc<Vec<Vec<Piece>>> {
        let mut colliding = BTreeSet::from_iter(changed.iter().map(|piece| piece.type_url.clone()));
        colliding.retain(|url| collides(url) && !is_backend(url));
        let question = (changed.to_vec(), colliding);
        self.comparison_cache().units.get(&question, || {
            let mut sets = Partition::default();
            self.join_by_references(changed, &mut sets);
            for url in &question.1 {
                self.join_by_addresses(url, changed, &mut sets);
            }
            sets.into_sets()
        })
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
            for parent in self.parents(&piece) {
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

    /// The resources whose old versions depend on this one, directly or not. An [idle](is_idle) reference is no dependency.
    #[must_use]
    pub fn old_users(&self, used: &Piece) -> Arc<BTreeSet<Piece>> {
        self.comparison_cache().old_users.get(used, || {
            let mut users = BTreeSet::new();
            let mut unvisited = vec![used.clone()];
            while let Some(piece) = unvisited.pop() {
                for parent in self.old_parents(&piece) {
                    if users.insert(parent.clone()) {
                        unvisited.push(parent);
                    }
                }
            }
            users
        })
    }

    /// The resources that refer to one in either version.
    fn parents(&self, piece: &Piece) -> Vec<Piece> {
        let mut parents = Vec::new();
        self.for_each_former_referrer(piece, |_, referrer| parents.push(referrer.clone()));
        self.for_each_referrer(piece, |_, referrer, _| parents.push(Piece::of(referrer)));
        parents
    }

    /// The resources whose old versions depended on one.
    fn old_parents(&self, piece: &Piece) -> Vec<Piece> {
        let is_cluster = piece.type_url == CLUSTER;
        let mut parents = Vec::new();
        self.for_each_former_referrer(piece, |target, referrer| {
            if !is_cluster || self.had_reference(referrer, target, |old| !is_idle(old)) {
                parents.push(referrer.clone());
            }
        });
        self.for_each_referrer(piece, |target, referrer, reference| {
            let edge = (target.clone(), Piece::of(referrer));
            let was_dependency = if is_cluster && !reference.gets_requests() {
                // The added references never include such a one, so only the old version can show what it was before.
                self.had_reference(&edge.1, target, Reference::gets_requests)
            } else {
                !self.added_references().contains(&edge)
            };
            if was_dependency {
                parents.push(edge.1);
            }
        });
        parents
    }

    /// Whether the old version of a resource has a reference to `target` for which `counts` is true.
    fn had_reference(
        &self,
        referrer: &Piece,
        target: &Piece,
        counts: fn(&Reference) -> bool,
    ) -> bool {
        let Some(old) = self.resource(OLD, referrer) else {
            return false;
        };
        if !self.is_unstored {
            let facts = old.facts(self.references);
            return facts
                .references_named(&target.type_url, &target.name)
                .any(counts);
        }
        self.references(old).iter().any(|reference| {
            *reference.name() == target.name
                && *reference.target() == target.type_url
                && counts(reference)
        })
    }

    /// Visits the resources that no longer refer to one, with the name that they used for it. The index of the new snapshot lacks them.
    fn for_each_former_referrer(&self, piece: &Piece, mut visit: impl FnMut(&Piece, &Piece)) {
        let dropped = self.dropped_references();
        if dropped.is_empty() {
            return;
        }
        for target in self.identifiers(piece) {
            for referrer in dropped.get(&target).into_iter().flatten() {
                visit(&target, referrer);
            }
        }
    }

    fn dropped_references(&self) -> &BTreeMap<Piece, Vec<Piece>> {
        self.changed_references.dropped.get_or_init(|| {
            let mut dropped = BTreeMap::<_, Vec<_>>::new();
            for (url, old) in self.sides[OLD].sets() {
                let new = self.sides[NEW].set(url).cloned().unwrap_or_default();
                new.for_each_dropped_reference(old, self.references, |reference| {
                    let (target, referrer) = edge_of(url, reference);
                    dropped.entry(target).or_default().push(referrer);
                });
            }
            dropped
        })
    }

    fn added_references(&self) -> &BTreeSet<(Piece, Piece)> {
        self.changed_references.added.get_or_init(|| {
            let mut added = BTreeSet::new();
            for (url, new) in self.sides[NEW].sets() {
                let old = self.sides[OLD].set(url).cloned().unwrap_or_default();
                new.for_each_new_reference(&old, self.references, |reference| {
                    added.insert(edge_of(url, reference));
                });
            }
            added
        })
    }
}

/// The references that differ between the versions. Callers with the same sets share the comparisons behind them.
#[derive(Debug, Default)]
pub(super) struct ChangedReferences {
    /// The referrers that no longer refer to a resource, by that resource.
    dropped: OnceCell<BTreeMap<Piece, Vec<Piece>>>,
    /// Pairs of a resource and a referrer that did not need it before.
    added: OnceCell<BTreeSet<(Piece, Piece)>>,
}

/// The target of a reference, and its referrer of this type.
fn edge_of(referrer_type: &TypeUrl, reference: &NewReference) -> (Piece, Piece) {
    let target = Piece::whole(reference.target(), reference.name());
    let referrer = Piece::whole(referrer_type, reference.referrer());
    (target, referrer)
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
