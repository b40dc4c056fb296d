//! Tells a renamed virtual host or filter chain from a deleted one.
//!
//! Names of hosts and chains mean nothing to a request, and a release of the translator can change all of them. So a member whose
//! name is lost counts as deleted only if none of its *sites* remains. A host's sites are its domains. A chain's sites are its server
//! names, or else its whole match.

use std::collections::{BTreeMap, HashSet};

use portolan_analysis::pieces::{Piece, Pieces, STAND_IN};
use portolan_core::internal::field_numbers::{filter_chain, filter_chain_match, virtual_host};
use portolan_core::internal::protobuf::repeated;
use portolan_core::well_known::{LISTENER, VIRTUAL_HOST};
use portolan_core::{Name, NoReferences, Resource, Snapshot};

use super::member_loss::{CHAINS, MemberKind, hosts_in, name_of_host};

#[derive(Debug, PartialEq, Eq, Hash)]
enum Site {
    /// A domain or a server name, in lower case.
    Name(Vec<u8>),
    /// The encoded match of a chain without server names.
    Match(Vec<u8>),
    /// The connections of this listener that no chain matches.
    Remainder(Name),
}

/// The `lost` names without those of the members that `next` only renames. This reads both snapshots whole.
pub(super) fn without_renamed(
    kind: MemberKind,
    lost: &[Name],
    previous: &Snapshot,
    next: &Snapshot,
) -> Vec<Name> {
    let mut remaining = HashSet::new();
    for resource in resources(next) {
        remaining.extend(sites_in(kind, resource));
    }

    // Several resources can each have a member with this name, and not all of them need be lost.
    let mut without_site = BTreeMap::<Name, usize>::new();
    for resource in resources(previous) {
        for (name, sites) in members(kind, resource, previous) {
            if !sites.iter().any(|site| remaining.contains(site)) {
                *without_site.entry(name).or_default() += 1;
            }
        }
    }

    let mut deleted = Vec::new();
    for name in lost {
        if let Some(count @ 1..) = without_site.get_mut(name) {
            *count -= 1;
            deleted.push(name.clone());
        }
    }
    deleted
}

fn resources(snapshot: &Snapshot) -> impl Iterator<Item = &Resource> {
    snapshot.sets().flat_map(|(_, set)| set.iter())
}

/// The sites that a resource serves. A placeholder only rejects the requests for its sites.
fn sites_in(kind: MemberKind, resource: &Resource) -> Vec<Site> {
    let body = resource.body();
    let mut sites = Vec::new();
    match kind {
        MemberKind::Host if *resource.type_url() == VIRTUAL_HOST => sites = domains(&body),
        MemberKind::Host => {
            for host in hosts_in(resource.type_url(), &body) {
                if !name_of_host(host).is_some_and(|name| name.starts_with(STAND_IN)) {
                    sites.extend(domains(host));
                }
            }
        }
        MemberKind::Chain if *resource.type_url() == LISTENER => {
            for chain in chains(&body) {
                let mut names = repeated(chain, filter_chain::NAME);
                if !names.any(|name| name.starts_with(STAND_IN.as_bytes())) {
                    sites.extend(sites_of_chain(chain));
                    sites.extend(remainder_of(chain, resource));
                }
            }
        }
        MemberKind::Chain => {}
    }
    sites
}

/// The name and the sites of each member of a resource in `snapshot`.
fn members(kind: MemberKind, resource: &Resource, snapshot: &Snapshot) -> Vec<(Name, Vec<Site>)> {
    let body = resource.body();
    let mut members = Vec::new();
    match kind {
        MemberKind::Host => {
            for host in hosts_in(resource.type_url(), &body) {
                members.push((name_of_host(host).unwrap_or_default().into(), domains(host)));
            }
        }
        MemberKind::Chain if *resource.type_url() == LISTENER => {
            // With a `filter_chain_matcher`, no chain has a match, and one cannot stand in for another.
            let without_match = chains(&body).filter(|chain| encoded_match(chain).is_empty());
            let has_one_remainder = without_match.count() == 1;
            let references = NoReferences::default();
            let pieces = Pieces::new(snapshot, snapshot, &references);
            for piece in Piece::members(resource) {
                let [bodies, _] = pieces.contents(&piece);
                let mut sites = Vec::new();
                for chain in bodies.iter().flatten() {
                    sites.extend(sites_of_chain(chain));
                    if has_one_remainder {
                        sites.extend(remainder_of(chain, resource));
                    }
                }
                members.push((piece.member.unwrap_or_else(|| "".into()), sites));
            }
        }
        MemberKind::Chain => {}
    }
    members
}

fn domains(host: &[u8]) -> Vec<Site> {
    repeated(host, virtual_host::DOMAINS)
        .map(named_site)
        .collect()
}

fn named_site(name: &[u8]) -> Site {
    Site::Name(name.to_ascii_lowercase())
}

fn chains(listener: &[u8]) -> impl Iterator<Item = &[u8]> {
    CHAINS
        .into_iter()
        .flat_map(move |field| repeated(listener, field))
}

fn encoded_match(chain: &[u8]) -> &[u8] {
    repeated(chain, filter_chain::FILTER_CHAIN_MATCH)
        .last()
        .unwrap_or_default()
}

fn sites_of_chain(chain: &[u8]) -> Vec<Site> {
    let matchers = encoded_match(chain);
    let mut sites =
        Vec::from_iter(repeated(matchers, filter_chain_match::SERVER_NAMES).map(named_site));
    if sites.is_empty() && !matchers.is_empty() {
        sites.push(Site::Match(matchers.to_vec()));
    }
    sites
}

fn remainder_of(chain: &[u8], listener: &Resource) -> Option<Site> {
    let has_match = !encoded_match(chain).is_empty();
    (!has_match).then(|| Site::Remainder(listener.name().clone()))
}
