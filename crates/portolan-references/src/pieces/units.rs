//! Groups changed resources into units, for a caller that delays whole resources.
//!
//! The search goes upwards, so its cost does not depend on the unchanged resources. A reference of the old version is either in
//! the index of the new one, or a change dropped it.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::CLUSTER;
use portolan_core::{Reference, ResourceSet, TypeUrl};

use super::ways::{is_backend, is_needed, leads_on};
use super::{NEW, OLD, Piece, Pieces};

impl Pieces<'_> {
    /// The connected sets of these changed resources, each sorted, with the unchanged resources above them. Two changes are in
    /// one set if a request can pass both, before or after the change.
    ///
    /// Clusters and assignments only connect an internal listener with its callers, and are not in the result. Resources of a
    /// type that `collides` are also connected if they exchange addresses, or if the reader does not know their addresses.
    pub fn units(&self, changed: &[Piece], collides: impl Fn(&TypeUrl) -> bool) -> Vec<Vec<Piece>> {
        let mut sets = Partition::default();
        changed.iter().for_each(|piece| sets.join(piece, piece));
        let mut ahead = changed.to_vec();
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
            if rivals.len() < 2 {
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
        let dropped = self.dropped.get_or_init(|| self.dropped_references());
        let mut parents = Vec::new();
        if !dropped.is_empty() {
            let former = self.identifiers(piece).into_iter();
            let former = former.filter_map(|target| dropped.get(&target)).flatten();
            parents.extend(former.map(|parent| (parent.clone(), true)));
        }
        self.for_each_referrer(piece, |target, referrer| {
            let parent = Piece::of(referrer.resource());
            let matters = |to: &Reference| piece.type_url != CLUSTER || is_needed(to);
            let is_old = match self.resource(OLD, &parent) {
                Some(old) if old.same_content(referrer.resource()) => matters(referrer.reference()),
                Some(old) => old.facts(self.references).references().iter().any(|to| {
                    *to.name() == target.name && *to.target() == target.type_url && matters(to)
                }),
                None => false,
            };
            parents.push((parent, is_old));
        });
        parents
    }

    /// The referrers that no longer refer to a resource, by that resource. Callers with the same sets share the comparison.
    fn dropped_references(&self) -> BTreeMap<Piece, Vec<Piece>> {
        let (mut dropped, none) = (BTreeMap::<_, Vec<_>>::new(), ResourceSet::empty());
        for (url, old) in self.sides[OLD].sets() {
            let new = self.sides[NEW].set(url).unwrap_or(&none);
            new.for_each_dropped_reference(old, self.references, |to| {
                let referrers = dropped.entry(Piece::whole(to.target(), to.name()));
                referrers
                    .or_default()
                    .push(Piece::whole(url, to.referrer()));
            });
        }
        dropped
    }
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
