//! Selects a virtual host or a filter chain as Envoy does.
//!
//! Envoy narrows the chains of a listener by destination, then by server name, then by the other matchers, and never goes back
//! (`FilterChainManagerImpl::findFilterChain`). A virtual host is the special case with only a name.
//!
//! For example, the hosts `a.example`, `*.example` and `*` make three match keys. `select` gives `b.example` to the second one.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::protobuf;
use portolan_core::well_known::{LISTENER, ROUTE, VIRTUAL_HOST};

use super::chain_match::ChainMatch;
use super::divided::Member;
use super::{Piece, Pieces};
use crate::references::schema::chain_match::TRANSPORT_PROTOCOL;
use crate::references::schema::{DEFAULT_CHAIN, DOMAINS};
use crate::wire;

/// With more combinations of a prefix and a suffix wildcard than this, a resource whose match keys change waits as a whole.
const MAX_PAIRS: usize = 10_000;

/// Limits the combinations of one filter chain. A chain with more can collide with another one unnoticed.
const MAX_COMBINATIONS: usize = 256;

/// The `detail` of the default filter chain. It is no valid encoding.
pub(super) const DEFAULT_DETAIL: &[u8] = &[0xff];

/// Matches each name by itself, and any non-empty text at the start or the end of a pattern.
const WILDCARD: &[u8] = b"*";

/// The `detail` of a match key without other matchers.
const NO_DETAIL: &[u8] = b"";

/// Replaces the wildcard in a sample name. No valid name contains this byte, so the sample equals no exact name.
const UNCLAIMED_TEXT: &[u8] = b"\0";

/// The limit on combinations at which each list of a chain counts as a single value.
const WHOLE_LISTS: usize = 0;

/// The requests that a member selects, unless another match key is more specific. A match key with two owners is invalid.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MatchKey {
    pub(super) destination: Destination,
    /// A domain or a server name in lower case. `*` for a chain without server names.
    pub(super) name: Vec<u8>,
    /// The other encoded matchers.
    pub(super) detail: Vec<u8>,
}

/// The encoded matchers of a destination. Both are empty for a virtual host.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Destination {
    pub(super) port: Vec<u8>,
    pub(super) ranges: Vec<u8>,
}

/// The owners of one name by the details of their match keys.
pub(super) type Bucket = BTreeMap<Vec<u8>, BTreeSet<Piece>>;

/// The result of matching the name of a request.
pub(super) struct Selection<'a> {
    /// The name or wildcard that matches best.
    pub(super) name: Option<&'a [u8]>,
    /// The match keys among which the other matchers choose.
    pub(super) bucket: Bucket,
}

/// The match keys of the members of one resource.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct MatchKeys(BTreeMap<Destination, BTreeMap<Vec<u8>, Bucket>>);

impl Pieces<'_> {
    /// The match keys of the members of a resource, without placeholders.
    pub(super) fn match_keys(&self, side: usize, resource: &Piece) -> MatchKeys {
        self.claims_if(side, resource, |name| !self.is_placeholder(name))
    }

    pub(super) fn claims_if(
        &self,
        side: usize,
        resource: &Piece,
        counts: impl Fn(&str) -> bool,
    ) -> MatchKeys {
        let versions = self.divided(resource);
        let inline = versions[side].members.keys().filter(|name| counts(name));
        let mut owners: Vec<_> = inline.map(|name| resource.with_member(name)).collect();
        if resource.type_url == ROUTE {
            // Discovered virtual hosts compete with the inline ones. Their names start with that of their route configuration.
            let discovered = self.selected(side, &VIRTUAL_HOST, &format!("{}/", resource.name));
            owners.extend(discovered.into_iter().map(Piece::of));
        }
        let mut match_keys = MatchKeys::default();
        for owner in &owners {
            let own = self.match_keys_of(side, owner);
            for match_key in &own {
                match_keys.add(match_key, owner);
            }
        }
        match_keys
    }

    /// The match keys of a member, which can be a discovered virtual host.
    pub(super) fn match_keys_of(&self, side: usize, piece: &Piece) -> Vec<MatchKey> {
        let Some(name) = &piece.member else {
            let host = self.resource(side, piece);
            return host.map(|host| of_host(&host.body())).unwrap_or_default();
        };
        let read = |member: &Member| {
            if piece.type_url == LISTENER {
                of_chain(member)
            } else {
                of_host(&member.body)
            }
        };
        let versions = self.divided(piece);
        let members = versions[side].members.get(name).into_iter().flatten();
        members.flat_map(read).collect()
    }

    pub(super) fn has_rest_field(&self, listener: &Piece, number: u32) -> bool {
        let versions = self.divided(listener);
        let mut rests = versions.iter().flat_map(|side| &side.rest);
        listener.type_url == LISTENER
            && rests.any(|rest| protobuf::repeated(rest, number).count() > 0)
    }
}

impl MatchKey {
    /// Whether clients accept a placeholder with this match key. The match key itself can be the mistake of its owner.
    pub(super) fn is_valid_in(&self, owner: &Piece) -> bool {
        if self.name == WILDCARD {
            return self.detail != DEFAULT_DETAIL;
        }
        let name = &self.name[..];
        let without_wildcard = if owner.type_url == LISTENER {
            // A server name can only have a wildcard as its whole first label.
            name.strip_prefix(b"*.")
        } else {
            // A domain can have one wildcard, at either end.
            name.strip_prefix(WILDCARD)
                .or_else(|| name.strip_suffix(WILDCARD))
        };
        let literal = without_wildcard.unwrap_or(name);
        let is_literal = |byte: &u8| byte.is_ascii_graphic() && !WILDCARD.contains(byte);
        !literal.is_empty() && literal.iter().all(is_literal)
    }
}

impl MatchKeys {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_destination(&self, destination: &Destination) -> bool {
        self.0.contains_key(destination)
    }

    pub(super) fn has_other_destination(&self, destination: &Destination) -> bool {
        self.0.keys().any(|other| other != destination)
    }

    pub(super) fn add(&mut self, match_key: &MatchKey, owner: &Piece) {
        let names = self.0.entry(match_key.destination.clone()).or_default();
        let bucket = names.entry(match_key.name.clone()).or_default();
        let owners = bucket.entry(match_key.detail.clone()).or_default();
        owners.insert(owner.clone());
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (MatchKey, &BTreeSet<Piece>)> {
        let names = self.0.iter();
        let names = names
            .flat_map(|(destination, names)| names.iter().map(move |entry| (destination, entry)));
        names.flat_map(|(destination, (name, bucket))| {
            bucket.iter().map(|(detail, owners)| {
                let match_key = MatchKey {
                    destination: destination.clone(),
                    name: name.clone(),
                    detail: detail.clone(),
                };
                (match_key, owners)
            })
        })
    }

    /// Each match key with its combinations, which have one value of each list. Envoy rejects two chains that share a combination.
    pub(super) fn with_combinations(&self) -> Vec<(MatchKey, Vec<MatchKey>)> {
        let mut claim_counts = BTreeMap::<_, usize>::new();
        for owner in self.iter().flat_map(|(_, owners)| owners) {
            *claim_counts.entry(owner).or_default() += 1;
        }
        let mut all = Vec::new();
        for (match_key, owners) in self.iter() {
            // The match keys of a chain share its limit.
            let shares = owners.iter().map(|owner| claim_counts[owner]).max();
            let max = MAX_COMBINATIONS / shares.unwrap_or(1);
            let combinations = ChainMatch::of_match_key(&match_key).match_keys(max);
            all.push((match_key, combinations));
        }
        all
    }

    /// The [combinations](Self::with_combinations) of all match keys, with the same owners.
    pub(super) fn combinations(&self) -> Self {
        let mut all = Self::default();
        for (match_key, combinations) in self.with_combinations() {
            for owner in self.owners(&match_key).into_iter().flatten() {
                for combination in &combinations {
                    all.add(combination, owner);
                }
            }
        }
        all
    }

    pub(super) fn owners(&self, match_key: &MatchKey) -> Option<&BTreeSet<Piece>> {
        self.bucket(&match_key.destination, &match_key.name)?
            .get(&match_key.detail)
    }

    pub(super) fn bucket(&self, destination: &Destination, name: &[u8]) -> Option<&Bucket> {
        self.0.get(destination)?.get(name)
    }

    /// Selects the match keys for a request with this domain or server name.
    ///
    /// Envoy prefers the exact name, then the longest suffix, then the longest prefix, then `*` (`RouteMatcher::findVirtualHost`). A
    /// wildcard is never empty.
    pub(super) fn select(&self, destination: &Destination, request: &[u8]) -> Selection<'_> {
        // Both kinds start with the longest pattern. The empty prefix yields `*`, which therefore comes last.
        let suffixes = (1..request.len()).map(|at| [WILDCARD, &request[at..]].concat());
        let prefixes = (0..request.len()).rev();
        let prefixes = prefixes.map(|at| [&request[..at], WILDCARD].concat());
        let mut patterns = [request.to_vec()]
            .into_iter()
            .chain(suffixes)
            .chain(prefixes);
        let best = patterns.find_map(|pattern| self.0.get(destination)?.get_key_value(&pattern));
        let mut bucket = best.map(|(_, bucket)| bucket.clone()).unwrap_or_default();
        let name = best.map(|(name, _)| &name[..]);
        // Only TLS has server names, so this matcher rejects no connection that has one.
        let mut tls = Vec::new();
        wire::put_bytes(TRANSPORT_PROTOCOL.1, b"tls", &mut tls);
        let has_server_name = name != Some(WILDCARD);
        let takes_all =
            bucket.contains_key(NO_DETAIL) || (has_server_name && bucket.contains_key(&tls));
        // The other matchers can reject the connection, and Envoy then selects the default chain
        // (`FilterChainManagerImpl::findFilterChain`).
        if !takes_all && let Some(owners) = self.owners(&default_match_key()) {
            bucket.insert(DEFAULT_DETAIL.to_vec(), owners.clone());
        }
        Selection { name, bucket }
    }
}

/// The destinations that only one of two sets of match keys has, sorted.
pub(super) struct MovedDestinations<'a>(Vec<&'a Destination>);

impl<'a> MovedDestinations<'a> {
    pub(super) fn between(first: &'a MatchKeys, second: &'a MatchKeys) -> Self {
        let first = BTreeSet::from_iter(first.0.keys());
        let second = BTreeSet::from_iter(second.0.keys());
        Self(first.symmetric_difference(&second).copied().collect())
    }

    /// Whether one of them can take connections from this destination. A destination with a port only competes with those of its port.
    pub(super) fn has_rival_of(&self, destination: &Destination) -> bool {
        // The list is sorted by port, and an empty port comes first, so one candidate decides.
        let start = self
            .0
            .partition_point(|other| other.port < destination.port);
        let first_other = self.0[start..].iter().find(|other| **other != destination);
        first_other
            .is_some_and(|other| destination.port.is_empty() || other.port == destination.port)
    }
}

/// The match key of the default filter chain. No request has its name.
pub(super) fn default_match_key() -> MatchKey {
    MatchKey {
        detail: DEFAULT_DETAIL.to_vec(),
        ..MatchKey::default()
    }
}

fn of_host(host: &[u8]) -> Vec<MatchKey> {
    let match_key = |domain: &[u8]| MatchKey {
        name: domain.to_ascii_lowercase(),
        ..MatchKey::default()
    };
    protobuf::repeated(host, DOMAINS.1).map(match_key).collect()
}

fn of_chain(chain: &Member) -> Vec<MatchKey> {
    if chain.number == DEFAULT_CHAIN.1 {
        return vec![default_match_key()];
    }
    ChainMatch::of_chain(&chain.body).match_keys(WHOLE_LISTS)
}

/// The owners of the destinations that only one version has.
pub(super) fn owners_of_moved_destinations(sides: &[MatchKeys; 2]) -> impl Iterator<Item = Piece> {
    let is_moved = |match_key: &MatchKey| {
        !sides
            .iter()
            .all(|side| side.0.contains_key(&match_key.destination))
    };
    let match_keys = sides.iter().flat_map(MatchKeys::iter);
    let moved = match_keys.filter(move |(match_key, _)| is_moved(match_key));
    moved.flat_map(|(_, owners)| owners.iter().cloned())
}

/// For each destination, one name for each set of match keys that can match together.
pub(super) fn requests(sides: &[MatchKeys; 2]) -> Option<BTreeMap<&Destination, Vec<Vec<u8>>>> {
    let mut names_by_destination = BTreeMap::<_, BTreeSet<_>>::new();
    for (destination, names) in sides.iter().flat_map(|side| &side.0) {
        names_by_destination
            .entry(destination)
            .or_default()
            .extend(names.keys());
    }
    let mut requests = BTreeMap::new();
    for (destination, names) in names_by_destination {
        requests.insert(destination, sample_names(&names)?);
    }
    Some(requests)
}

/// Each exact name, and one name for each pair of a prefix and a suffix wildcard. `None` if there are too many pairs.
fn sample_names(names: &BTreeSet<&Vec<u8>>) -> Option<Vec<Vec<u8>>> {
    let mut suffixes: Vec<_> = names
        .iter()
        .filter_map(|name| name.strip_prefix(WILDCARD))
        .collect();
    let mut prefixes: Vec<_> = names
        .iter()
        .filter_map(|name| name.strip_suffix(WILDCARD))
        .collect();
    if suffixes.len() * prefixes.len() > MAX_PAIRS {
        return None;
    }
    // A request can also match only one kind of wildcard, or none.
    suffixes.push(b"");
    prefixes.push(b"");
    let mut samples = Vec::new();
    for prefix in &prefixes {
        for suffix in &suffixes {
            samples.push([*prefix, UNCLAIMED_TEXT, *suffix].concat());
        }
    }
    for &name in names {
        // The empty name belongs to the default chain, and no request has it.
        let is_exact = !name.is_empty() && !name.contains(&b'*');
        if is_exact {
            samples.push(name.clone());
        }
    }
    Some(samples)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_has_a_moved_rival_if_its_lists_of_rivals_differ() {
        let all = [("", ""), ("", "a"), ("1", ""), ("1", "a"), ("2", "a")].map(|(port, ranges)| {
            Destination {
                port: port.into(),
                ranges: ranges.into(),
            }
        });
        let subsets = Vec::from_iter((0..1 << all.len()).map(|bits: u32| {
            let positions = (0..all.len()).filter(|position| (bits >> position) % 2 == 1);
            MatchKeys(
                positions
                    .map(|position| (all[position].clone(), BTreeMap::new()))
                    .collect(),
            )
        }));
        for first in &subsets {
            for second in &subsets {
                for own in &all {
                    let is_rival = |other: &&Destination| {
                        *other != own && (own.port.is_empty() || other.port == own.port)
                    };
                    let [before, after] =
                        [first, second].map(|side| side.0.keys().filter(is_rival));
                    let moved = MovedDestinations::between(first, second);
                    assert_eq!(moved.has_rival_of(own), before.ne(after), "{own:?}");
                }
            }
        }
    }
}
