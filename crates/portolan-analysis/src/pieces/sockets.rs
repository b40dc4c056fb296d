//! Finds the listeners that can get the same connection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use portolan_core::well_known::LISTENER;
use portolan_core::{Name, Resource};

use super::{NEW, OLD, Piece, Pieces};
use crate::references::addresses::{self, Socket};

/// The addresses of some resources, before and after a change.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    by_name: BTreeMap<Name, [Vec<Socket>; 2]>,
    /// The resources whose addresses change.
    moving: ByAddress,
    staying: ByAddress,
    /// The resources with a version whose addresses are unknown. If there is one, [`Pieces::units`] joins all changed resources of the
    /// type. `partners` ignores this set, so an unknown address holds no other listener in [`Pieces::waiting_with`].
    unknown: BTreeSet<Name>,
}

/// Resources by the [keys](Socket::key) of their addresses, and then by their [IP addresses](Socket::specific_ip).
#[derive(Debug, Default)]
struct ByAddress(BTreeMap<String, BTreeMap<Option<IpAddr>, Vec<Name>>>);

impl Pieces<'_> {
    /// The listeners from which connections can move to this one, or the other way round. They can include itself.
    pub(super) fn partners(&self, listener: &Piece) -> Vec<Piece> {
        let sockets = self.sockets.get_or_init(|| {
            let all = [OLD, NEW].map(|side| self.selected(side, &LISTENER, "*"));
            let all: BTreeSet<_> = all.into_iter().flatten().map(Piece::of).collect();
            self.sockets_of(&all)
        });
        let partners = sockets.partners(&listener.name);
        partners.map(|name| Piece::whole(&LISTENER, name)).collect()
    }

    pub(super) fn sockets_of<'p>(&self, resources: impl IntoIterator<Item = &'p Piece>) -> Sockets {
        let mut sockets = Sockets::default();
        for piece in resources {
            let read = |side| match self.resource(side, piece) {
                Some(resource) => self.addresses(resource),
                None => Some(Vec::new()),
            };
            let versions = [OLD, NEW].map(read);
            if versions.contains(&None) {
                sockets.unknown.insert(piece.name.clone());
            }
            sockets.insert(&piece.name, versions.map(Option::unwrap_or_default));
        }
        sockets
    }

    /// A reader only returns keys. If it has no others than Envoy's, the body also has the IP addresses and the protocols.
    pub(super) fn addresses(&self, resource: &Resource) -> Option<Vec<Socket>> {
        let url = resource.type_url();
        let body = resource.body();
        let keys = self.references.addresses(url, &body);
        if *url == LISTENER
            && let Ok(exact) = addresses::of_listener(&body)
        {
            let reader_agrees = match &keys {
                Some(keys) => *keys == addresses::keys(&exact),
                None => !exact.is_empty(),
            };
            if reader_agrees {
                return Some(exact);
            }
        }
        Some(keys?.into_iter().map(Socket::opaque).collect())
    }
}

impl Sockets {
    fn insert(&mut self, name: &Name, versions: [Vec<Socket>; 2]) {
        if versions[OLD] == versions[NEW] {
            self.staying.insert(name, &versions[NEW]);
        } else {
            self.moving.insert(name, &versions[OLD]);
            self.moving.insert(name, &versions[NEW]);
        }
        self.by_name.insert(name.clone(), versions);
    }

    pub(super) fn has_unknown(&self) -> bool {
        !self.unknown.is_empty()
    }

    /// Two resources exchange connections if their addresses collide, and those of one of them change.
    pub(super) fn partners<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Name> + use<'a> {
        let mut partners = BTreeSet::new();
        let Some(own) = self.by_name.get(name) else {
            return partners.into_iter();
        };
        let moves = own[OLD] != own[NEW];
        for socket in own.iter().flatten() {
            let mut candidates = self.moving.candidates(socket);
            if moves {
                candidates.extend(self.staying.candidates(socket));
            }
            for candidate in candidates {
                let other = &self.by_name[candidate];
                if other.iter().flatten().any(|theirs| theirs.collides(socket)) {
                    partners.insert(candidate);
                }
            }
        }
        partners.into_iter()
    }
}

impl ByAddress {
    fn insert(&mut self, name: &Name, sockets: &[Socket]) {
        for socket in sockets {
            let by_ip = self.0.entry(socket.key.clone()).or_default();
            by_ip
                .entry(socket.specific_ip())
                .or_default()
                .push(name.clone());
        }
    }

    /// Includes all resources with an address that collides with this one.
    fn candidates(&self, socket: &Socket) -> Vec<&Name> {
        let Some(by_ip) = self.0.get(&socket.key) else {
            return Vec::new();
        };
        let Some(ip) = socket.specific_ip() else {
            return by_ip.values().flatten().collect();
        };
        let lists = [by_ip.get(&Some(ip)), by_ip.get(&None)];
        lists.into_iter().flatten().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use super::*;
    use crate::wire::put_bytes;

    fn sockets(choice: u64) -> Vec<Socket> {
        let [host, port, protocol, ..] = choice.to_le_bytes();
        let hosts = ["10.0.0.1", "10.0.0.2", "::1", "0.0.0.0", "::", "no-ip"];
        let host = match usize::from(host % 8) {
            6 => return Vec::new(),
            7 => return vec![Socket::opaque(":1".into())],
            position => hosts[position],
        };
        let mut socket_address = vec![1 << 3, protocol % 2, 3 << 3, port % 3];
        put_bytes(2, host.as_bytes(), &mut socket_address);
        let mut address = Vec::new();
        put_bytes(1, &socket_address, &mut address);
        let mut listener = Vec::new();
        put_bytes(2, &address, &mut listener);
        addresses::of_listener(&listener).unwrap()
    }

    #[test]
    fn the_index_finds_the_same_partners_as_a_comparison_of_all_pairs() {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        for seed in 0..200 {
            let mut all = Sockets::default();
            for number in 0..=seed % 12 {
                // Every second listener keeps its address.
                let versions = [0, number % 2]
                    .map(|version| sockets(hasher.hash_one((seed, number, version))));
                all.insert(&format!("l{number}").into(), versions);
            }
            for (name, own) in &all.by_name {
                let collides = |theirs| own.iter().flatten().any(|socket| socket.collides(theirs));
                let mut expected = Vec::new();
                for (other_name, other) in &all.by_name {
                    let either_moves = own[OLD] != own[NEW] || other[OLD] != other[NEW];
                    if either_moves && other.iter().flatten().any(collides) {
                        expected.push(other_name);
                    }
                }
                assert_eq!(Vec::from_iter(all.partners(name)), expected, "seed {seed}");
            }
        }
    }
}
