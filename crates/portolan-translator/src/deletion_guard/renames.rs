//! Tells a renamed or edited virtual host or filter chain from a deleted one.
//!
//! Names of hosts and chains mean nothing to a request, and a release of the translator can change all of them. So a member whose
//! name is lost counts as deleted only if none of its *sites* remains. A host's sites are its domains. A chain's sites are its server
//! names, or else its whole match.
//!
//! A chain without a name is known only by its match, so an edit of the match loses both its name and its site. Such a chain counts as
//! edited if a new chain is [like](Likeness) it. Each new chain stands for only one, because many chains can share their filters or
//! their port.

use std::collections::{BTreeMap, HashMap, HashSet};

use portolan_analysis::pieces::{Piece, Pieces, STAND_IN};
use portolan_core::internal::NoReferences;
use portolan_core::internal::field_numbers::{filter_chain, filter_chain_match, virtual_host};
use portolan_core::internal::protobuf::{fields, repeated};
use portolan_core::well_known::{LISTENER, VIRTUAL_HOST};
use portolan_core::{Name, Resource, Snapshot};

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

/// What a chain without a name keeps when its match is edited. One of the two suffices.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Likeness {
    /// The encoded chain without its match and name.
    Handling(Vec<u8>),
    /// The listener, and the encoded port, addresses and server names of the match.
    Destination(Name, Vec<u8>),
}

/// A virtual host or filter chain of the published snapshot.
struct Member {
    name: Name,
    sites: Vec<Site>,
    /// `None` unless the member is a chain without a name.
    likenesses: Option<[Likeness; 2]>,
}

/// The `lost` names without those of the members that `next` only renames or edits. This reads both snapshots whole.
pub(super) fn without_renamed(
    kind: MemberKind,
    lost: &[Name],
    previous: &Snapshot,
    next: &Snapshot,
) -> Vec<Name> {
    let remaining = all_sites(kind, next);

    let mut unserved = Vec::new();
    for resource in resources(previous) {
        for member in members(kind, resource, previous) {
            if !member.sites.iter().any(|site| remaining.contains(site)) {
                unserved.push(member);
            }
        }
    }
    if unserved.iter().any(|member| member.likenesses.is_some()) {
        remove_edited_chains(&mut unserved, previous, next);
    }

    // Several resources can each have a member with this name, and not all of them need be lost.
    let mut without_site = BTreeMap::<Name, usize>::new();
    for member in unserved {
        *without_site.entry(member.name).or_default() += 1;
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

/// Pairs the chains without a name with the chains of `next` that serve only new sites, and removes the paired ones.
fn remove_edited_chains(unserved: &mut Vec<Member>, previous: &Snapshot, next: &Snapshot) {
    let former_sites = all_sites(MemberKind::Chain, previous);
    // Each new chain has a number, and is listed under both its likenesses. `unpaired` lets only one of them take it.
    let mut new_chains = HashMap::<Likeness, Vec<usize>>::new();
    let mut unpaired = HashSet::new();
    for listener in resources(next).filter(|resource| *resource.type_url() == LISTENER) {
        let body = listener.body();
        for chain in chains(&body).filter(|chain| !is_placeholder(chain)) {
            let mut sites = sites_of_chain(chain);
            sites.extend(remainder_of(chain, listener));
            if sites.iter().any(|site| former_sites.contains(site)) {
                continue;
            }
            let number = unpaired.len();
            unpaired.insert(number);
            for likeness in likenesses(chain, listener) {
                new_chains.entry(likeness).or_default().push(number);
            }
        }
    }

    let mut pair = |likeness: &Likeness| {
        while let Some(number) = new_chains.get_mut(likeness).and_then(Vec::pop) {
            if unpaired.remove(&number) {
                return true;
            }
        }
        false
    };
    // Equal handling is the stronger evidence, so a chain that only shares a port must not take another one's partner.
    for rank in 0..2 {
        unserved.retain(|member| match &member.likenesses {
            Some(likenesses) => !pair(&likenesses[rank]),
            None => true,
        });
    }
}

fn likenesses(chain: &[u8], listener: &Resource) -> [Likeness; 2] {
    use filter_chain_match::{DESTINATION_PORT, PREFIX_RANGES, SERVER_NAMES};

    let handling = encoded_fields(chain, |number| {
        ![filter_chain::FILTER_CHAIN_MATCH, filter_chain::NAME].contains(&number)
    });
    let destination = encoded_fields(encoded_match(chain), |number| {
        [DESTINATION_PORT, PREFIX_RANGES, SERVER_NAMES].contains(&number)
    });
    [
        Likeness::Handling(handling),
        Likeness::Destination(listener.name().clone(), destination),
    ]
}

fn encoded_fields(message: &[u8], is_wanted: impl Fn(u32) -> bool) -> Vec<u8> {
    let mut wanted = Vec::new();
    for (number, _, encoded) in fields(message).encoded().map_while(Result::ok) {
        if is_wanted(number) {
            wanted.extend_from_slice(encoded);
        }
    }
    wanted
}

fn resources(snapshot: &Snapshot) -> impl Iterator<Item = &Resource> {
    snapshot.sets().flat_map(|(_, set)| set.iter())
}

/// The sites that a snapshot serves. A placeholder only rejects the requests for its sites.
fn all_sites(kind: MemberKind, snapshot: &Snapshot) -> HashSet<Site> {
    let mut sites = HashSet::new();
    for resource in resources(snapshot) {
        let body = resource.body();
        match kind {
            MemberKind::Host if *resource.type_url() == VIRTUAL_HOST => {
                sites.extend(domains(&body));
            }
            MemberKind::Host => {
                for host in hosts_in(resource.type_url(), &body) {
                    if !name_of_host(host).is_some_and(|name| name.starts_with(STAND_IN)) {
                        sites.extend(domains(host));
                    }
                }
            }
            MemberKind::Chain if *resource.type_url() == LISTENER => {
                for chain in chains(&body).filter(|chain| !is_placeholder(chain)) {
                    sites.extend(sites_of_chain(chain));
                    sites.extend(remainder_of(chain, resource));
                }
            }
            MemberKind::Chain => {}
        }
    }
    sites
}

/// The members of a resource in `snapshot`.
fn members(kind: MemberKind, resource: &Resource, snapshot: &Snapshot) -> Vec<Member> {
    let body = resource.body();
    let mut members = Vec::new();
    match kind {
        MemberKind::Host => {
            for host in hosts_in(resource.type_url(), &body) {
                members.push(Member {
                    name: name_of_host(host).unwrap_or_default().into(),
                    sites: domains(host),
                    likenesses: None,
                });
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
                let first = bodies.iter().flatten().next();
                let unnamed = first.filter(|chain| name_of_chain(chain).is_empty());
                members.push(Member {
                    likenesses: unnamed.map(|chain| likenesses(chain, resource)),
                    name: piece.member.unwrap_or_else(|| "".into()),
                    sites,
                });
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

fn name_of_chain(chain: &[u8]) -> &[u8] {
    repeated(chain, filter_chain::NAME)
        .last()
        .unwrap_or_default()
}

fn is_placeholder(chain: &[u8]) -> bool {
    name_of_chain(chain).starts_with(STAND_IN.as_bytes())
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
