//! Finds the backends to which the old version sends requests that the new version may reject.
//!
//! This is the question after a denial. No client receives the new version, so all requests pass the old routes. New endpoints
//! are safe behind such a route if the new version keeps the route and rejects none of its requests.
//!
//! # Example
//!
//! A virtual host routes `/api` to `api`, `/shop` to `shop`, and `/` to `web`. The new version makes three changes:
//!
//! | change | exposed | reason |
//! |---|---|---|
//! | adds `/blog` in front, for a missing cluster | nothing | the route only forwards requests elsewhere |
//! | gives `/shop` an RBAC override | `shop` | the old route lacks the override. `web` never received these requests |
//! | adds a 403 for `/admin` in front | `web` | the old version sends `/admin` there. The other paths cannot overlap |
//!
//! | file | job |
//! |---|---|
//! | this one | compares clusters, listeners and filters, and follows the references to the backends |
//! | `hosts.rs` | compares virtual hosts, also those that take domains from each other |
//! | `order.rs` | compares two lists of routes |
//! | `route.rs` | reads one route |
//! | `prefixes.rs` | finds the routes whose paths overlap |

mod hosts;
mod order;
pub(super) mod prefixes;
pub(super) mod route;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use portolan_core::Reference;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER};

use super::paths::{Depth, Stop, is_backend};
use super::{DECIDING, NEW, OLD, Piece, Pieces};

/// The change that exposes a backend. It prints as its place, such as `route "api" of virtual host "shop" of …`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exposure {
    piece: Piece,
    /// The description of a route in `piece`, if the other routes are not involved.
    route: Option<String>,
}

impl Exposure {
    fn of(piece: &Piece) -> Self {
        Self {
            piece: piece.clone(),
            route: None,
        }
    }
}

impl fmt::Display for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(route) = &self.route {
            write!(f, "{route} of ")?;
        }
        self.piece.fmt(f)
    }
}

impl Pieces<'_> {
    /// The clusters and assignments that the new version changes the meaning of, each with the first change that does so.
    ///
    /// The result has the changed clusters, and each backend to which the old version sends a request that the new one may
    /// reject. A route that only forwards requests elsewhere rejects none. A route that chooses its cluster at run time counts as
    /// using all clusters of its virtual host.
    #[must_use]
    pub fn exposed_backends(&self) -> BTreeMap<Piece, Exposure> {
        let mut search = ExposureSearch {
            change: self,
            visited: Default::default(),
            backends: BTreeMap::new(),
        };
        for (cluster, _) in self.changed(&CLUSTER) {
            search.compare_cluster(&cluster);
        }
        // The resources in which members claim other requests than before, each with the first such member.
        let mut containers = BTreeMap::new();
        for resource in DECIDING.iter().flat_map(|url| self.changed_resources(url)) {
            search.compare_log_sinks(&resource);
            for piece in self.changed_beyond_tuning(&resource) {
                search.compare_piece(&piece);
                if let Some(container) = self.container(&piece)
                    && self.match_keys_of(OLD, &piece) != self.match_keys_of(NEW, &piece)
                {
                    containers.entry(container).or_insert(piece);
                }
            }
        }
        for (container, claimant) in &containers {
            if container.type_url == LISTENER {
                search.compare_chain_matches(container, claimant);
            } else {
                search.compare_domains(container, claimant);
            }
        }
        search.backends
    }
}

struct ExposureSearch<'c, 'a> {
    change: &'c Pieces<'a>,
    /// For each version, the resources whose backends are all in `backends`.
    visited: [BTreeSet<Piece>; 2],
    backends: BTreeMap<Piece, Exposure>,
}

impl ExposureSearch<'_, '_> {
    fn compare_cluster(&mut self, cluster: &Piece) {
        let cause = Exposure::of(cluster);
        self.backends.insert(cluster.clone(), cause.clone());
        self.expose_piece(cluster, &cause);
        // The new assignment belongs to the new cluster. The new members of an aggregate receive no request through it yet.
        let stop = Stop::Piece(cluster.clone());
        let mut references = self.change.references_of(NEW, &stop);
        references.retain(|to| is_backend(to.target()) && *to.target() != CLUSTER);
        self.expose(NEW, references, &cause);
    }

    /// The tuning of a listener affects no request, but its logs can use other clusters.
    fn compare_log_sinks(&mut self, resource: &Piece) {
        let change = self.change;
        if change.is_rest_changed(resource) && change.is_only_tuned(resource) {
            let references = change.references_of(OLD, &Stop::Rest(resource.clone()));
            self.expose(OLD, references, &Exposure::of(resource));
        }
    }

    fn compare_piece(&mut self, piece: &Piece) {
        if self.compare_routes(piece) {
            return;
        }
        let is_published_host = !self.change.hosts(piece)[OLD].is_empty();
        if is_published_host {
            return self.expose_host(piece, &Exposure::of(piece));
        }
        self.expose_piece(piece, &Exposure::of(piece));
        if piece.type_url == EXTENSION_CONFIG {
            self.expose_users_of_filter(piece);
        } else if piece.type_url == LISTENER && piece.member.is_none() {
            self.expose_partners(piece);
        }
    }

    fn expose_users_of_filter(&mut self, filter: &Piece) {
        let change = self.change;
        for (stop, is_caller) in change.above(filter) {
            if !is_caller && change.filters_of(&stop).any(|used| used == *filter) {
                self.expose_piece(stop.piece(), &Exposure::of(filter));
            }
        }
    }

    /// Exposes the listeners from which this one can take connections.
    fn expose_partners(&mut self, listener: &Piece) {
        let change = self.change;
        if change.entry(NEW, listener).is_none() {
            return;
        }
        let addresses = |side, piece: &Piece| change.addresses(change.resource(side, piece)?);
        let claimed = addresses(NEW, listener);
        let cause = Exposure::of(listener);
        for partner in change.partners(listener) {
            let is_duplicate = claimed.is_some()
                && addresses(OLD, &partner) == claimed
                && addresses(NEW, &partner) == claimed;
            if is_duplicate {
                // Envoy rejects the second listener on an address (`ListenerImpl::hasDuplicatedAddress`). If it was meant to replace the
                // first, it has the same backends.
                let references = change.references_of(NEW, &Stop::Piece(listener.clone()));
                self.expose(NEW, references, &cause);
            } else {
                self.expose_piece(&partner, &cause);
            }
        }
    }

    /// Any filter can reject a connection, so all filter chains that exchange connections count.
    fn compare_chain_matches(&mut self, listener: &Piece, claimant: &Piece) {
        let chains = self.change.exchanging(listener);
        for chain in chains.unwrap_or_else(|| [listener.clone()].into()) {
            self.expose_piece(&chain, &Exposure::of(claimant));
        }
    }

    /// Exposes all backends of the old version of a piece.
    fn expose_piece(&mut self, piece: &Piece, cause: &Exposure) {
        let change = self.change;
        // Clients still have a resource that a store has left out. Its new version is the only hint at its content.
        let is_unknown =
            change.entry(OLD, piece).is_some() && change.resource(OLD, piece).is_none();
        let side = if is_unknown { NEW } else { OLD };
        let references = change.references_of(side, &Stop::Piece(piece.clone()));
        self.expose(side, references, cause);
    }

    /// Exposes the backends to which these references lead in one version.
    fn expose(&mut self, side: usize, mut references: Vec<Reference>, cause: &Exposure) {
        // Many filter chains can share one large route configuration.
        references.retain(|to| !self.visited[side].contains(&Piece::target_of(to)));
        let mut found = BTreeSet::new();
        let change = self.change;
        change.descend(side, references, Depth::Backends, &mut found);
        for piece in found {
            if is_backend(&piece.type_url) && !self.backends.contains_key(&piece) {
                self.backends.insert(piece.clone(), cause.clone());
            }
            self.visited[side].insert(piece);
        }
    }
}
