//! Closes virtual hosts and filter chains whose old version must not serve any longer.
//!
//! The closed version of the host `blog` is named `portolan.withheld/blog`, and has its domains but no routes. It still counts as the
//! piece `blog`. It therefore keeps its match keys like any published member, and stays closed for as long as the piece is held, also in a store.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::protobuf;
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Name, Resource};

use super::divided::{self, Divided, Member};
use super::match_keys::{MatchKey, requests};
use super::mix::placeholder_host;
use super::piece::CLOSED;
use super::{NEW, OLD, Piece, Pieces, STAND_IN};
use crate::references::schema::{
    CHAIN_MATCH, CHAIN_MATCHER, CHAIN_NAME, DOMAINS, HOST_NAME, UDP_LISTENER,
};
use crate::wire::put_bytes;

impl Pieces<'_> {
    /// Whether a closed version can replace this member.
    #[must_use]
    pub fn can_close(&self, member: &Piece) -> bool {
        // A matcher selects chains by their names, and QUIC has no chain without filters.
        let is_special = |field| self.has_rest_field(member, field);
        !is_special(CHAIN_MATCHER.1) && !is_special(UDP_LISTENER.1)
    }

    /// Whether the old snapshot has the closed version of this member.
    #[must_use]
    pub fn was_closed(&self, member: &Piece) -> bool {
        self.is_closed(OLD, member)
    }

    pub(super) fn is_closed(&self, side: usize, member: &Piece) -> bool {
        let is_closed = |name| self.divided(member)[side].closed.contains(name);
        member.member.as_ref().is_some_and(is_closed)
    }

    /// The resources of the new snapshot that change if the `closed` members are closed, and if the other `stale` ones receive no
    /// requests that another host had in the old snapshot.
    #[must_use]
    pub fn with_closed(&self, stale: &BTreeSet<Piece>, closed: &BTreeSet<Piece>) -> Vec<Resource> {
        let mut by_resource = BTreeMap::<_, Vec<_>>::new();
        for piece in stale {
            by_resource.entry(piece.resource()).or_default().push(piece);
        }
        let mut changed = Vec::new();
        for (resource, pieces) in by_resource {
            let (mut to_close, open): (Vec<_>, Vec<_>) =
                pieces.into_iter().partition(|piece| closed.contains(piece));
            let inherited = self.inherited_domains(&resource, &open);
            to_close.retain(|piece| !self.is_closed(NEW, piece));
            if to_close.is_empty() && inherited.is_empty() {
                continue;
            }
            let versions = self.divided(&resource);
            let (Some(new), Some(rest)) = (self.resource(NEW, &resource), &versions[NEW].rest)
            else {
                continue;
            };
            let mut members = versions[NEW].members.clone();
            for name in to_close.iter().filter_map(|piece| piece.member.as_ref()) {
                for member in members.get_mut(name).into_iter().flatten() {
                    *member = closed_version(&resource, name, member);
                }
            }
            if !inherited.is_empty() {
                let name = format!("{STAND_IN}.inherited");
                members.insert(
                    name.as_str().into(),
                    vec![placeholder_host(&name, &inherited)],
                );
            }
            changed.push(divided::join(rest, &members, new));
        }
        changed
    }

    /// The domains whose requests would fall from another host to one of these stale wildcard hosts.
    ///
    /// The change may remove a strict host because the new version of the wildcard has its rule. The placeholder for such a domain is
    /// another host in the next change too, so it remains while the wildcard is stale.
    fn inherited_domains(&self, routes: &Piece, stale: &[&Piece]) -> Vec<MatchKey> {
        let has_wildcard = |host: &&Piece| {
            let match_keys = self.match_keys_of(NEW, host);
            match_keys
                .iter()
                .any(|match_key| match_key.name.contains(&b'*'))
        };
        if routes.type_url != ROUTE || !stale.iter().any(has_wildcard) {
            return Vec::new();
        }
        let sides = [OLD, NEW].map(|side| self.claims_if(side, routes, |_| true));
        let mut lost = Vec::from_iter(sides[OLD].iter());
        lost.retain(|(match_key, owners)| {
            sides[NEW].owners(match_key).is_none()
                && !stale.iter().any(|host| owners.contains(host))
        });
        let mut lost = BTreeMap::from_iter(
            lost.into_iter()
                .map(|(match_key, _)| (match_key.name.clone(), match_key)),
        );
        let Some(requests) = requests(&sides) else {
            // There are too many wildcards to find the heir of each domain.
            return lost.into_values().collect();
        };
        let mut inherited = Vec::new();
        for (destination, names) in requests {
            for name in names {
                let heirs = sides[NEW].select(destination, &name).bucket;
                if heirs.values().flatten().any(|heir| stale.contains(&heir))
                    && let Some(domain) = sides[OLD].select(destination, &name).name
                {
                    inherited.extend(lost.remove(domain));
                }
            }
        }
        inherited.sort();
        inherited
    }
}

impl Piece {
    /// The closed virtual hosts or filter chains of a resource.
    #[must_use]
    pub fn closed_members(resource: &Resource) -> Vec<Self> {
        let whole = Self::of(resource);
        let names = Divided::of(resource).closed.into_iter();
        names.map(|name| whole.with_member(name)).collect()
    }

    /// Like [`members`](Self::members), without the closed ones.
    #[must_use]
    pub fn open_members(resource: &Resource) -> Vec<Self> {
        let whole = Self::of(resource);
        let Divided {
            members, closed, ..
        } = Divided::of(resource);
        let is_open = |name: &Name| !name.starts_with(STAND_IN) && !closed.contains(name);
        let names = members.into_keys().filter(is_open);
        names.map(|name| whole.with_member(name)).collect()
    }
}

/// A virtual host without routes answers 404, and a filter chain without filters closes its connections.
fn closed_version(resource: &Piece, name: &Name, open: &Member) -> Member {
    let (name_field, claims_field) = if resource.type_url == LISTENER {
        (CHAIN_NAME, CHAIN_MATCH)
    } else {
        (HOST_NAME, DOMAINS)
    };
    let mut body = Vec::new();
    put_bytes(
        name_field.1,
        format!("{CLOSED}{name}").as_bytes(),
        &mut body,
    );
    for match_key in protobuf::repeated(&open.body, claims_field.1) {
        put_bytes(claims_field.1, match_key, &mut body);
    }
    Member {
        number: open.number,
        body: body.into(),
    }
}
