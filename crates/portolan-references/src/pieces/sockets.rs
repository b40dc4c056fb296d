//! Finds the listeners that can get the same connection.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::LISTENER;
use portolan_core::{Name, Resource};

use super::{NEW, OLD, Piece, Pieces};
use crate::addresses::{self, Socket};

/// The addresses of some resources, before and after a change.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    by_name: BTreeMap<Name, [Vec<Socket>; 2]>,
    /// The resources by the [keys](Socket::key) of their addresses. Only equal keys can collide.
    by_key: BTreeMap<String, BTreeSet<Name>>,
    /// The resources with a version whose addresses are unknown. If there is one, [`Pieces::units`] joins all changed resources of the
    /// type. `partners` ignores this set, so an unknown address holds no other listener in [`Pieces::waiting_with`].
    unknown: BTreeSet<Name>,
}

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
            let versions = versions.map(Option::unwrap_or_default);
            for socket in versions.iter().flatten() {
                let names = sockets.by_key.entry(socket.key.clone()).or_default();
                names.insert(piece.name.clone());
            }
            sockets.by_name.insert(piece.name.clone(), versions);
        }
        sockets
    }

    /// A reader only returns keys. If it has no others than Envoy's, the body also has the IP addresses and the protocols.
    fn addresses(&self, resource: &Resource) -> Option<Vec<Socket>> {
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
    pub(super) fn has_unknown(&self) -> bool {
        !self.unknown.is_empty()
    }

    /// Two resources exchange connections if their addresses collide, and those of one of them change.
    pub(super) fn partners<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Name> + use<'a> {
        let mut partners = BTreeSet::new();
        let Some(own) = self.by_name.get(name) else {
            return partners.into_iter();
        };
        for socket in own.iter().flatten() {
            for candidate in &self.by_key[&socket.key] {
                let other = &self.by_name[candidate];
                let either_moves = own[OLD] != own[NEW] || other[OLD] != other[NEW];
                if either_moves && other.iter().flatten().any(|theirs| theirs.collides(socket)) {
                    partners.insert(candidate);
                }
            }
        }
        partners.into_iter()
    }
}
