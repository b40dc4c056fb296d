//! Takes the routes and TCP proxies out of encoded filter chains and virtual hosts.
//!
//! Each function returns its message without the fields that name the clusters of these. Any reference that remains has another purpose,
//! such as an authorization service or a mirror.

use std::collections::BTreeSet;

use portolan_core::Name;
use portolan_core::internal::field_numbers::any;
use portolan_core::internal::protobuf::{self, Value};

use crate::references::schema::chain_match::SERVER_NAMES;
use crate::references::schema::routing::{HOST_MATCHER, ROUTE_MATCH};
use crate::references::schema::{
    At, CHAIN_MATCH, CHAIN_NAME, CLUSTER_WEIGHTS, DOMAINS, INLINE_HOSTS, NAMED_CLUSTERS,
    ROUTE_ACTION_FIELD, ROUTES, TCP_PROXY, WEIGHTED_NAME,
};
use crate::wire::{self, Malformed};

const FILTERS: At = At("filters", 3);
const FILTER_CONFIG: At = At("typed_config", 4);
const MANAGER: &str =
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
const INLINE_ROUTES: At = At("route_config", 4);
const HTTP_FILTERS: At = At("http_filters", 5);

/// The fields of a TCP proxy that correspond to the [`NAMED_CLUSTERS`] of a route.
const PROXY_CLUSTERS: [At; 2] = [At("cluster", 2), At("weighted_clusters", 10)];

/// A route or a filter chain that passes requests on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Forwarder {
    pub(super) selects: Selector,
    /// The domains of a route's host, or the [keys](chain_keys) of a chain. Two forwarders can get the same requests if they share one.
    pub(super) names: Vec<Vec<u8>>,
    /// Empty for a chain that is no TCP proxy, and for a route that chooses its cluster at run time.
    pub(super) clusters: Vec<Name>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Selector {
    /// The encoded match of a route.
    Match(Vec<u8>),
    /// The match tree of a host, whose routes can have any match.
    MatchTree,
    Connections,
}

/// The results for some chains and hosts.
#[derive(Debug, Default)]
pub(super) struct Forwarding {
    pub(super) forwarders: Vec<Forwarder>,
    /// The other encoded filters. A script can name a cluster in a way that no reader knows.
    pub(super) filters: BTreeSet<Vec<u8>>,
}

impl Forwarding {
    /// Reads a filter chain. Returns its remainder, and the clusters of its TCP proxy.
    pub(super) fn read_chain(&mut self, chain: &[u8]) -> Result<(Vec<u8>, Vec<Name>), Malformed> {
        let mut clusters = Vec::new();
        let rest = rewrite(chain, FILTERS, |filter| {
            rewrite(filter, FILTER_CONFIG, |config| {
                let url = wire::get_text(config, any::TYPE_URL)?;
                let message = url.rsplit('/').next().unwrap_or_default();
                rewrite(config, At("value", any::VALUE), |value| {
                    if message == MANAGER {
                        return self.read_manager(value);
                    }
                    if message == TCP_PROXY.name {
                        return take_clusters(value, PROXY_CLUSTERS, &mut clusters);
                    }
                    self.filters.insert(value.to_vec());
                    Ok(value.to_vec())
                })
            })
        })?;
        Ok((rest, clusters))
    }

    fn read_manager(&mut self, manager: &[u8]) -> Result<Vec<u8>, Malformed> {
        let configs = wire::at(manager, &[HTTP_FILTERS.1, FILTER_CONFIG.1, any::VALUE])?;
        self.filters.extend(configs.into_iter().map(<[u8]>::to_vec));
        rewrite(manager, INLINE_ROUTES, |routes| self.read_routes(routes))
    }

    pub(super) fn read_routes(&mut self, routes: &[u8]) -> Result<Vec<u8>, Malformed> {
        rewrite(routes, INLINE_HOSTS, |host| self.read_host(host))
    }

    pub(super) fn read_host(&mut self, host: &[u8]) -> Result<Vec<u8>, Malformed> {
        let domains = protobuf::repeated(host, DOMAINS.1);
        let domains = Vec::from_iter(domains.map(<[u8]>::to_ascii_lowercase));
        if wire::get_bytes(host, HOST_MATCHER.1)?.is_some() {
            self.forwarders.push(Forwarder {
                selects: Selector::MatchTree,
                names: domains.clone(),
                clusters: Vec::new(),
            });
        }
        rewrite(host, ROUTES, |route| {
            let matcher = wire::get_bytes(route, ROUTE_MATCH.1)?.unwrap_or_default();
            rewrite(route, ROUTE_ACTION_FIELD, |action| {
                let mut clusters = Vec::new();
                let rest = take_clusters(action, NAMED_CLUSTERS, &mut clusters)?;
                self.forwarders.push(Forwarder {
                    selects: Selector::Match(matcher.to_vec()),
                    names: domains.clone(),
                    clusters,
                });
                Ok(rest)
            })
        })
    }
}

/// Identifies a chain across changes: by its name, and by each of its server names at each of the `places` of its listener.
pub(super) fn chain_keys(chain: &[u8], places: &[String]) -> Result<Vec<Vec<u8>>, Malformed> {
    let mut server_names = wire::at(chain, &[CHAIN_MATCH.1, SERVER_NAMES.1])?;
    if server_names.is_empty() {
        server_names.push(b"*");
    }
    let mut keys = Vec::new();
    for place in places {
        for server_name in &server_names {
            keys.push([place.as_bytes(), b"\0", *server_name].concat());
        }
    }
    let name = wire::get_bytes(chain, CHAIN_NAME.1)?;
    keys.extend(name.filter(|name| !name.is_empty()).map(<[u8]>::to_vec));
    Ok(keys)
}

/// A route's action or a TCP proxy without the names of its clusters, which it adds to `clusters`.
fn take_clusters(
    message: &[u8],
    [single, weighted]: [At; 2],
    clusters: &mut Vec<Name>,
) -> Result<Vec<u8>, Malformed> {
    let mut take_name = |name: &[u8]| {
        clusters.push(wire::text(name)?.into());
        Ok(Vec::new())
    };
    let rest = rewrite(message, single, &mut take_name)?;
    rewrite(&rest, weighted, |list| {
        rewrite(list, CLUSTER_WEIGHTS, |entry| {
            rewrite(entry, WEIGHTED_NAME, &mut take_name)
        })
    })
}

/// Copies a message, and replaces each value of one field.
fn rewrite(
    message: &[u8],
    At(_, number): At,
    mut replace: impl FnMut(&[u8]) -> Result<Vec<u8>, Malformed>,
) -> Result<Vec<u8>, Malformed> {
    let mut copy = Vec::with_capacity(message.len());
    for field in protobuf::fields(message).encoded() {
        match field? {
            (own, Value::Bytes(value), _) if own == number => {
                wire::put_bytes(number, &replace(value)?, &mut copy);
            }
            (_, _, encoded) => copy.extend_from_slice(encoded),
        }
    }
    Ok(copy)
}
