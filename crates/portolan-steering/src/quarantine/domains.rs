//! Checks that a mixture of old and new virtual hosts sends each request to a virtual host, in the version, that the old or the
//! new configuration has for it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use super::part::{Claimant, Part};

/// With more combinations of a prefix and a suffix wildcard than this, the route configuration is not divided.
const MAX_PAIRS: usize = 10_000;

/// The encoded virtual hosts of a route configuration. Envoy does not require unique names.
pub(super) type Hosts = BTreeMap<Part, Vec<Bytes>>;

/// The virtual hosts by their domains, in lower case. A domain with two owners is invalid.
struct Domains<'a>(BTreeMap<Vec<u8>, BTreeSet<&'a Part>>);

/// Returns further virtual hosts that must keep their old version, or `None` if there are too many wildcards to find out.
pub(super) fn conflicts(old: &Hosts, new: &Hosts, withheld: &BTreeSet<Part>) -> Option<Vec<Part>> {
    let (before, after) = (Domains::of(old.iter()), Domains::of(new.iter()));
    if before.0 == after.0 {
        return Some(Vec::new());
    }
    let kept = old.iter().filter(|(part, _)| withheld.contains(part));
    let mixed = Domains::of(kept.chain(new.iter().filter(|(part, _)| !withheld.contains(part))));
    let is_same = |part: &Part| old.get(part) == new.get(part);
    let mut conflicts = BTreeSet::new();
    for request in requests(before.0.keys().chain(after.0.keys()).collect())? {
        let [before, after, mixed] =
            [&before, &after, &mixed].map(|domains| domains.owners(&request));
        let is_like = |owners: &BTreeSet<&Part>, is_withheld: bool| {
            mixed.is_subset(owners)
                && mixed.is_empty() == owners.is_empty()
                && mixed
                    .iter()
                    .all(|part| withheld.contains(part) == is_withheld || is_same(part))
        };
        if !is_like(&before, true) && !is_like(&after, false) {
            conflicts.extend(before.into_iter().chain(after).chain(mixed));
        }
    }
    Some(
        conflicts
            .into_iter()
            .filter(|part| !withheld.contains(part))
            .cloned()
            .collect(),
    )
}

/// One host name for each set of domains that can match together. No domain contains the byte 0.
fn requests(domains: BTreeSet<&Vec<u8>>) -> Option<Vec<Vec<u8>>> {
    let suffixes: Vec<_> = domains
        .iter()
        .filter_map(|domain| domain.strip_prefix(b"*"))
        .chain([&b""[..]])
        .collect();
    let prefixes: Vec<_> = domains
        .iter()
        .filter_map(|domain| domain.strip_suffix(b"*"))
        .chain([&b""[..]])
        .collect();
    if (suffixes.len() - 1) * (prefixes.len() - 1) > MAX_PAIRS {
        return None;
    }
    let pairs = prefixes.iter().flat_map(|prefix| {
        suffixes
            .iter()
            .map(|suffix| [*prefix, b"\0", *suffix].concat())
    });
    let exact = domains.iter().filter(|domain| !domain.contains(&b'*'));
    Some(pairs.chain(exact.map(|domain| domain.to_vec())).collect())
}

impl<'a> Domains<'a> {
    fn of(hosts: impl Iterator<Item = (&'a Part, &'a Vec<Bytes>)>) -> Self {
        let mut domains = BTreeMap::<_, BTreeSet<_>>::new();
        for (part, bodies) in hosts {
            let hosts = bodies
                .iter()
                .filter_map(|body| Claimant::decode(body.clone()).ok());
            for domain in hosts.flat_map(|host| host.claims) {
                domains
                    .entry(domain.to_ascii_lowercase())
                    .or_default()
                    .insert(part);
            }
        }
        Self(domains)
    }

    /// Envoy prefers the exact domain, then the longest suffix, then the longest prefix, then `*`. A wildcard is never empty.
    fn owners(&self, request: &[u8]) -> BTreeSet<&'a Part> {
        let suffixes = (1..request.len()).map(|at| [b"*", &request[at..]].concat());
        let prefixes = (0..request.len())
            .rev()
            .map(|at| [&request[..at], b"*"].concat());
        let mut patterns = [request.to_vec()]
            .into_iter()
            .chain(suffixes)
            .chain(prefixes);
        patterns
            .find_map(|pattern| self.0.get(&pattern).cloned())
            .unwrap_or_default()
    }
}
