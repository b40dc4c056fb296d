//! Finds the virtual hosts that can keep their old version while all other changes of their route configuration are sent.
//!
//! A host can do so if its [change](HostChange) is harmless to delay, and no request passes both the host and another change. Each
//! request then meets one publication, although the route configuration is a *mix* of two. A discovered host is a resource of its
//! own, so its mix is simply its old version.
//!
//! Keep the conditions a list of what is harmless. A forgotten case then costs a few requests, and never admits a client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use portolan_core::internal::{lock, protobuf};
use portolan_core::well_known::{CLUSTER, VIRTUAL_HOST};
use portolan_core::{Name, Reference, Resource, TypeUrl};

use super::alike::chooses;
use super::changed_hosts::{ChangedHost, first_domain, host_with_routes, name_of_host};
use super::host_change::{HostChange, may_redirect_internally};
use super::paths::{Depth, is_backend};
use super::{OLD, Piece, Pieces, divided};
use crate::changes::moves::Shift;
use crate::references::schema::{DOMAINS, INLINE_HOSTS};
use crate::references::shares::is_idle;
use crate::wire;

/// How many mixes of one route configuration are stored. Streams in the same transition are at most a few steps apart.
const STORED_MIXES: usize = 4;

/// How often the search for independent hosts starts again without the dependent ones. Each round reads all domains, and a change
/// above the hosts rules out only one host per round.
const MAX_ROUNDS: usize = 4;

/// The hosts of one resource that can wait by themselves. Streams share this value.
#[derive(Debug)]
pub struct MovingHosts {
    /// Sorted by ID, and not empty.
    hosts: Vec<MovingHost>,
    /// The backends of the filters that each request passes before its host.
    filter_backends: Arc<BTreeSet<Piece>>,
    /// The clusters to which the other changed hosts send requests.
    clusters_of_others: BTreeSet<Name>,
    /// The newest first.
    mixes: Mutex<Vec<StoredMix>>,
}

#[derive(Debug)]
struct StoredMix {
    waiting: Vec<HostId>,
    /// `None` if the mix equals the old resource, which this value must not keep alive.
    resource: Option<Resource>,
}

/// A virtual host whose routes get new clusters.
#[derive(Debug)]
#[non_exhaustive]
pub struct MovingHost {
    /// Identifies the host in its route configuration.
    pub id: HostId,
    /// Whether the new clusters belong to added routes. Otherwise existing routes move to them.
    pub adds_routes: bool,
    /// The clusters to which a route sends requests only in its new version.
    pub new_clusters: BTreeSet<Name>,
    /// The shifts of all changed and added routes.
    pub shifts: Vec<Shift>,
    /// A copy, because a slice would keep the old resource alive.
    old_version: Box<[u8]>,
    /// The clusters and assignments that serve the requests of the changed and added routes while the host waits.
    old_backends: BTreeSet<Piece>,
}

/// Identifies a virtual host. Envoy requires unique domains, but no unique names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostId {
    /// The name of the host.
    pub name: Name,
    first_domain: Arc<[u8]>,
}

impl MovingHost {
    /// Whether two changes of a host start from the same version.
    #[must_use]
    pub fn starts_like(&self, other: &Self) -> bool {
        self.old_version == other.old_version
    }
}

impl MovingHosts {
    /// The hosts, sorted by ID.
    #[must_use]
    pub fn hosts(&self) -> &[MovingHost] {
        &self.hosts
    }

    /// The host with this ID.
    #[must_use]
    pub fn get(&self, id: &HostId) -> Option<&MovingHost> {
        self.find(&id.name, &id.first_domain)
    }

    fn find(&self, name: &str, first_domain: &[u8]) -> Option<&MovingHost> {
        let position = self.hosts.binary_search_by(|MovingHost { id, .. }| {
            (id.name.as_str(), &*id.first_domain).cmp(&(name, first_domain))
        });
        Some(&self.hosts[position.ok()?])
    }

    /// Whether a changed host that cannot wait by itself sends requests to this cluster.
    #[must_use]
    pub fn is_needed_by_others(&self, cluster: &Name) -> bool {
        self.clusters_of_others.contains(cluster)
    }

    /// The clusters and assignments that the old version of a host uses for requests that the new version treats differently.
    pub fn backends_of<'a>(&'a self, host: &'a MovingHost) -> impl Iterator<Item = &'a Piece> {
        host.old_backends.iter().chain(self.filter_backends.iter())
    }

    /// The `new` route configuration with the `old` version of the `waiting` hosts, whose IDs must be sorted.
    #[must_use]
    pub fn mix(&self, old: &Resource, new: &Resource, waiting: &[HostId]) -> Resource {
        if *new.type_url() == VIRTUAL_HOST {
            return old.clone();
        }
        let mut mixes = lock(&self.mixes);
        if let Some(known) = mixes.iter().find(|mix| mix.waiting == waiting) {
            return known.resource.as_ref().unwrap_or(old).clone();
        }
        let body = self.mixed_body(&new.body(), waiting);
        let mut resource = None;
        if body != old.body() {
            resource = Some(divided::join(&body, &BTreeMap::new(), new));
        }
        let mix = resource.as_ref().unwrap_or(old).clone();
        let waiting = waiting.to_vec();
        mixes.truncate(STORED_MIXES - 1);
        mixes.insert(0, StoredMix { waiting, resource });
        mix
    }

    fn mixed_body(&self, new: &[u8], waiting: &[HostId]) -> Vec<u8> {
        let mut body = Vec::with_capacity(new.len());
        // A malformed route configuration has no moving hosts.
        for (number, value, encoded) in protobuf::fields(new).encoded().map_while(Result::ok) {
            if number == INLINE_HOSTS.1
                && let Some(published) = value.bytes()
                && let Some(host) = self.find(name_of_host(published), first_domain(published))
                && waiting.binary_search(&host.id).is_ok()
            {
                wire::put_bytes(number, &host.old_version, &mut body);
            } else {
                body.extend_from_slice(encoded);
            }
        }
        body
    }
}

impl Pieces<'_> {
    /// The hosts that can wait by themselves, by the type and the name of their route configuration or discovered host.
    #[must_use]
    pub fn moving_hosts(&self) -> Arc<BTreeMap<(TypeUrl, Name), MovingHosts>> {
        self.comparison_cache().moving_hosts.get(&(), || {
            let changed = self.changed_hosts();
            let mut by_routes = BTreeMap::<_, Vec<_>>::new();
            for host in &changed {
                if let Some(routes) = self.container(&host.piece) {
                    by_routes.entry(routes).or_default().push(host);
                }
            }
            let mut all = BTreeMap::new();
            for (routes, hosts) in by_routes {
                if let Some(moving) = self.independent_hosts(&routes, &hosts) {
                    self.group_by_resource(moving, &hosts, &mut all);
                }
            }
            // A redirected request passes two hosts, of which one would be old and the other new.
            let mut versions = changed
                .iter()
                .flat_map(|host| [&host.old, &host.new])
                .flatten();
            if !all.is_empty() && versions.any(|host| may_redirect_internally(host)) {
                all.clear();
            }
            all
        })
    }

    /// The moving hosts among the `changed` ones of a route configuration. Hosts with one name are one piece.
    fn independent_hosts(
        &self,
        routes: &Piece,
        changed: &[&ChangedHost],
    ) -> Option<BTreeMap<Piece, Vec<MovingHost>>> {
        let with_other_domains = changed.iter().filter(|host| !host.keeps_domains());
        let with_other_domains = BTreeSet::from_iter(with_other_domains.map(|host| &host.piece));
        let mut hosts = BTreeMap::<_, Vec<_>>::new();
        for host in changed {
            // The search for dependent pieces cannot see a wildcard that takes over requests within one piece.
            let may_take_over = with_other_domains.contains(&host.piece)
                && host.new.as_deref().is_some_and(has_wildcard);
            if !may_take_over && let Some(moving) = self.moving_host(host) {
                hosts.entry(host.piece.clone()).or_default().push(moving);
            }
        }
        if hosts.is_empty() || self.is_rest_changed(routes) {
            return None;
        }
        // The other searches ignore placeholders, but a host must not take over the requests that one has rejected.
        let is_placeholder = |host: &&ChangedHost| {
            host.piece
                .member
                .as_ref()
                .is_some_and(|name| self.is_placeholder(name))
        };
        if changed.iter().any(is_placeholder) {
            let exchanging = self.exchanging(routes)?;
            hosts.retain(|piece, _| !exchanging.contains(piece));
        }
        self.retain_independent(&mut hosts)?;
        Some(hosts)
    }

    fn group_by_resource(
        &self,
        moving: BTreeMap<Piece, Vec<MovingHost>>,
        changed: &[&ChangedHost],
        all: &mut BTreeMap<(TypeUrl, Name), MovingHosts>,
    ) {
        let Some(first) = moving.keys().next() else {
            return;
        };
        // All hosts of a route configuration have the same filters above them.
        let above = self.above(first);
        let filters = above
            .iter()
            .flat_map(|(stop, _)| self.filter_clusters(stop));
        let filter_backends = Arc::new(self.old_backends(filters.collect()));
        for (piece, mut hosts) in moving {
            let of_resource = all.entry(piece.key()).or_insert_with(|| MovingHosts {
                hosts: Vec::new(),
                filter_backends: Arc::clone(&filter_backends),
                clusters_of_others: BTreeSet::new(),
                mixes: Mutex::default(),
            });
            hosts.sort_by(|first, second| first.id.cmp(&second.id));
            of_resource.hosts.append(&mut hosts);
        }
        for host in changed {
            if let Some(of_resource) = all.get_mut(&host.piece.key())
                && let Some(new) = &host.new
                && of_resource.get(&id_of(&host.piece, new)).is_none()
            {
                of_resource
                    .clusters_of_others
                    .extend(self.clusters_of_host(new));
            }
        }
    }

    /// Returns `None` unless the host's own change lets it wait, and brings a new cluster.
    fn moving_host(&self, host: &ChangedHost) -> Option<MovingHost> {
        let old = host.old.as_ref()?;
        let change = HostChange::between(old, host.new.as_ref()?)?;
        let is_discovered = host.piece.member.is_none();
        if is_discovered && change.adds_routes {
            return None;
        }
        let mut new_clusters = BTreeSet::new();
        let mut shifts = Vec::new();
        for route in change.routes {
            let former = self.clusters_of_host(&host_with_routes(route.old.as_slice()));
            let gaining = route.shifts.iter().flat_map(|shift| &shift.gaining);
            new_clusters.extend(gaining.filter(|name| !former.contains(*name)).cloned());
            shifts.extend(route.shifts);
        }
        let substitutes = host_with_routes(&change.substitutes);
        // A route that chooses its cluster at run time depends on every backend.
        if new_clusters.is_empty() || chooses(&substitutes) {
            return None;
        }

        let mut references = self.references_in_host(&substitutes);
        let of_settings = self.references_in_host(&change.settings.into());
        references.extend(of_settings.into_iter().filter(Reference::is_needed));
        Some(MovingHost {
            id: id_of(&host.piece, old),
            adds_routes: change.adds_routes,
            new_clusters,
            shifts,
            old_version: old[..].into(),
            old_backends: self.old_backends(references),
        })
    }

    /// Removes the hosts with which another change would have to wait. Returns `None` if all of them may be such hosts.
    fn retain_independent(&self, hosts: &mut BTreeMap<Piece, Vec<MovingHost>>) -> Option<()> {
        for _ in 0..MAX_ROUNDS {
            let mut others = self.waiting_with(hosts.keys().cloned());
            others.retain(|piece, _| !hosts.contains_key(piece));
            if others.is_empty() {
                return Some(());
            }
            for cause in others.values() {
                hosts.remove(cause);
            }
        }
        None
    }

    /// The clusters and assignments to which these references send requests in the old version.
    fn old_backends(&self, mut references: Vec<Reference>) -> BTreeSet<Piece> {
        references.retain(|reference| !is_idle(reference));
        let mut found = BTreeSet::new();
        self.descend(OLD, references, Depth::Backends, &mut found);
        found.retain(|piece| is_backend(&piece.type_url));
        found
    }

    /// The clusters to which an encoded host sends requests.
    pub(super) fn clusters_of_host(&self, host: &bytes::Bytes) -> BTreeSet<Name> {
        let mut clusters = BTreeSet::new();
        for reference in self.references_in_host(host) {
            if *reference.target() == CLUSTER && reference.gets_requests() {
                clusters.insert(reference.name().clone());
            }
        }
        clusters
    }

    fn references_in_host(&self, host: &bytes::Bytes) -> Vec<Reference> {
        self.references
            .facts(&VIRTUAL_HOST, host)
            .references()
            .to_vec()
    }
}

fn id_of(piece: &Piece, host: &[u8]) -> HostId {
    HostId {
        name: piece.member.as_ref().unwrap_or(&piece.name).clone(),
        first_domain: first_domain(host).into(),
    }
}

fn has_wildcard(host: &[u8]) -> bool {
    protobuf::repeated(host, DOMAINS.1).any(|domain| domain.contains(&b'*'))
}
