//! Selects a virtual host or a filter chain as Envoy does, to find the pieces that exchange requests.
//!
//! Envoy narrows the chains of a listener by destination, then by server name, then by the other matchers, and never goes back.
//! A virtual host is the special case with only a name.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::protobuf::{self, Value};
use portolan_core::well_known::{LISTENER, ROUTE, VIRTUAL_HOST};

use super::divided::Member;
use super::{NEW, OLD, Piece, Pieces, STAND_IN};
use crate::schema::{
    CHAIN_MATCH, CHAIN_MATCHER, DEFAULT_CHAIN, DESTINATION_PORT, DESTINATION_RANGES, DOMAINS,
    SERVER_NAMES, TRANSPORT_PROTOCOL, UDP_LISTENER,
};
use crate::wire;

/// With more combinations of a prefix and a suffix wildcard than this, a resource is not divided.
const MAX_PAIRS: usize = 10_000;

/// The `detail` of the default filter chain. It is no valid encoding.
const FALLBACK: &[u8] = &[0xff];

/// The requests that a member selects, unless another claim is more specific. A claim with two owners is invalid.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    /// The encoded matchers of the destination's port and address.
    pub(super) place: [Vec<u8>; 2],
    /// A domain or a server name in lower case. `*` for a chain without server names.
    pub(super) name: Vec<u8>,
    /// The other encoded matchers.
    pub(super) detail: Vec<u8>,
}

/// The version that the requests of a member meet in a mixture, in the member itself and on the rest of their way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    Old,
    New,
    /// The member is unchanged, and only some of its requests meet a kept piece.
    Both,
}

type Place = [Vec<u8>; 2];
/// The owners of one name by the details of their claims.
type Bucket = BTreeMap<Vec<u8>, BTreeSet<Piece>>;

/// The claims of the members of one resource.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Claims(BTreeMap<Place, BTreeMap<Vec<u8>, Bucket>>);

impl Pieces<'_> {
    /// The members of a resource that claim a domain or a match of another member, except the one that had it before. Each comes
    /// with one such domain or server name in lower case, unless it is a filter chain without server names.
    #[must_use]
    pub fn usurpers(&self, resource: &Piece) -> Vec<(Piece, Option<String>)> {
        if self.has_rest_field(resource, CHAIN_MATCHER.1) {
            return Vec::new();
        }
        let [before, after] = [OLD, NEW].map(|side| self.claims(side, resource));
        let mut usurpers = BTreeMap::new();
        for (claim, owners) in after.iter().filter(|(_, owners)| owners.len() > 1) {
            let had = |owner: &&Piece| before.owners(&claim).is_some_and(|it| it.contains(owner));
            let has_name = resource.type_url != LISTENER || !matches!(&claim.name[..], b"" | b"*");
            let name = || has_name.then(|| String::from_utf8_lossy(&claim.name).into_owned());
            for owner in owners.iter().filter(|owner| !had(owner)) {
                usurpers.entry(owner.clone()).or_insert_with(name);
            }
        }
        Vec::from_iter(usurpers)
    }

    /// Further members of a resource that must wait, so that each request meets the member of the old or of the new version.
    /// Each comes with a waiting member that is involved. `None` if the resource cannot be divided.
    pub(super) fn conflicts(
        &self,
        resource: &Piece,
        age: &dyn Fn(&Piece) -> Age,
    ) -> Option<BTreeMap<Piece, Option<Piece>>> {
        let waits = |piece: &Piece| age(piece) == Age::Old;
        let sides = [OLD, NEW].map(|side| self.claims(side, resource));
        let mut conflicts = BTreeMap::new();
        if sides[OLD] == sides[NEW] {
            return Some(conflicts);
        }
        let (mut mixed, closed) = self.mixed_claims(&sides, &waits);
        // A matcher selects chains by their names, QUIC has no chain without filters, and a listener needs a chain.
        let is_special = |field| self.has_rest_field(resource, field);
        let is_empty = resource.type_url == LISTENER && mixed.0.is_empty();
        if is_special(CHAIN_MATCHER.1) || is_special(UDP_LISTENER.1) || is_empty {
            return None;
        }
        let stand_in = resource.with_member(STAND_IN);
        closed.iter().for_each(|claim| mixed.add(claim, &stand_in));
        for (place, requests) in requests(&sides)? {
            let is_comparable = sides
                .each_ref()
                .map(|it| it.rivals(place).eq(mixed.rivals(place)));
            for request in requests {
                let buckets = sides.each_ref().map(|it| it.select(place, &request).1);
                let got = mixed.select(place, &request).1;
                // After a NACK, the way below and above a member does not count.
                let is_indifferent = self.is_after_nack
                    || (buckets[OLD] == buckets[NEW] && is_comparable == [true; 2]);
                let is_like = |side: usize, detail: &Vec<u8>| {
                    let is_of_side = |owner| {
                        age(owner) == [Age::Old, Age::New][side]
                            || (is_indifferent && !self.is_changed(owner))
                    };
                    is_comparable[side]
                        && buckets[side].keys().eq(got.keys())
                        && got[detail].is_subset(&buckets[side][detail])
                        && got[detail].iter().all(is_of_side)
                };
                // A stand-in must not close the names of a member that the change removes.
                let is_closed = |detail| {
                    let former = sides[OLD].select(place, &request).0;
                    let remains = |detail: &Vec<u8>| match former.filter(|_| detail != FALLBACK) {
                        Some(name) => mixed
                            .bucket(place, name)
                            .is_some_and(|it| it.contains_key(detail)),
                        None => mixed.owners(&fallback()).is_some(),
                    };
                    got[detail].contains(&stand_in) && buckets[OLD].keys().all(remains)
                };
                let is_fine = |it| is_closed(it) || is_like(OLD, it) || is_like(NEW, it);
                if got.keys().all(is_fine)
                    && (!got.is_empty() || buckets.iter().any(Bucket::is_empty))
                {
                    continue;
                }
                let involved = buckets.iter().chain([&got]).flat_map(Bucket::values);
                let mut involved: Vec<_> = involved.flatten().cloned().collect();
                if is_comparable != [true; 2] {
                    involved.extend(owners_of_moved_places(&sides));
                }
                let rival = involved.iter().find(|it| age(it) != Age::New).cloned();
                conflicts.extend(involved.into_iter().map(|piece| (piece, rival.clone())));
            }
        }
        conflicts.retain(|piece, _| *piece != stand_in && !waits(piece));
        Some(conflicts)
    }

    /// The claims of a resource that need a stand-in, because another member would get their requests.
    pub(super) fn to_close(&self, resource: &Piece, waits: &dyn Fn(&Piece) -> bool) -> Vec<Claim> {
        let sides = [OLD, NEW].map(|side| self.claims(side, resource));
        let (mixed, mut closed) = self.mixed_claims(&sides, waits);
        let has_wildcard = mixed.iter().any(|(claim, _)| claim.name.contains(&b'*'));
        closed.retain(|claim| {
            mixed.0.keys().any(|place| *place != claim.place)
                || !mixed.select(&claim.place, &claim.name).1.is_empty()
                || (has_wildcard && claim.name.contains(&b'*'))
        });
        closed
    }

    /// The members of a resource that take requests from each other, or `None` if there are too many wildcards to find out.
    pub(super) fn exchanging(&self, resource: &Piece) -> Option<BTreeSet<Piece>> {
        // Stand-ins take requests too.
        let sides = [OLD, NEW].map(|side| self.claims_if(side, resource, |_| true));
        let mut found = BTreeSet::new();
        if sides[OLD] == sides[NEW] {
            return Some(found);
        }
        for (place, requests) in requests(&sides)? {
            let is_moved = !sides[OLD].rivals(place).eq(sides[NEW].rivals(place));
            for request in requests {
                let [old, new] = sides.each_ref().map(|it| it.select(place, &request).1);
                if is_moved || old != new {
                    found.extend(old.into_values().chain(new.into_values()).flatten());
                }
            }
        }
        Some(found)
    }

    /// The claims of the mixture, and the new claims that only waiting members make.
    fn mixed_claims(
        &self,
        sides: &[Claims; 2],
        waits: &dyn Fn(&Piece) -> bool,
    ) -> (Claims, Vec<Claim>) {
        let mut mixed = Claims::default();
        for side in [OLD, NEW] {
            for (claim, owners) in sides[side].iter() {
                let owners = owners.iter().filter(|owner| waits(owner) == (side == OLD));
                owners.for_each(|owner| mixed.add(&claim, owner));
            }
        }
        // Envoy would NACK a discovered virtual host that arrives before its stand-in has left.
        let closed = sides[NEW].iter().filter(|(claim, owners)| {
            !self.is_after_nack
                && sides[OLD]
                    .owners(claim)
                    .or_else(|| mixed.owners(claim))
                    .is_none()
                && owners
                    .iter()
                    .all(|it| it.member.is_some() && claim.is_valid_in(it))
        });
        // A stand-in with a place or a name of its own must close all of it. Envoy would give the rest to the default chain.
        let closed = closed.filter_map(|(mut claim, _)| {
            if claim.name != b"*" && mixed.bucket(&claim.place, &claim.name).is_none() {
                claim.detail.clear();
            }
            let has_place = claim.place == Place::default() || mixed.0.contains_key(&claim.place);
            (has_place || (claim.name == b"*" && claim.detail.is_empty())).then_some(claim)
        });
        let closed = Vec::from_iter(closed.collect::<BTreeSet<_>>());
        (mixed, closed)
    }

    fn claims(&self, side: usize, resource: &Piece) -> Claims {
        self.claims_if(side, resource, |name| !self.is_stand_in(name))
    }

    fn claims_if(&self, side: usize, resource: &Piece, counts: impl Fn(&str) -> bool) -> Claims {
        let versions = self.divided(resource);
        let inline = versions[side].members.keys().filter(|name| counts(name));
        let mut owners: Vec<_> = inline.map(|name| resource.with_member(name)).collect();
        if resource.type_url == ROUTE {
            let discovered = self.selected(side, &VIRTUAL_HOST, &format!("{}/", resource.name));
            owners.extend(discovered.into_iter().map(Piece::of));
        }
        let mut claims = Claims::default();
        for owner in &owners {
            let own = self.claims_of(side, owner);
            own.iter().for_each(|claim| claims.add(claim, owner));
        }
        claims
    }

    /// The claims of a member, which can be a discovered virtual host.
    pub(super) fn claims_of(&self, side: usize, piece: &Piece) -> Vec<Claim> {
        let Some(name) = &piece.member else {
            let host = self.resource(side, piece);
            return host.map(|it| of_host(&it.body())).unwrap_or_default();
        };
        let read = |member: &Member| match piece.type_url == LISTENER {
            true => of_chain(member),
            false => of_host(&member.body),
        };
        let versions = self.divided(piece);
        let members = versions[side].members.get(name).into_iter().flatten();
        members.flat_map(read).collect()
    }

    fn has_rest_field(&self, listener: &Piece, number: u32) -> bool {
        let versions = self.divided(listener);
        let mut rests = versions.iter().flat_map(|side| &side.rest);
        listener.type_url == LISTENER && rests.any(|it| protobuf::repeated(it, number).count() > 0)
    }
}

impl Claim {
    /// Whether clients accept a stand-in with this claim. The claim itself can be the mistake of its owner.
    fn is_valid_in(&self, owner: &Piece) -> bool {
        let plain = match (&self.name[..], owner.type_url == LISTENER) {
            (b"*", _) => return self.detail != FALLBACK,
            ([b'*', b'.', plain @ ..], true) => plain,
            ([b'*', plain @ ..] | [plain @ .., b'*'], false) | (plain, _) => plain,
        };
        !plain.is_empty() && plain.iter().all(|it| it.is_ascii_graphic() && *it != b'*')
    }
}

impl Claims {
    fn add(&mut self, claim: &Claim, owner: &Piece) {
        let names = self.0.entry(claim.place.clone()).or_default();
        let bucket = names.entry(claim.name.clone()).or_default();
        let owners = bucket.entry(claim.detail.clone()).or_default();
        owners.insert(owner.clone());
    }

    fn iter(&self) -> impl Iterator<Item = (Claim, &BTreeSet<Piece>)> {
        let names = self.0.iter();
        let names = names.flat_map(|(place, names)| names.iter().map(move |it| (place, it)));
        names.flat_map(|(place, (name, bucket))| {
            bucket.iter().map(|(detail, owners)| {
                let claim = Claim {
                    place: place.clone(),
                    name: name.clone(),
                    detail: detail.clone(),
                };
                (claim, owners)
            })
        })
    }

    fn owners(&self, claim: &Claim) -> Option<&BTreeSet<Piece>> {
        self.bucket(&claim.place, &claim.name)?.get(&claim.detail)
    }

    fn bucket(&self, place: &Place, name: &[u8]) -> Option<&Bucket> {
        self.0.get(place)?.get(name)
    }

    /// The places that can take connections from this one. A place with a port only competes with those of its port.
    fn rivals<'a>(&'a self, place: &'a Place) -> impl Iterator<Item = &'a Place> {
        let others = self.0.keys().filter(move |other| *other != place);
        others.filter(|other| place[0].is_empty() || other[0] == place[0])
    }

    /// The name that matches a request best, and the claims among which the other matchers choose.
    ///
    /// Envoy prefers the exact name, then the longest suffix, then the longest prefix, then `*`. A wildcard is never empty.
    fn select(&self, place: &Place, request: &[u8]) -> (Option<&[u8]>, Bucket) {
        let suffixes = (1..request.len()).map(|at| [b"*", &request[at..]].concat());
        let prefixes = (0..request.len()).rev();
        let prefixes = prefixes.map(|at| [&request[..at], b"*"].concat());
        let mut patterns = [request.to_vec()]
            .into_iter()
            .chain(suffixes)
            .chain(prefixes);
        let best = patterns.find_map(|pattern| self.0.get(place)?.get_key_value(&pattern));
        let mut bucket = best.map(|(_, bucket)| bucket.clone()).unwrap_or_default();
        let name = best.map(|(name, _)| &name[..]);
        // Only TLS has server names, so this matcher rejects no connection that has one.
        let mut tls = Vec::new();
        wire::put_bytes(TRANSPORT_PROTOCOL.1, b"tls", &mut tls);
        let takes_all =
            bucket.contains_key(&b""[..]) || (bucket.contains_key(&tls) && name != Some(&b"*"[..]));
        if !takes_all && let Some(owners) = self.owners(&fallback()) {
            bucket.insert(FALLBACK.to_vec(), owners.clone());
        }
        (name, bucket)
    }
}

/// The claim of the default filter chain. No request has its name.
fn fallback() -> Claim {
    Claim {
        detail: FALLBACK.to_vec(),
        ..Claim::default()
    }
}

fn of_host(host: &[u8]) -> Vec<Claim> {
    let claim = |domain: &[u8]| Claim {
        name: domain.to_ascii_lowercase(),
        ..Claim::default()
    };
    protobuf::repeated(host, DOMAINS.1).map(claim).collect()
}

fn of_chain(chain: &Member) -> Vec<Claim> {
    if chain.number == DEFAULT_CHAIN.1 {
        return vec![fallback()];
    }
    let (mut common, mut names) = (Claim::default(), Vec::new());
    let matchers = wire::get_bytes(&chain.body, CHAIN_MATCH.1).ok().flatten();
    let fields = protobuf::fields(matchers.unwrap_or_default()).encoded();
    for (number, value, encoded) in fields.map_while(Result::ok) {
        match value {
            // A literal `*` is invalid, and must not pass for the absence of names.
            Value::Bytes(b"*") if number == SERVER_NAMES.1 => names.push(b"**".to_vec()),
            Value::Bytes(name) if number == SERVER_NAMES.1 => names.push(name.to_ascii_lowercase()),
            _ if number == DESTINATION_PORT.1 => common.place[0].extend(encoded),
            _ if number == DESTINATION_RANGES.1 => common.place[1].extend(encoded),
            _ => common.detail.extend(encoded),
        }
    }
    if names.is_empty() {
        names.push(b"*".to_vec());
    }
    let claim = |name| Claim {
        name,
        ..common.clone()
    };
    names.into_iter().map(claim).collect()
}

/// The owners of the places that only one version has.
fn owners_of_moved_places(sides: &[Claims; 2]) -> impl Iterator<Item = Piece> {
    let is_moved = |claim: &Claim| !sides.iter().all(|side| side.0.contains_key(&claim.place));
    let claims = sides.iter().flat_map(Claims::iter);
    let moved = claims.filter(move |(claim, _)| is_moved(claim));
    moved.flat_map(|(_, owners)| owners.iter().cloned())
}

/// For each place, one name for each set of claims that can match together. No valid name contains the byte 0.
fn requests(sides: &[Claims; 2]) -> Option<BTreeMap<&Place, Vec<Vec<u8>>>> {
    let mut places = BTreeMap::<_, BTreeSet<_>>::new();
    for (place, names) in sides.iter().flat_map(|side| &side.0) {
        places.entry(place).or_default().extend(names.keys());
    }
    let requests = |names: BTreeSet<&Vec<u8>>| {
        let suffixes = names.iter().filter_map(|name| name.strip_prefix(b"*"));
        let suffixes: Vec<_> = suffixes.chain([&b""[..]]).collect();
        let prefixes = names.iter().filter_map(|name| name.strip_suffix(b"*"));
        let prefixes: Vec<_> = prefixes.chain([&b""[..]]).collect();
        if (suffixes.len() - 1) * (prefixes.len() - 1) > MAX_PAIRS {
            return None;
        }
        let pairs = prefixes.iter().flat_map(|prefix| {
            let pair = |suffix: &&[u8]| [*prefix, b"\0", *suffix].concat();
            suffixes.iter().map(pair)
        });
        let exact = names
            .iter()
            .filter(|it| !it.is_empty() && !it.contains(&b'*'));
        Some(pairs.chain(exact.map(|name| name.to_vec())).collect())
    };
    let places = places.into_iter();
    places
        .map(|(place, names)| Some((place, requests(names)?)))
        .collect()
}
