//! Builds the snapshot in which some pieces keep their old version.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_core::{Name, Resource, ResourceSet, ResourceSetEdit, Snapshot, TypeUrl};

use super::claims::Claim;
use super::divided::{self, Member};
use super::{NEW, OLD, Piece, Pieces, STAND_IN, decides};
use crate::schema::{
    CHAIN_MATCH, CHAIN_NAME, DOMAINS, HOST_NAME, INLINE_CHAINS, INLINE_HOSTS, SERVER_NAMES,
};
use crate::wire::put_bytes;

impl Pieces<'_> {
    /// The new snapshot with these pieces as in the old one, or left out. They come from [`Self::waiting_with`].
    ///
    /// Removed resources remain if a kept piece refers to them. If another member would match the names that only a waiting
    /// version claims, a stand-in gets them: a virtual host without routes, or a filter chain without filters.
    pub fn mix<'p>(&self, held: impl IntoIterator<Item = &'p Piece>) -> Snapshot {
        let mut sets = BTreeMap::<_, ResourceSetEdit>::new();
        for ((url, name), entry) in self.reverted(held) {
            let edit = |url: &_| self.sides[NEW].set(url).cloned().unwrap_or_default().edit();
            let set = sets.entry(url).or_insert_with_key(edit);
            match entry {
                Some(resource) => set.upsert(resource),
                None => set.remove(name),
            };
        }
        self.sides[NEW].with_sets(sets.into_iter().map(|(url, set)| (url, set.finish())))
    }

    /// The entries by which the [mixture](Self::mix) differs from the new snapshot. `None` removes a resource.
    pub fn reverted<'p>(
        &self,
        held: impl IntoIterator<Item = &'p Piece>,
    ) -> BTreeMap<(TypeUrl, Name), Option<Resource>> {
        let held: BTreeSet<_> = held.into_iter().filter(|it| self.is_changed(it)).collect();
        let resources: BTreeSet<_> = held.iter().map(|piece| piece.resource()).collect();
        let entries = resources
            .iter()
            .map(|it| (it.key(), self.revert(it, &held)));
        let mut entries: BTreeMap<_, _> = entries.collect();
        let mut ahead: Vec<_> = entries.values().flatten().cloned().collect();
        while let Some(referrer) = ahead.pop() {
            for to in self.references(&referrer).iter() {
                let (url, name) = (to.target(), to.name());
                // Steering takes endpoints and secrets from the newest model.
                let is_ours = !self.is_after_nack || decides(url) || *url == CLUSTER;
                let is_missing = |set: &ResourceSet| set.identified_by(name).next().is_none();
                if !is_ours || !self.sides[NEW].set(url).is_some_and(is_missing) {
                    continue;
                }
                let old = self.sides[OLD].set(url).into_iter();
                for removed in old.flat_map(|set| set.identified_by(name)) {
                    entries.entry(Piece::of(removed).key()).or_insert_with(|| {
                        ahead.push(removed.clone());
                        Some(removed.clone())
                    });
                }
            }
        }
        entries
    }

    fn revert(&self, resource: &Piece, held: &BTreeSet<&Piece>) -> Option<Resource> {
        let (old, versions) = (self.entry(OLD, resource), self.divided(resource));
        let new = self
            .resource(NEW, resource)
            .zip(versions[NEW].rest.as_ref());
        let is_whole = held.contains(resource) || old.is_some_and(Resource::is_pending);
        let Some((new, rest)) = new.filter(|_| !is_whole) else {
            return old.cloned();
        };
        let mut members = BTreeMap::new();
        for side in [OLD, NEW] {
            let all = versions[side].members.iter();
            let own = all.filter(|it| held.contains(&resource.with_member(it.0)) == (side == OLD));
            members.extend(own.map(|(name, member)| (name.clone(), member.clone())));
        }
        let closed = self.to_close(resource, &|piece| held.contains(piece));
        members.extend(match resource.type_url == LISTENER {
            true => closed.iter().enumerate().map(closing_chain).collect(),
            false => Vec::from_iter((!closed.is_empty()).then(|| closing_host(&closed))),
        });
        match versions[OLD].rest.as_ref() == Some(rest) && versions[OLD].members == members {
            true => old.cloned(),
            false => Some(divided::join(rest, &members, new)),
        }
    }
}

/// A virtual host without routes answers 404.
fn closing_host(claims: &[Claim]) -> (Name, Vec<Member>) {
    let mut host = Vec::new();
    put_bytes(HOST_NAME.1, STAND_IN.as_bytes(), &mut host);
    for claim in claims {
        put_bytes(DOMAINS.1, &claim.name, &mut host);
    }
    let (number, body) = (INLINE_HOSTS.1, host.into());
    (STAND_IN.into(), vec![Member { number, body }])
}

/// A filter chain without filters closes its connections.
fn closing_chain((position, claim): (usize, &Claim)) -> (Name, Vec<Member>) {
    let mut matchers = [&claim.place[1][..], &claim.place[0], &claim.detail].concat();
    if claim.name != b"*" {
        put_bytes(SERVER_NAMES.1, &claim.name, &mut matchers);
    }
    let (name, mut chain) = (format!("{STAND_IN}.{position}"), Vec::new());
    put_bytes(CHAIN_MATCH.1, &matchers, &mut chain);
    put_bytes(CHAIN_NAME.1, name.as_bytes(), &mut chain);
    let (number, body) = (INLINE_CHAINS.1, chain.into());
    (name.into(), vec![Member { number, body }])
}
