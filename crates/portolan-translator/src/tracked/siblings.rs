//! Finds the virtual hosts and filter chains that one part names. They wait together.
//!
//! No request passes two of them, so no reference connects them. But half of such a change can redirect to a filter chain that was left
//! out, or serve a domain over HTTPS that a check has denied for HTTP.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::Snapshot;
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_references::pieces::{Piece, PieceChange, Pieces};

use super::assembly::Assembly;
use super::contents::entry;
use super::graph::InstanceId;
use super::members::Member;
use super::{Key, key_of};

pub(super) struct Siblings<'a> {
    next: &'a Snapshot,
    /// The changed virtual hosts and filter chains, each with the part that names it. A name of several parts connects nothing, because
    /// they can belong to different tenants.
    owners: BTreeMap<Piece, Option<InstanceId>>,
    /// A first snapshot has no working version to protect, so a resource that is left out as a whole takes no other pieces with it.
    is_first: bool,
}

impl Assembly {
    pub(super) fn siblings<'a>(
        &self,
        change: &Pieces<'_>,
        next: &'a Snapshot,
        is_first: bool,
    ) -> Siblings<'a> {
        let urls = [ROUTE, LISTENER].into_iter();
        let urls = urls.filter(|_| self.log.has_names());
        let mut changed = Vec::from_iter(urls.flat_map(|url| change.changed(&url)));
        changed.retain(|(piece, _)| piece.member.is_some());
        let resources = BTreeSet::from_iter(changed.iter().map(|(piece, _)| piece.key()));
        let mut named = BTreeMap::<_, BTreeSet<_>>::new();
        for (key, adder) in self.adders(&resources) {
            for (name, parts) in self.owners(adder, &key.0) {
                let piece = Piece::whole(&key.0, key.1.clone()).with_member(name);
                (named.entry(piece).or_default()).extend(parts.into_iter().map(Member::id));
            }
        }
        // No function may read the part of a removed piece any more, and its resource may have no adder.
        let by_name = std::cell::LazyCell::new(|| self.parts_by_name());
        let owners = changed.into_iter().map(|(piece, how)| {
            let name = piece.member.clone().filter(|_| how == PieceChange::Removed);
            let former = || by_name.get(&(piece.type_url.clone(), name?));
            let parts = named.get(&piece).or_else(former);
            let only = parts.filter(|it| it.len() == 1).and_then(BTreeSet::first);
            (piece, only.copied())
        });
        Siblings {
            next,
            owners: owners.collect(),
            is_first,
        }
    }

    /// The parts that name each piece, or else those whose published runs did.
    fn parts_by_name(&self) -> BTreeMap<Key, BTreeSet<InstanceId>> {
        let (mut present, mut former) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeMap::new());
        for member in self.members.iter().filter(|it| it.contribution().is_some()) {
            let published = self.published(member.id());
            for (run, parts) in [(Some(&member.run), &mut present), (published, &mut former)] {
                for name in run.into_iter().flat_map(|run| run.names.iter()) {
                    parts.entry(name.clone()).or_default().insert(member.id());
                }
            }
        }
        former.append(&mut present);
        former
    }

    /// The resources in which the named pieces of these parts can be.
    pub(super) fn resources_around(
        &self,
        parts: impl IntoIterator<Item = InstanceId>,
    ) -> impl Iterator<Item = Key> {
        let above = self.members.closure(parts, Member::readers).into_iter();
        let resources = above.flat_map(|member| member.run.resources.iter().map(key_of));
        resources.filter(|(url, _)| *url == ROUTE || *url == LISTENER)
    }
}

impl Siblings<'_> {
    /// The parts with a changed piece among `waiting`, each with the seed of this piece.
    pub(super) fn parts(&self, waiting: &BTreeMap<Piece, Piece>) -> BTreeMap<InstanceId, Piece> {
        let mut parts = BTreeMap::new();
        for (piece, owner) in &self.owners {
            // The resource of a failed part is missing, so all its members only seem to change.
            let counts = !self.is_first && entry(self.next, &piece.key()).is_some();
            let of_resource = || waiting.get(&piece.resource()).filter(|_| counts);
            if let Some((owner, seed)) = owner.zip(waiting.get(piece).or_else(of_resource)) {
                parts.entry(owner).or_insert_with(|| seed.clone());
            }
        }
        parts
    }

    /// The changed pieces of these [parts](Self::parts) that do not wait yet, each with the seed of its part.
    pub(super) fn missing(&self, waiting: &BTreeMap<Piece, Piece>) -> Vec<(Piece, Piece)> {
        let parts = self.parts(waiting);
        let (mut missing, mut leaving) = (Vec::new(), BTreeSet::new());
        for (piece, owner) in &self.owners {
            if waiting.contains_key(piece) || waiting.contains_key(&piece.resource()) {
                continue;
            }
            match owner.and_then(|owner| parts.get(&owner)) {
                Some(seed) => missing.push((piece.clone(), seed.clone())),
                // A removed resource can only be kept whole, which would also keep this member of another part.
                None if entry(self.next, &piece.key()).is_none() => _ = leaving.insert(piece.key()),
                None => {}
            }
        }
        missing.retain(|(piece, _)| !leaving.contains(&piece.key()));
        missing
    }
}
