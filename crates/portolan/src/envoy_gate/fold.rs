//! Converts a snapshot into a bootstrap in which all resources are static.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;

use portolan_core::internal::REDACTED;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET, VIRTUAL_HOST};
use portolan_core::{Name, Resource, Snapshot, TypeUrl};
use portolan_resources::build;
use portolan_types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_types::envoy::config::bootstrap::v3::bootstrap::{DynamicResources, StaticResources};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::cluster::v3::cluster::{ClusterDiscoveryType, DiscoveryType};
use portolan_types::envoy::config::core::v3::config_source::ConfigSourceSpecifier;
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan_types::envoy::config::endpoint::v3::locality_lb_endpoints::LbConfig;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use portolan_types::envoy::extensions::transport_sockets::tls::v3::Secret;
use prost::Message;

use super::EnvoyGateError;
use super::inline::Inliner;
use super::proxies::Proxies;

/// Type and name of a resource.
pub(super) type Key = (TypeUrl, Name);

/// The cluster of the management server. Nothing is fetched from it.
pub(super) const ADS: &str = "portolan-envoy-gate-ads";

/// A *part*: a secret, a cluster or a listener (the `owner`), with all resources that were inlined into it (the `pieces`). The search in
/// `blame` can only blame an inlined resource that `pieces` lists.
#[derive(Clone, Debug)]
pub(super) struct FoldedResource {
    owner: Key,
    pieces: Vec<Key>,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    Secret(Box<Secret>),
    Cluster(Box<Cluster>),
    Listener(Box<Listener>),
}

/// Inlines resources, except for one that is left out on purpose.
#[derive(Clone, Debug)]
pub(super) struct Fold<'a> {
    snapshot: &'a Snapshot,
    proxies: &'a Proxies,
    left_out: Option<Key>,
    pieces: Vec<Key>,
}

impl FoldedResource {
    pub(super) fn owner(&self) -> &Key {
        &self.owner
    }

    pub(super) fn pieces(&self) -> &[Key] {
        &self.pieces
    }
}

impl<'a> Fold<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, proxies: &'a Proxies) -> Self {
        Self {
            snapshot,
            proxies,
            left_out: None,
            pieces: Vec::new(),
        }
    }

    /// Secrets, then the clusters that use them, then the listeners whose routes need these clusters. Last, each in a
    /// listener of its own, the route configurations that no listener uses.
    pub(super) fn parts(&self) -> Result<Vec<FoldedResource>, EnvoyGateError> {
        let mut parts = Vec::new();
        let mut inlined = BTreeSet::new();
        for url in [SECRET, CLUSTER, LISTENER] {
            for resource in self.resources(&url) {
                let part = self.clone().part(resource)?;
                inlined.extend(part.pieces.iter().cloned());
                parts.push(part);
            }
        }
        for table in self.resources(&ROUTE) {
            if !inlined.contains(&key(table)) {
                parts.push(self.clone().part(table)?);
            }
        }
        Ok(parts)
    }

    /// Leaves the references to one resource as they are.
    pub(super) fn without(mut self, piece: &Key) -> Self {
        self.left_out = Some(piece.clone());
        self
    }

    /// The part for the [owner](FoldedResource::owner) of another one.
    pub(super) fn part_of(&self, (url, name): &Key) -> Result<FoldedResource, EnvoyGateError> {
        let owner = self.resource(url, name);
        self.clone()
            .part(&owner.expect("the search removes no owner of a part"))
    }

    pub(super) fn bootstrap(&self, parts: &[FoldedResource]) -> Result<Bootstrap, EnvoyGateError> {
        let mut all = StaticResources::default();
        for part in parts {
            match &part.body {
                Body::Secret(secret) => all.secrets.push((**secret).clone()),
                Body::Cluster(cluster) => all.clusters.push((**cluster).clone()),
                Body::Listener(listener) => all.listeners.push((**listener).clone()),
            }
        }
        all.clusters.push(build::static_cluster(ADS, []));
        let ads_config = match build::delta_service(ADS).config_source_specifier {
            Some(ConfigSourceSpecifier::ApiConfigSource(source)) => Some(source),
            _ => None,
        };
        Ok(Bootstrap {
            dynamic_resources: Some(DynamicResources {
                ads_config,
                ..DynamicResources::default()
            }),
            ..self.proxies.with(all)
        })
    }

    fn part(mut self, resource: &Resource) -> Result<FoldedResource, EnvoyGateError> {
        let body = if *resource.type_url() == SECRET {
            Body::Secret(Box::new(decode(resource)?))
        } else if *resource.type_url() == CLUSTER {
            Body::Cluster(Box::new(self.cluster(decode(resource)?)?))
        } else if *resource.type_url() == LISTENER {
            let mut listener: Listener = decode(resource)?;
            self.inline(&mut listener, false)?;
            Body::Listener(Box::new(listener))
        } else {
            Body::Listener(Box::new(self.listener_of(resource)?))
        };
        Ok(FoldedResource {
            owner: key(resource),
            pieces: self.pieces,
            body,
        })
    }

    fn cluster(&mut self, mut cluster: Cluster) -> Result<Cluster, EnvoyGateError> {
        let eds = ClusterDiscoveryType::Type(DiscoveryType::Eds as i32);
        if cluster.cluster_discovery_type.as_ref() == Some(&eds) {
            let config = cluster.eds_cluster_config.clone().unwrap_or_default();
            let service = match config.service_name.as_str() {
                "" => cluster.name.clone(),
                service => service.to_owned(),
            };
            let found = self.piece::<ClusterLoadAssignment>(&ENDPOINT, &service)?;
            // Endpoints of localities can be discovered only if the endpoints are.
            if let Some(found) = found.filter(|found| !has_discovered_localities(found)) {
                let fixed = ClusterDiscoveryType::Type(DiscoveryType::Static as i32);
                cluster.cluster_discovery_type = Some(fixed);
                cluster.eds_cluster_config = None;
                cluster.load_assignment = Some(ClusterLoadAssignment {
                    cluster_name: cluster.name.clone(),
                    ..found
                });
            }
        }
        self.inline(&mut cluster, true)?;
        Ok(cluster)
    }

    fn inline<M: Message + prost::Name + Default>(
        &mut self,
        message: &mut M,
        in_cluster: bool,
    ) -> Result<(), EnvoyGateError> {
        let mut inliner = Inliner {
            fold: self,
            in_cluster,
            open: Vec::new(),
        };
        inliner.inline(message)
    }

    /// A listener that accepts no connections, for a route configuration that no listener refers to.
    fn listener_of(&mut self, table: &Resource) -> Result<Listener, EnvoyGateError> {
        let name = format!("portolan-envoy-gate/{}", table.name());
        let nowhere = unbound_address(&name);
        let mut listener = build::http_listener(name, nowhere, table.name().as_str());
        listener.bind_to_port = Some(false);
        self.inline(&mut listener, false)?;
        // The route configuration is the owner of this part, not an inlined resource.
        let own = key(table);
        self.pieces.retain(|piece| *piece != own);
        Ok(listener)
    }

    /// A route configuration with its discovered virtual hosts.
    pub(super) fn table(
        &mut self,
        name: &str,
    ) -> Result<Option<RouteConfiguration>, EnvoyGateError> {
        let Some(mut table) = self.piece::<RouteConfiguration>(&ROUTE, name)? else {
            return Ok(None);
        };
        table.validate_clusters.get_or_insert(true);
        if table.vhds.is_some() {
            let prefix = format!("{name}/");
            let snapshot = self.snapshot;
            let hosts = snapshot
                .set(&VIRTUAL_HOST)
                .into_iter()
                .flat_map(|set| set.iter());
            for host in hosts.filter(|host| host.name().starts_with(&prefix)) {
                if let Some(host) = self.piece::<VirtualHost>(&VIRTUAL_HOST, host.name())? {
                    table.virtual_hosts.push(host);
                }
            }
        }
        Ok(Some(table))
    }

    /// Whether the snapshot has the secret. The bootstrap then has it as a static one. Config dumps have no content of
    /// secrets.
    pub(super) fn has_secret(&mut self, name: &str) -> bool {
        let secret = self
            .resource(&SECRET, name)
            .filter(|found| self.is_in(found) && !is_redacted(found));
        self.pieces.extend(secret.as_ref().map(key));
        secret.is_some()
    }

    /// A resource that is inlined into the current part.
    pub(super) fn piece<M: Message + Default>(
        &mut self,
        url: &TypeUrl,
        name: &str,
    ) -> Result<Option<M>, EnvoyGateError> {
        let Some(resource) = self.resource(url, name).filter(|found| self.is_in(found)) else {
            return Ok(None);
        };
        self.pieces.push(key(&resource));
        decode(&resource).map(Some)
    }

    fn is_in(&self, resource: &Resource) -> bool {
        self.left_out.as_ref() != Some(&key(resource))
    }

    /// The resource with this name or alias.
    fn resource(&self, url: &TypeUrl, name: &str) -> Option<Resource> {
        let set = self.snapshot.set(url)?;
        let name = Name::from(name);
        let found = set.identified_by(&name).find(|found| found.is_resource());
        found.cloned()
    }

    fn resources(&self, url: &TypeUrl) -> impl Iterator<Item = &'a Resource> {
        let all = self.snapshot.set(url).into_iter();
        all.flat_map(|set| set.iter())
            .filter(|found| found.is_resource())
    }
}

/// An address for the listener with this name. Envoy rejects two listeners with one address, even if they do not bind to it.
fn unbound_address(listener: &str) -> SocketAddr {
    let mut hasher = DefaultHasher::new();
    listener.hash(&mut hasher);
    let [first, second, third, high, low, ..] = hasher.finish().to_le_bytes();
    ([127, first, second, third], u16::from_be_bytes([high, low])).into()
}

fn key(resource: &Resource) -> Key {
    (resource.type_url().clone(), resource.name().clone())
}

/// Whether a config dump replaced the content of a secret.
fn is_redacted(secret: &Resource) -> bool {
    let body = secret.body();
    body.windows(REDACTED.len())
        .any(|part| part == REDACTED.as_bytes())
}

fn has_discovered_localities(assignment: &ClusterLoadAssignment) -> bool {
    let mut localities = assignment.endpoints.iter();
    localities.any(|locality| {
        matches!(
            locality.lb_config,
            Some(LbConfig::LedsClusterLocalityConfig(_))
        )
    })
}

fn decode<M: Message + Default>(resource: &Resource) -> Result<M, EnvoyGateError> {
    M::decode(resource.body()).map_err(|source| EnvoyGateError::Malformed {
        type_url: resource.type_url().clone(),
        name: resource.name().clone(),
        source,
    })
}
