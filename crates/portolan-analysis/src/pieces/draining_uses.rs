//! Finds out for which clusters the connections of replaced listeners and filter chains have a legitimate use.
//!
//! These connections keep their old filters, inline routes and route configurations. Each old use of a cluster is one of these:
//!
//! | old use | in the new version | the cluster is |
//! |---|---|---|
//! | a route | no changed route can match one of its paths and domains | *deleted* |
//! | a TCP proxy | no changed chain has its name, or its address and server name | *deleted* |
//! | a route or a TCP proxy | another one gets its requests, in any resource | *needed* |
//! | a filter, a mirror or a log | | *needed*, because a filter can admit all clients without its service |
//!
//! Only changed routes count as successors, because unrelated sites each have a route `/` for the domain `*`.
//!
//! The engine removes a *deleted* cluster after the grace period, unless a draining version needs it. A wrong *deleted* therefore fails
//! requests on draining connections. A wrong *needed* lets these connections reach a deleted backend for the whole drain time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::well_known::{
    CLUSTER, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{Name, Reference, Resource, TypeUrl};

use super::exposure::prefixes::{Mark, Prefixes};
use super::exposure::route::Route;
use super::forwarding::{Forwarder, Forwarding, Selector, chain_keys};
use super::paths::Depth;
use super::{NEW, OLD, Piece, Pieces};
use crate::references::addresses;
use crate::references::schema::INLINE_CHAINS;
use crate::references::schema::routing::ROUTE_MATCH;
use crate::wire::{self, Malformed};

/// The clusters of the listeners and filter chains that one change replaces. No cluster is in both sets.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainingUses {
    /// The clusters of deleted routes and TCP proxies.
    pub deleted: BTreeSet<Name>,
    /// The clusters of moved routes and TCP proxies, and those with any other use.
    pub needed: BTreeSet<Name>,
}

impl DrainingUses {
    /// Whether the change affects no cluster.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.deleted.is_empty() && self.needed.is_empty()
    }
}

/// One version of the changed chains and hosts.
#[derive(Default)]
struct Uses {
    forwarding: Forwarding,
    /// The route configurations and scopes, once for each chain that names them.
    routes: Vec<Piece>,
    /// The clusters with another use than a route or a TCP proxy.
    services: BTreeSet<Name>,
}

impl Uses {
    fn add_references(&mut self, references: &[Reference]) {
        for reference in references {
            if *reference.target() == CLUSTER {
                self.services.insert(reference.name().clone());
            } else if [ROUTE, SCOPED_ROUTE].contains(reference.target()) {
                self.routes.push(Piece::target_of(reference));
            }
        }
    }
}

impl Pieces<'_> {
    /// The uses that the old versions of the changed listeners and filter chains have for clusters.
    #[must_use]
    pub fn draining_uses(&self) -> Arc<DrainingUses> {
        let find = || self.find_draining_uses();
        self.comparison_cache().draining_uses.get(&(), find)
    }

    fn find_draining_uses(&self) -> DrainingUses {
        let [mut old, mut new] = [OLD, NEW].map(|side| self.changed_chains(side));
        cancel(&mut old.routes, &mut new.routes);
        let left = std::mem::take(&mut old.routes).into_iter();
        let (shared, abandoned): (Vec<_>, Vec<_>) =
            left.partition(|routes| self.has_referrer(routes));
        let mut departed = Uses::default();
        self.add_routes(OLD, &abandoned, &mut departed);
        let mut needed = self.named_by_scripts(&old, &departed);
        needed.append(&mut old.services);
        needed.append(&mut departed.services);

        let mut departed = departed.forwarding.forwarders;
        let mut arrived = std::mem::take(&mut new.forwarding.forwarders);
        cancel(&mut old.forwarding.forwarders, &mut arrived);
        departed.append(&mut old.forwarding.forwarders);
        // Other chains keep using a shared route configuration. Its routes can only move, and only if a chain gets new ones.
        let mut of_shared = Uses::default();
        if !new.routes.is_empty() || !arrived.is_empty() {
            self.add_routes(OLD, &shared, &mut of_shared);
        }
        let of_shared = of_shared.forwarding.forwarders;
        let mut deleted = BTreeSet::new();
        if departed.is_empty() && of_shared.is_empty() {
            return DrainingUses { deleted, needed };
        }

        self.add_routes(NEW, &std::mem::take(&mut new.routes), &mut new);
        arrived.append(&mut new.forwarding.forwarders);
        arrived.append(&mut self.routes_of_changed_hosts());
        let successors = Successors::of(&arrived);
        let edited = EditedRoutes::of(&arrived, departed.iter().chain(&of_shared));
        // A TCP proxy gets the requests of all routes of its chain, and a route does not know its chain.
        let replaces_routes_by_proxy = departed
            .iter()
            .any(|chain| chain.clusters.is_empty() && successors.has_proxy_for(chain));
        for forwarder in departed.iter().chain(&of_shared) {
            if replaces_routes_by_proxy
                || successors.has_one_for(forwarder)
                || edited.overlap_with(forwarder)
            {
                needed.extend(forwarder.clusters.iter().cloned());
            }
        }
        let clusters = departed.into_iter().flat_map(|route| route.clusters);
        deleted.extend(clusters.filter(|name| !needed.contains(name)));
        DrainingUses { deleted, needed }
    }

    /// Reads one version of the chains that differ, and of the other fields of their listeners.
    fn changed_chains(&self, side: usize) -> Uses {
        let mut uses = Uses::default();
        for url in [LISTENER, FILTER_CHAIN] {
            for piece in self.changed_resources(&url) {
                let Some(resource) = self.resource(side, &piece) else {
                    continue;
                };
                let read = if url == LISTENER {
                    self.add_listener(side, resource, &mut uses)
                } else {
                    self.add_chain(&url, &resource.body(), &[], &mut uses)
                };
                if read.is_err() {
                    // Only the user's reader knows this message.
                    uses.add_references(&self.references(resource));
                }
            }
        }
        uses
    }

    fn add_listener(
        &self,
        side: usize,
        listener: &Resource,
        uses: &mut Uses,
    ) -> Result<(), Malformed> {
        let mut places = addresses::keys(&addresses::of_listener(&listener.body())?);
        places.push(listener.name().to_string());
        let versions = self.divided(&Piece::of(listener));
        let own = &versions[side];
        let other = &versions[1 - side];
        if own.rest != other.rest
            && let Some(rest) = &own.rest
        {
            uses.add_references(self.references.facts(&LISTENER, rest).references());
        }
        for (name, chains) in &own.members {
            if other.members.get(name) != Some(chains) {
                for chain in chains {
                    self.add_chain(&LISTENER, &chain.body, &places, uses)?;
                }
            }
        }
        Ok(())
    }

    /// Reads a chain that is a resource of this type, or is part of one.
    fn add_chain(
        &self,
        url: &TypeUrl,
        chain: &[u8],
        places: &[String],
        uses: &mut Uses,
    ) -> Result<(), Malformed> {
        let earlier_routes = uses.forwarding.forwarders.len();
        let (mut rest, clusters) = uses.forwarding.read_chain(chain)?;
        if *url == LISTENER {
            let chain = std::mem::take(&mut rest);
            wire::put_bytes(INLINE_CHAINS.1, &chain, &mut rest);
        }
        let facts = self.references.facts(url, &rest.into());
        uses.add_references(facts.references());

        let has_inline_routes = uses.forwarding.forwarders.len() > earlier_routes;
        let mut targets = facts.references().iter().map(Reference::target);
        let has_other_destination = targets.any(|url| [CLUSTER, ROUTE, SCOPED_ROUTE].contains(url));
        if !clusters.is_empty() || has_inline_routes || has_other_destination {
            uses.forwarding.forwarders.push(Forwarder {
                selects: Selector::Connections,
                names: chain_keys(chain, places)?,
                clusters,
            });
        }
        Ok(())
    }

    /// Reads these route configurations and scopes, with the routes and discovered hosts below them.
    fn add_routes(&self, side: usize, roots: &[Piece], uses: &mut Uses) {
        let reference = |root: &Piece| Reference::new(&root.type_url, root.name.clone(), "");
        let references = roots.iter().map(reference).collect();
        let mut below = BTreeSet::new();
        self.descend(side, references, Depth::Listener, &mut below);
        for resource in below.iter().filter_map(|piece| self.resource(side, piece)) {
            let url = resource.type_url();
            let body = resource.body();
            let rest = if *url == ROUTE {
                uses.forwarding.read_routes(&body)
            } else if *url == VIRTUAL_HOST {
                uses.forwarding.read_host(&body)
            } else {
                Err(Malformed)
            };
            let rest = rest.map_or(body, Into::into);
            let facts = self.references.facts(url, &rest);
            uses.services.extend(facts.references_to(&CLUSTER).cloned());
        }
    }

    /// The routes that only the new versions of the changed virtual hosts have.
    fn routes_of_changed_hosts(&self) -> Vec<Forwarder> {
        let mut sides = [OLD, NEW].map(|_| Forwarding::default());
        for host in self.changed_hosts() {
            for (side, body) in [(OLD, host.old), (NEW, host.new)] {
                // The client NACKs a malformed host, so that one gets no requests.
                let _ = sides[side].read_host(&body.unwrap_or_default());
            }
        }
        let [mut old, mut new] = sides.map(|side| side.forwarders);
        cancel(&mut old, &mut new);
        new
    }

    fn has_referrer(&self, resource: &Piece) -> bool {
        let mut has_referrer = false;
        self.for_each_referrer(resource, |_, _, _| has_referrer = true);
        has_referrer
    }

    /// The clusters whose names occur in the filters of the old chains, as a quoted text or as a whole string field.
    fn named_by_scripts(&self, chains: &Uses, routes: &Uses) -> BTreeSet<Name> {
        let forwarders = [chains, routes].map(|uses| &uses.forwarding.forwarders);
        let clusters = forwarders.into_iter().flatten();
        let clusters = BTreeSet::from_iter(
            clusters
                .flat_map(|forwarder| &forwarder.clusters)
                .map(Name::as_str),
        );
        let published = self.sides[NEW].set(&CLUSTER);
        let mut named = BTreeSet::new();
        for filter in &chains.forwarding.filters {
            let quoted = filter.split(|byte| b"\"'\\".contains(byte));
            let lengths = filter.iter().enumerate();
            let fields = lengths.filter_map(|(at, len)| filter[at + 1..].get(..usize::from(*len)));
            for text in quoted
                .chain(fields)
                .filter_map(|text| wire::text(text).ok())
            {
                if clusters.contains(text) || published.is_some_and(|set| set.contains(text)) {
                    named.insert(text.into());
                }
            }
        }
        named
    }
}

/// The requests that the new routes and chains get.
struct Successors<'a> {
    all: BTreeSet<(&'a Selector, &'a [u8])>,
    /// The keys of the chains with a TCP proxy.
    proxies: BTreeSet<&'a [u8]>,
}

impl<'a> Successors<'a> {
    fn of(forwarders: &'a [Forwarder]) -> Self {
        let mut all = BTreeSet::new();
        let mut proxies = BTreeSet::new();
        for forwarder in forwarders {
            let names = forwarder.names.iter().map(Vec::as_slice);
            all.extend(names.clone().map(|name| (&forwarder.selects, name)));
            if forwarder.selects == Selector::Connections && !forwarder.clusters.is_empty() {
                proxies.extend(names);
            }
        }
        Self { all, proxies }
    }

    fn has_one_for(&self, old: &Forwarder) -> bool {
        let is_route = old.selects != Selector::Connections;
        old.names.iter().any(|name| {
            self.all.contains(&(&old.selects, name.as_slice()))
                || (is_route && self.all.contains(&(&Selector::MatchTree, name.as_slice())))
        })
    }

    fn has_proxy_for(&self, old: &Forwarder) -> bool {
        let mut keys = old.names.iter();
        old.selects == Selector::Connections
            && keys.any(|key| self.proxies.contains(key.as_slice()))
    }
}

/// The paths of the routes that have a new match, or new domains and a new cluster. A move can edit its match too, as from `/api` to `/api/`.
#[derive(Default)]
struct EditedRoutes<'a> {
    by_domain: BTreeMap<&'a [u8], Prefixes>,
    /// Each wildcard domain is assumed to overlap with all domains.
    of_wildcards: Prefixes,
    all: Prefixes,
}

impl<'a> EditedRoutes<'a> {
    fn of<'o>(new: &'a [Forwarder], old: impl Iterator<Item = &'o Forwarder>) -> Self {
        // The reach of a route does not matter here.
        const MARK: Mark = Mark { reach: 0, index: 0 };
        // An existing broader route is no successor, even if it moves itself, or if its host gets other domains.
        let mut by_clusters = BTreeSet::new();
        let mut by_domains = BTreeSet::new();
        for route in old {
            by_clusters.insert((&route.selects, &route.clusters));
            by_domains.insert((&route.selects, &route.names));
        }
        let mut edited = Self::default();
        for route in new {
            if by_clusters.contains(&(&route.selects, &route.clusters))
                || by_domains.contains(&(&route.selects, &route.names))
            {
                continue;
            }
            for prefix in prefixes_of(route) {
                edited.all.insert(&prefix, MARK);
                for domain in &route.names {
                    let prefixes = if domain.contains(&b'*') {
                        &mut edited.of_wildcards
                    } else {
                        edited.by_domain.entry(domain).or_default()
                    };
                    prefixes.insert(&prefix, MARK);
                }
            }
        }
        edited
    }

    fn overlap_with(&self, old: &Forwarder) -> bool {
        let mut rivals = vec![&self.of_wildcards];
        for domain in &old.names {
            if domain.contains(&b'*') {
                rivals.push(&self.all);
            } else {
                rivals.extend(self.by_domain.get(domain.as_slice()));
            }
        }
        prefixes_of(old).iter().any(|prefix| {
            let mut rivals = rivals.iter();
            rivals.any(|paths| paths.greatest_overlapping(prefix).is_some())
        })
    }
}

/// The starts of the paths that a route can match. Empty for a chain or a match tree.
fn prefixes_of(forwarder: &Forwarder) -> Vec<Vec<u8>> {
    let Selector::Match(matcher) = &forwarder.selects else {
        return Vec::new();
    };
    let mut route = Vec::new();
    wire::put_bytes(ROUTE_MATCH.1, matcher, &mut route);
    Route(&route).prefixes()
}

/// Removes the values that both lists have, as often as both have them.
fn cancel<T: Ord>(old: &mut Vec<T>, new: &mut Vec<T>) {
    old.sort_unstable();
    new.sort_unstable();
    let mut unpaired = std::mem::take(new).into_iter().peekable();
    old.retain(|value| {
        while let Some(smaller) = unpaired.next_if(|other| other < value) {
            new.push(smaller);
        }
        unpaired.next_if(|other| other == value).is_none()
    });
    new.extend(unpaired);
}
