//! Builds the snapshot in which some pieces keep their old version.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_core::{Name, Reference, Resource, ResourceSet, ResourceSetEdit, Snapshot, TypeUrl};

use super::divided::{self, Member};
use super::match_keys::MatchKey;
use super::{NEW, OLD, Piece, Pieces, STAND_IN, decides};
use crate::references::schema::chain_match::SERVER_NAMES;
use crate::references::schema::{
    CHAIN_MATCH, CHAIN_NAME, DOMAINS, HOST_NAME, INLINE_CHAINS, INLINE_HOSTS,
};
use crate::wire::put_bytes;

impl Pieces<'_> {
    /// The new snapshot with these pieces as in the old one, or left out. They come from [`Self::waiting_with`].
    ///
    /// Removed resources remain if a kept piece refers to them. If another member would match the names that only a waiting
    /// version claims, a placeholder gets them: a virtual host without routes, or a filter chain without filters.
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
        let held: BTreeSet<_> = held
            .into_iter()
            .filter(|piece| self.is_changed(piece))
            .collect();
        let resources: BTreeSet<_> = held.iter().map(|piece| piece.resource()).collect();
        let mut entries = BTreeMap::new();
        for resource in &resources {
            entries.insert(resource.key(), self.revert(resource, &held));
        }
        // A kept version can refer to removed resources, and those to further ones.
        let mut unvisited: Vec<_> = entries.values().flatten().cloned().collect();
        while let Some(referrer) = unvisited.pop() {
            for reference in self.references(&referrer).iter() {
                if !self.must_restore(reference) {
                    continue;
                }
                let Some(old) = self.sides[OLD].set(reference.target()) else {
                    continue;
                };
                for removed in old.identified_by(reference.name()) {
                    if let Entry::Vacant(entry) = entries.entry(Piece::of(removed).key()) {
                        entry.insert(Some(removed.clone()));
                        unvisited.push(removed.clone());
                    }
                }
            }
        }
        entries
    }

    /// Whether the target of a kept reference must come from the old snapshot.
    fn must_restore(&self, reference: &Reference) -> bool {
        let url = reference.target();
        let is_restorable = self.rules.restores_all_types || decides(url) || *url == CLUSTER;
        let is_missing = |set: &ResourceSet| set.identified_by(reference.name()).next().is_none();
        is_restorable && self.sides[NEW].set(url).is_some_and(is_missing)
    }

    /// The entry of one resource in the mixture, or `None` if it is left out.
    fn revert(&self, resource: &Piece, held: &BTreeSet<&Piece>) -> Option<Resource> {
        let old = self.entry(OLD, resource);
        // The members of a pending entry are unknown, so none of them can be kept alone.
        if held.contains(resource) || old.is_some_and(Resource::is_pending) {
            return old.cloned();
        }
        let versions = self.divided(resource);
        let (Some(new), Some(rest)) = (self.resource(NEW, resource), &versions[NEW].rest) else {
            // The change removes the resource, so no new version can take the kept members.
            return old.cloned();
        };
        let mut members = BTreeMap::new();
        for side in [OLD, NEW] {
            for (name, member) in &versions[side].members {
                let is_held = held.contains(&resource.with_member(name));
                let source = if is_held { OLD } else { NEW };
                if side == source {
                    members.insert(name.clone(), member.clone());
                }
            }
        }
        let closed = self.to_close(resource, &|piece| held.contains(piece));
        if resource.type_url == LISTENER {
            for (position, match_key) in closed.iter().enumerate() {
                let (name, chain) = placeholder_chain(position, match_key);
                members.insert(name, vec![chain]);
            }
        } else if !closed.is_empty() {
            members.insert(STAND_IN.into(), vec![placeholder_host(STAND_IN, &closed)]);
        }
        if versions[OLD].rest.as_ref() == Some(rest) && versions[OLD].members == members {
            // Joining can reorder the fields, which would give the same content a new version.
            return old.cloned();
        }
        Some(divided::join(rest, &members, new))
    }
}

/// A virtual host without routes answers 404.
pub(super) fn placeholder_host(name: &str, match_keys: &[MatchKey]) -> Member {
    let mut host = Vec::new();
    put_bytes(HOST_NAME.1, name.as_bytes(), &mut host);
    for match_key in match_keys {
        put_bytes(DOMAINS.1, &match_key.name, &mut host);
    }
    Member {
        number: INLINE_HOSTS.1,
        body: host.into(),
    }
}

/// A filter chain without filters closes its connections.
fn placeholder_chain(position: usize, match_key: &MatchKey) -> (Name, Member) {
    let mut matchers = [
        &match_key.destination.ranges[..],
        &match_key.destination.port,
        &match_key.detail,
    ]
    .concat();
    if match_key.name != b"*" {
        put_bytes(SERVER_NAMES.1, &match_key.name, &mut matchers);
    }
    let name = format!("{STAND_IN}.{position}");
    let mut chain = Vec::new();
    put_bytes(CHAIN_MATCH.1, &matchers, &mut chain);
    put_bytes(CHAIN_NAME.1, name.as_bytes(), &mut chain);
    let member = Member {
        number: INLINE_CHAINS.1,
        body: chain.into(),
    };
    (name.into(), member)
}
