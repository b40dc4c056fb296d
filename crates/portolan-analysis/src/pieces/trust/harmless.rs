//! The changes that refuse no client: a pure move, an added route that only forwards, response headers, and a route's name,
//! timeouts and retries.
//!
//! Each list has only harmless fields. Any other difference counts as a restriction, and so does a malformed message.

use std::collections::BTreeSet;

use portolan_core::TypeUrl;
use portolan_core::internal::protobuf;
use portolan_core::well_known::{FILTER_CHAIN, LISTENER, ROUTE, VIRTUAL_HOST};

use crate::references::schema::routing::{ROUTE_MATCH, ROUTE_NAME, ROUTE_TUNING, WEIGHT_OVERRIDES};
use crate::references::schema::{
    At, CHAIN_MATCH, CHAIN_NAME, CLUSTER_WEIGHTS, DEFAULT_CHAIN, HOST_NAME, INLINE_CHAINS,
    INLINE_HOSTS, NAMED_CLUSTERS, ROUTE_ACTION_FIELD, ROUTES,
};
use crate::wire;

/// The path from a filter chain to the configuration of a network filter.
const FILTERS: At = At("filters", 3);
const TYPED_CONFIG: At = At("typed_config", 4);
const ANY_TYPE: At = At("type_url", 1);
const ANY_VALUE: At = At("value", 2);

const MANAGER: &str =
    "/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
const INLINE_ROUTES: At = At("route_config", 4);
const TCP_PROXY: &str = "/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy";
const TCP_CLUSTERS: [At; 2] = [At("cluster", 2), At("weighted_clusters", 10)];

/// The response headers of a route configuration, and those of a virtual host or a route.
const SHARED_RESPONSE_HEADERS: [At; 2] = [
    At("response_headers_to_add", 4),
    At("response_headers_to_remove", 5),
];
const RESPONSE_HEADERS: [At; 2] = [
    At("response_headers_to_add", 10),
    At("response_headers_to_remove", 11),
];

/// The fields of a weighted cluster that choose its backends and their share, and its response headers.
const WEIGHT_FIELDS: [At; 5] = [
    At("name", 1),
    At("weight", 2),
    At("metadata_match", 3),
    At("response_headers_to_add", 5),
    At("response_headers_to_remove", 6),
];
const TOTAL_WEIGHT: At = At("total_weight", 3);

/// The other fields of a route, and of its action, that no filter reads.
const PLAIN_ROUTE_FIELDS: [At; 8] = [
    ROUTE_MATCH,
    At("redirect", 3),
    At("decorator", 5),
    At("direct_response", 7),
    At("request_headers_to_add", 9),
    At("request_headers_to_remove", 12),
    At("tracing", 15),
    At("stat_prefix", 19),
];
const PLAIN_ACTION_FIELDS: [At; 5] = [
    At("prefix_rewrite", 5),
    At("host_rewrite_literal", 6),
    At("auto_host_rewrite", 7),
    At("hash_policy", 15),
    At("regex_rewrite", 32),
];

/// Whether the `newest` version of a resource refuses no request that the `held` one admits.
pub(super) fn is_harmless(url: &TypeUrl, held: &[u8], newest: &[u8]) -> bool {
    let compare: Compare = match url {
        url if *url == LISTENER => listeners,
        url if *url == FILTER_CHAIN => chains,
        url if *url == ROUTE => route_configurations,
        url if *url == VIRTUAL_HOST => hosts,
        _ => return false,
    };
    compare(held, newest).is_some()
}

/// Compares the held and the newest version of a message. Returns `None` unless their difference is harmless.
type Compare = fn(&[u8], &[u8]) -> Option<()>;

fn listeners(held: &[u8], newest: &[u8]) -> Option<()> {
    let mut lists = values_of([held, newest], &[INLINE_CHAINS, DEFAULT_CHAIN], &[])?;
    for list in &mut lists {
        list.sort_by_key(|chain| [CHAIN_NAME, CHAIN_MATCH].map(|at| value_of(chain, at)));
    }
    // A chain without a match can be the default chain or a listed one, which receive different connections.
    let [held_default, newest_default] = [held, newest]
        .map(|listener| value_of(listener, DEFAULT_CHAIN).map(|chain| value_of(chain, CHAIN_NAME)));
    if held_default != newest_default {
        return None;
    }
    compare_pairs(&lists, chains)
}

fn chains(held: &[u8], newest: &[u8]) -> Option<()> {
    compare_pairs(&values_of([held, newest], &[FILTERS], &[])?, filters)
}

fn filters(held: &[u8], newest: &[u8]) -> Option<()> {
    let configs = values_of([held, newest], &[TYPED_CONFIG], &[])?;
    compare_pairs(&configs, filter_configs)
}

fn filter_configs(held: &[u8], newest: &[u8]) -> Option<()> {
    let values = values_of([held, newest], &[ANY_VALUE], &[])?;
    match wire::get_text(held, ANY_TYPE.1).ok()? {
        url if url.ends_with(MANAGER) => compare_pairs(&values, managers),
        url if url.ends_with(TCP_PROXY) => compare_pairs(&values, tcp_proxies),
        _ => None,
    }
}

fn managers(held: &[u8], newest: &[u8]) -> Option<()> {
    let routes = values_of([held, newest], &[INLINE_ROUTES], &[])?;
    compare_pairs(&routes, route_configurations)
}

fn tcp_proxies(held: &[u8], newest: &[u8]) -> Option<()> {
    values_of([held, newest], &[], &TCP_CLUSTERS).map(drop)
}

fn route_configurations(held: &[u8], newest: &[u8]) -> Option<()> {
    let mut lists = values_of([held, newest], &[INLINE_HOSTS], &SHARED_RESPONSE_HEADERS)?;
    for list in &mut lists {
        list.sort_by_key(|host| value_of(host, HOST_NAME));
    }
    compare_pairs(&lists, hosts)
}

fn hosts(held: &[u8], newest: &[u8]) -> Option<()> {
    let [held_routes, newest_routes] = values_of([held, newest], &[ROUTES], &RESPONSE_HEADERS)?;
    let held_routes = held_routes.into_iter().map(StrippedRoute::of);
    let held_routes: Vec<_> = held_routes.collect::<Option<_>>()?;
    let mut unpaired = held_routes.into_iter().peekable();
    let mut is_behind_an_added_route = false;
    for encoded in newest_routes {
        let route = StrippedRoute::of(encoded)?;
        if unpaired.next_if_eq(&route).is_none() {
            is_behind_an_added_route = true;
            if route.backends.is_empty() {
                return None;
            }
        }
        // The held routes receive the requests of an added one. An override on either side can make them more permissive.
        if is_behind_an_added_route && !route.is_plain() {
            return None;
        }
    }
    unpaired.peek().is_none().then_some(())
}

/// A route without its harmless fields.
#[derive(PartialEq)]
struct StrippedRoute {
    /// The fields other than the `RouteAction`.
    rest: Vec<u8>,
    action: Vec<u8>,
    /// The settings of `weighted_clusters` itself.
    selection: Vec<u8>,
    /// The distinct settings of its clusters. A single cluster has an empty entry, and a route without a cluster has none.
    backends: BTreeSet<Vec<u8>>,
}

impl StrippedRoute {
    fn of(encoded: &[u8]) -> Option<Self> {
        let [cluster, weighted_clusters] = NAMED_CLUSTERS;
        let action = merged(encoded, ROUTE_ACTION_FIELD);
        let weighted = merged(&action, weighted_clusters);
        let mut backends = BTreeSet::new();
        if value_of(&action, cluster).is_some() {
            backends.insert(Vec::new());
        }
        for entry in protobuf::repeated(&weighted, CLUSTER_WEIGHTS.1) {
            if value_of(entry, WEIGHT_OVERRIDES).is_some() {
                // A weight decides how many requests the override applies to.
                backends.insert(weighted.clone());
                break;
            }
            backends.insert(without(entry, &[&WEIGHT_FIELDS])?);
        }
        Some(Self {
            rest: without(
                encoded,
                &[&[ROUTE_NAME, ROUTE_ACTION_FIELD], &RESPONSE_HEADERS],
            )?,
            action: without(&action, &[&NAMED_CLUSTERS, &ROUTE_TUNING])?,
            selection: without(&weighted, &[&[CLUSTER_WEIGHTS, TOTAL_WEIGHT]])?,
            backends,
        })
    }

    /// Whether all filters treat its requests like those of any other plain route.
    fn is_plain(&self) -> bool {
        let has_only = |message: &[u8], fields: &[At]| {
            without(message, &[fields]).is_some_and(|others| others.is_empty())
        };
        has_only(&self.rest, &PLAIN_ROUTE_FIELDS)
            && has_only(&self.action, &PLAIN_ACTION_FIELDS)
            && self.backends.iter().all(Vec::is_empty)
    }
}

/// The values of the `wanted` fields in each version. `None` if the versions differ in a further field that is not `ignored`.
fn values_of<'a>(
    versions: [&'a [u8]; 2],
    wanted: &[At],
    ignored: &[At],
) -> Option<[Vec<&'a [u8]>; 2]> {
    let [held, newest] = versions;
    if without(held, &[wanted, ignored])? != without(newest, &[wanted, ignored])? {
        return None;
    }
    Some(versions.map(|message| {
        let values = wanted
            .iter()
            .flat_map(|at| protobuf::repeated(message, at.1));
        values.collect()
    }))
}

fn compare_pairs([held, newest]: &[Vec<&[u8]>; 2], compare: Compare) -> Option<()> {
    if held.len() != newest.len() {
        return None;
    }
    for (held, newest) in held.iter().zip(newest) {
        if held != newest {
            compare(held, newest)?;
        }
    }
    Some(())
}

/// A message without the fields in these lists.
fn without(message: &[u8], lists: &[&[At]]) -> Option<Vec<u8>> {
    let mut rest = Vec::new();
    for field in protobuf::fields(message).encoded() {
        let (number, _, encoded) = field.ok()?;
        if !lists.iter().copied().flatten().any(|at| at.1 == number) {
            rest.extend_from_slice(encoded);
        }
    }
    Some(rest)
}

/// Decoders merge the occurrences of a message, which equals their concatenation.
fn merged(message: &[u8], field: At) -> Vec<u8> {
    Vec::from_iter(protobuf::repeated(message, field.1)).concat()
}

fn value_of(message: &[u8], field: At) -> Option<&[u8]> {
    wire::get_bytes(message, field.1).ok().flatten()
}
