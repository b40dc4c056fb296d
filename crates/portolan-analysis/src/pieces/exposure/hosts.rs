//! Compares a virtual host with its new version, and with the hosts that take some of its domains.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use portolan_core::Reference;
use portolan_core::internal::protobuf;
use portolan_core::well_known::VIRTUAL_HOST;

use super::order::{self, Front};
use super::route::Route;
use super::{Exposure, ExposureSearch};
use crate::pieces::match_keys::requests;
use crate::pieces::paths::Stop;
use crate::pieces::{NEW, OLD, Piece};
use crate::references::schema::routing::{
    HOST_MIRRORS, HOST_RESTRICTIONS, MIRROR_HEADER, ROUTE_MIRRORS, SHARED_MIRRORS, SHARED_PLUGINS,
};
use crate::references::schema::{ROUTE_ACTION_FIELD, ROUTES};
use crate::wire::{self, take};

/// How a virtual host competes for the requests of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rivalry {
    /// Both have the same domain, which is invalid. The first host still claims its requests.
    Duplicate,
    /// The rival's domain is more specific, so it alone decides about these requests.
    Takeover,
}

impl ExposureSearch<'_, '_> {
    /// Compares the routes of a virtual host. Returns `false` if the piece is no virtual host, or differs in more than its routes.
    pub(super) fn compare_routes(&mut self, piece: &Piece) -> bool {
        let hosts = self.change.hosts(piece);
        let ([old], [new]) = (&hosts[OLD][..], &hosts[NEW][..]) else {
            return false;
        };
        let (Some((old_rest, old_routes)), Some((new_rest, new_routes))) =
            (take(old, &[ROUTES.1]), take(new, &[ROUTES.1]))
        else {
            return false;
        };
        if old_rest != new_rest {
            return false;
        }
        let [old_routes, new_routes] =
            [old_routes, new_routes].map(|routes| Vec::from_iter(routes.into_iter().map(Route)));
        let exposed = order::exposed_routes(&old_routes, &new_routes);
        let exposed = exposed.into_iter().map(|(route, by)| (route, piece, by));
        self.expose_routes(piece, &old_rest, exposed);
        true
    }

    /// Compares each virtual host of a route configuration with the hosts that newly compete for its requests.
    pub(super) fn compare_domains(&mut self, routes: &Piece, claimant: &Piece) {
        let Some(rivals_by_host) = self.rivals(routes) else {
            return self.expose_piece(routes, &Exposure::of(claimant));
        };
        for (host, rivals) in &rivals_by_host {
            for old in &self.change.hosts(host)[OLD] {
                self.compare_with_rivals(host, old, rivals);
            }
        }
    }

    /// The new rivals of each old virtual host. `None` if there are too many wildcards to find them.
    fn rivals(&self, routes: &Piece) -> Option<BTreeMap<Piece, BTreeMap<Piece, Rivalry>>> {
        // Placeholders take requests too.
        let sides = [OLD, NEW].map(|side| self.change.claims_if(side, routes, |_| true));
        let mut rivals_by_host = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (destination, names) in requests(&sides)? {
            for name in names {
                let [old_owners, new_owners] = sides.each_ref().map(|side| {
                    let bucket = side.select(destination, &name).bucket;
                    BTreeSet::from_iter(bucket.into_values().flatten())
                });
                for host in &old_owners {
                    let rivalry = if new_owners.contains(host) {
                        Rivalry::Duplicate
                    } else {
                        Rivalry::Takeover
                    };
                    for rival in new_owners.difference(&old_owners) {
                        let rivals = rivals_by_host.entry(host.clone()).or_default();
                        let known = rivals.entry(rival.clone()).or_insert(rivalry);
                        *known = rivalry.max(*known);
                    }
                }
            }
        }
        // A host that gives up a domain has changed its own settings, so all of its backends are exposed already.
        rivals_by_host.retain(|host, _| {
            self.change.match_keys_of(OLD, host) == self.change.match_keys_of(NEW, host)
        });
        Some(rivals_by_host)
    }

    /// Treats the routes of the rivals as if they were added in front of those of `old`, the encoded old version of `host`.
    fn compare_with_rivals(&mut self, host: &Piece, old: &[u8], rivals: &BTreeMap<Piece, Rivalry>) {
        let own_restrictions = restrictions(old);
        let mut bodies: Vec<(&Piece, Bytes)> = Vec::new();
        for (rival, rivalry) in rivals {
            let [_, versions] = self.change.hosts(rival);
            for body in versions {
                if may_reject_any_path(&body, *rivalry, &own_restrictions) {
                    return self.expose_host(host, &Exposure::of(rival));
                }
                bodies.push((rival, body));
            }
        }
        let mut front = Front::default();
        let mut added = Vec::new();
        for (rival, body) in &bodies {
            for route in routes_of(body) {
                front.add(route, added.len(), order::UNLIMITED);
                added.push((*rival, route));
            }
        }
        let mut exposed = Vec::new();
        for (position, route) in routes_of(old).enumerate() {
            if let Some(index) = front.overtaker_of(route, position) {
                let (rival, by) = added[index];
                exposed.push((route, rival, by));
            }
        }
        self.expose_routes(host, old, exposed);
    }

    /// Exposes some routes of `host`, whose old version is `encoded`. Each comes with the virtual host and the route whose change
    /// exposes it.
    fn expose_routes<'r>(
        &mut self,
        host: &Piece,
        encoded: &[u8],
        exposed: impl IntoIterator<Item = (Route<'r>, &'r Piece, Route<'r>)>,
    ) {
        // The mirrors of a host receive the requests of each route, so they count with the first one.
        let mut message = Vec::new();
        for mirror in protobuf::repeated(encoded, HOST_MIRRORS.1) {
            wire::put_bytes(HOST_MIRRORS.1, mirror, &mut message);
        }
        for (index, (route, piece, by)) in exposed.into_iter().enumerate() {
            wire::put_bytes(ROUTES.1, route.0, &mut message);
            let body = std::mem::take(&mut message).into();
            let facts = self.change.references.facts(&VIRTUAL_HOST, &body);
            let cause = Exposure {
                piece: piece.clone(),
                route: Some(by.description()),
            };
            let is_first = index == 0;
            let chooses_mirror = chooses_mirror(route.0, &[ROUTE_ACTION_FIELD.1, ROUTE_MIRRORS.1])
                || (is_first && self.all_routes_choose_mirror(host, encoded));
            if facts.may_choose_cluster() || chooses_mirror {
                // A header or a plugin most likely selects a cluster that another route of the host names.
                return self.expose_host(host, &cause);
            }
            self.expose(OLD, facts.references().to_vec(), &cause);
            if is_first {
                self.expose_shared(host, Reference::is_mirror, &cause);
            }
        }
    }

    /// Whether `host`, whose old version is `encoded`, or its route configuration has a mirror that chooses its cluster by a header.
    fn all_routes_choose_mirror(&self, host: &Piece, encoded: &[u8]) -> bool {
        if chooses_mirror(encoded, &[HOST_MIRRORS.1]) {
            return true;
        }
        let Some(routes) = self.change.container(host) else {
            return false;
        };
        let versions = self.change.divided(&routes);
        let settings = versions[OLD].rest.as_deref().unwrap_or_default();
        chooses_mirror(settings, &[SHARED_MIRRORS.1])
    }

    /// Exposes all routes of a virtual host.
    pub(super) fn expose_host(&mut self, host: &Piece, cause: &Exposure) {
        self.expose_piece(host, cause);
        self.expose_shared(host, Reference::is_mirror, cause);
        let chooses_cluster = |old: &Bytes| {
            let facts = self.change.references.facts(&VIRTUAL_HOST, old);
            facts.may_choose_cluster()
        };
        if self.change.hosts(host)[OLD].iter().any(chooses_cluster) {
            let is_of_plugin = |to: &Reference| to.path().starts_with(SHARED_PLUGINS.0);
            self.expose_shared(host, is_of_plugin, cause);
        }
    }

    /// Exposes clusters that the route configuration of a host names for all its hosts: those of its mirrors and plugins.
    ///
    /// The services of its filters, such as an authorization server, are not exposed, because all other hosts need them too.
    fn expose_shared(&mut self, host: &Piece, is_used: fn(&Reference) -> bool, cause: &Exposure) {
        let Some(routes) = self.change.container(host) else {
            return;
        };
        let mut references = self.change.references_of(OLD, &Stop::Rest(routes));
        references.retain(is_used);
        self.expose(OLD, references, cause);
    }
}

/// Whether one of the mirrors at this path of field numbers chooses its cluster by a header.
fn chooses_mirror(message: &[u8], mirrors: &[u32]) -> bool {
    let headers = wire::at(message, &[mirrors, &[MIRROR_HEADER.1]].concat());
    !headers.is_ok_and(|headers| headers.is_empty())
}

/// Whether a rival can reject requests regardless of which route of the other host they match.
fn may_reject_any_path(rival: &[u8], rivalry: Rivalry, other_restrictions: &[u8]) -> bool {
    let own = restrictions(rival);
    match rivalry {
        Rivalry::Duplicate => !own.is_empty() && own != other_restrictions,
        // An override can also turn a filter off, and a request without a route gets 404.
        Rivalry::Takeover => own != other_restrictions || !routes_of(rival).any(Route::matches_all),
    }
}

/// The encoded fields of a virtual host, other than its routes, by which it can reject a request.
fn restrictions(host: &[u8]) -> Vec<u8> {
    let mut found = Vec::new();
    for (number, _, encoded) in protobuf::fields(host).encoded().map_while(Result::ok) {
        if HOST_RESTRICTIONS.iter().any(|at| at.1 == number) {
            found.extend_from_slice(encoded);
        }
    }
    found
}

fn routes_of(host: &[u8]) -> impl Iterator<Item = Route<'_>> {
    protobuf::repeated(host, ROUTES.1).map(Route)
}
