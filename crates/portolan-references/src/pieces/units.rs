//! Groups changed resources into units, for a caller that delays whole resources.
//!
//! The search goes upwards, so its cost does not depend on the unchanged resources. A reference of the old version is either in
//! the index of the new one, or a change dropped it.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::CLUSTER;
use portolan_core::{NewReference, ResourceSet, TypeUrl};

use super::ways::{is_backend, leads_on};
use super::{Piece, Pieces};

impl Pieces<'_> {
    /// The connected sets of these changed resources, each sorted, with the unchanged resources above them. Two changes are in
    /// one set if a request can pass both, before or after the change.
    ///
    /// Clusters and their endpoints only connect an internal listener with its callers, and are not in the result. Resources of a
    /// type that `collides` are also connected if they exchange addresses, or if the reader does not know their addresses.
    pub fn units(&self, changed: &[Piece], collides: impl Fn(&TypeUrl) -> bool) -> Vec<Vec<Piece>> {
        let mut sets = Partition::default();
        let mut ahead = changed.to_vec();
        ahead.retain(|piece| !is_backend(&piece.type_url));
        ahead.iter().for_each(|piece| sets.join(piece, piece));
        while let Some(piece) = ahead.pop() {
            for (parent, _) in self.parents(&piece) {
                if leads_on(&parent.type_url, &piece.type_url) {
                    ahead.extend((!sets.ids.contains_key(&parent)).then(|| parent.clone()));
                    sets.join(&piece, &parent);
                }
            }
        }
        let types: BTreeSet<_> = changed.iter().map(|piece| &piece.type_url).collect();
        for url in types.into_iter().filter(|url| collides(url)) {
            let rivals: Vec<_> = changed.iter().filter(|it| it.type_url == *url).collect();
            if rivals.len() < 2 || is_backend(url) {
                continue;
            }
            let sockets = self.sockets_of(rivals.iter().copied());
            for rival in &rivals {
                if sockets.has_unknown() {
                    sets.join(rivals[0], rival);
                }
                for name in sockets.partners(&rival.name) {
                    sets.join(rival, &Piece::whole(url, name));
                }
            }
        }
        sets.into_sets()
    }

    /// The resources whose old versions depend on one of these, directly or not.
    pub fn old_users(&self, of: impl IntoIterator<Item = Piece>) -> BTreeSet<Piece> {
        let (mut users, mut ahead) = (BTreeSet::new(), Vec::from_iter(of));
        while let Some(piece) = ahead.pop() {
            let old = self
                .parents(&piece)
                .into_iter()
                .filter(|(_, is_old)| *is_old);
            ahead.extend(
                old.map(|(user, _)| user)
                    .filter(|user| users.insert(user.clone())),
            );
        }
        users
    }

    /// The resources that refer to one in either version, each with whether its old version depended on it.
    fn parents(&self, piece: &Piece) -> Vec<(Piece, bool)> {
        let Rewiring { dropped, added } = self.rewiring.get_or_init(|| self.find_rewiring());
        let mut parents = Vec::new();
        if !dropped.is_empty() {
            let former = self.identifiers(piece).into_iter();
            let former = former.filter_map(|target| dropped.get(&target)).flatten();
            parents.extend(former.map(|parent| (parent.clone(), true)));
        }
        self.for_each_referrer(piece, |target, referrer, reference| {
            let edge = (target.clone(), Piece::of(referrer));
            let is_old =
                (piece.type_url != CLUSTER || reference.is_needed()) && !added.contains(&edge);
            parents.push((edge.1, is_old));
        });
        parents
    }

    /// Callers with the same sets share the comparisons.
    fn find_rewiring(&self) -> Rewiring {
        let (mut rewiring, none) = (Rewiring::default(), ResourceSet::empty());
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
                rewiring.added.insert(edge(to));
            });
            new.for_each_dropped_reference(old, self.references, |to| {
                let (target, referrer) = edge(to);
                rewiring.dropped.entry(target).or_default().push(referrer);
            });
        }
        rewiring
    }
}

/// The references that differ between the versions.
#[derive(Debug, Default)]
pub(super) struct Rewiring {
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
        let mut id = *self.ids.entry(piece.clone()).or_insert(self.parents.len());
        if id == self.parents.len() {
            self.parents.push(id);
        }
        while self.parents[id] != id {
            self.parents[id] = self.parents[self.parents[id]];
            id = self.parents[id];
        }
        id
    }

    fn join(&mut self, a: &Piece, b: &Piece) {
        let (a, b) = (self.find(a), self.find(b));
        self.parents[a.max(b)] = a.min(b);
    }

    fn into_sets(mut self) -> Vec<Vec<Piece>> {
        let mut sets = BTreeMap::<_, Vec<_>>::new();
        for piece in Vec::from_iter(self.ids.keys().cloned()) {
            if !is_backend(&piece.type_url) {
                sets.entry(self.find(&piece)).or_default().push(piece);
            }
        }
        sets.into_values().collect()
    }
}
