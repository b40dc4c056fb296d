//! Builds snapshots with only some filter chains of a listener, or some virtual hosts of a route configuration.

use std::collections::HashSet;
use std::ops::Range;

use portolan_core::internal::field_numbers::{listener, route_configuration};
use portolan_core::internal::protobuf;
use portolan_core::well_known::{LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use super::Culprit;
use crate::envoy_gate::fold::Key;

/// An encoded `default_filter_chain` without filters, because Envoy rejects a TCP listener without any chain.
const EMPTY_CHAIN: [u8; 3] = [0xca, 0x01, 0x00];

/// The members of one resource. The unchanged ones come first, so that the newcomer is blamed for a conflict between two.
pub(super) struct Members {
    resource: Key,
    snapshot: Snapshot,
    /// The other encoded fields.
    rest: Vec<u8>,
    is_rest_changed: bool,
    /// Each member, and whether it differs from the published snapshot. A position is an index into this list.
    all: Vec<(Member, bool)>,
}

enum Member {
    Inline {
        path: String,
        encoded: Vec<u8>,
    },
    /// A virtual host from VHDS.
    Discovered(Name),
}

impl Members {
    pub(super) fn of(resource: &Key, snapshot: &Snapshot, previous: &Snapshot) -> Self {
        let (url, name) = resource;
        let [old, new] =
            [previous, snapshot].map(|side| side.lookup(url, name).present().map(divide));
        let (rest, inline) = new.unwrap_or_default();
        let is_rest_changed = old.as_ref().is_none_or(|(old_rest, _)| *old_rest != rest);
        let (_, old_inline) = old.unwrap_or_default();
        let published = HashSet::<_>::from_iter(old_inline.into_iter().map(|(_, encoded)| encoded));
        let mut all = Vec::new();
        for (path, encoded) in inline {
            let is_changed = !published.contains(&encoded);
            all.push((Member::Inline { path, encoded }, is_changed));
        }
        if let Some(hosts) = snapshot.set(&VIRTUAL_HOST).filter(|_| *url == ROUTE) {
            for host in hosts.starting_with(&format!("{name}/")) {
                let old = previous.lookup(&VIRTUAL_HOST, host.name()).present();
                let is_changed = old.is_none_or(|old| !old.same_content(host));
                all.push((Member::Discovered(host.name().clone()), is_changed));
            }
        }
        all.sort_by_key(|(_, is_changed)| *is_changed);
        Self {
            resource: resource.clone(),
            snapshot: snapshot.clone(),
            rest,
            is_rest_changed,
            all,
        }
    }

    /// Whether each member differs from the published snapshot.
    pub(super) fn changed(&self) -> Vec<bool> {
        self.all.iter().map(|(_, is_changed)| *is_changed).collect()
    }

    /// Whether Envoy can judge the resource without its members. A QUIC listener needs a complete filter chain.
    pub(super) fn can_be_empty(&self) -> bool {
        let mut fields = protobuf::fields(&self.rest).map_while(Result::ok);
        let is_udp = fields.any(|(number, _)| number == listener::UDP_LISTENER_CONFIG);
        self.resource.0 != LISTENER || !is_udp
    }

    /// The snapshot without the other members.
    pub(super) fn only(&self, positions: Range<usize>) -> Snapshot {
        let (url, name) = &self.resource;
        let edit = |url: &TypeUrl| self.snapshot.set(url).cloned().unwrap_or_default().edit();
        let mut body = self.rest.clone();
        let mut hosts = edit(&VIRTUAL_HOST);
        for (at, (member, _)) in self.all.iter().enumerate() {
            // `body` starts without inline members, but `hosts` starts with all discovered ones.
            match member {
                Member::Inline { encoded, .. } if positions.contains(&at) => body.extend(encoded),
                Member::Discovered(host) if !positions.contains(&at) => {
                    hosts.remove(host);
                }
                _ => {}
            }
        }
        if *url == LISTENER && positions.is_empty() && !self.all.is_empty() {
            body.extend(EMPTY_CHAIN);
        }
        let mut reduced = Resource::builder(url, name, body);
        let original = self.snapshot.lookup(url, name).present();
        for alias in original.into_iter().flat_map(Resource::aliases) {
            reduced = reduced.alias(alias);
        }
        let mut set = edit(url);
        set.upsert(reduced.build().expect("the names are those of a resource"));
        let sets = [(url.clone(), set.finish()), (VIRTUAL_HOST, hosts.finish())];
        self.snapshot.with_sets(sets)
    }

    /// The culprit if Envoy rejects the member at this position, or without one the rest of the resource.
    pub(super) fn culprit(&self, position: Option<usize>) -> Culprit {
        let whole = Culprit {
            resource: self.resource.clone(),
            member: None,
            is_changed: self.is_rest_changed,
        };
        // An unchanged member has worked with the published resource, so the rest of the resource is to blame.
        let changed = position
            .map(|at| &self.all[at])
            .filter(|(_, is_changed)| *is_changed);
        let Some((member, _)) = changed else {
            return whole;
        };
        let (resource, member) = match member {
            Member::Inline { path, .. } => (whole.resource, Some(path.clone())),
            Member::Discovered(host) => ((VIRTUAL_HOST, host.clone()), None),
        };
        Culprit {
            resource,
            member,
            is_changed: true,
        }
    }
}

/// The other fields of a resource, and the path and the encoded field of each member.
fn divide(resource: &Resource) -> (Vec<u8>, Vec<(String, Vec<u8>)>) {
    let is_listener = *resource.type_url() == LISTENER;
    let (list_number, list_name) = if is_listener {
        (listener::FILTER_CHAINS, "filter_chains")
    } else {
        (route_configuration::VIRTUAL_HOSTS, "virtual_hosts")
    };
    let mut rest = Vec::new();
    let mut members = Vec::new();
    let mut listed = 0;
    let body = resource.body();
    for (number, _, encoded) in protobuf::fields(&body).encoded().map_while(Result::ok) {
        if number == list_number {
            members.push((format!("{list_name}[{listed}]"), encoded.to_vec()));
            listed += 1;
        } else if is_listener && number == listener::DEFAULT_FILTER_CHAIN {
            members.push(("default_filter_chain".to_owned(), encoded.to_vec()));
        } else {
            rest.extend_from_slice(encoded);
        }
    }
    (rest, members)
}
