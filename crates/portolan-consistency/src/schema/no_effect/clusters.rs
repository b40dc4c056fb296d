//! The properties of a cluster on which the settings of other resources depend.

use portolan_core::Resource;
use portolan_resources::reflect::with_typed_structs_converted;

use super::fields::{
    balancer, balancers, cluster, custom_type, downstream, entry, explicit, extension, http1,
    protocol,
};
use super::filters::Filters;
use super::read::read;
use crate::schema::structure::Body;

/// Round robin, least request and random: as values of `lb_policy`, and as extensions.
const POLICIES_WITHOUT_HASH: [u64; 3] = [0, 1, 3];
const BALANCERS_WITHOUT_HASH: [&str; 3] = [
    "envoy.extensions.load_balancing_policies.round_robin.v3.RoundRobin",
    "envoy.extensions.load_balancing_policies.least_request.v3.LeastRequest",
    "envoy.extensions.load_balancing_policies.random.v3.Random",
];
/// Ring hash and Maglev, in the same two forms.
const POLICIES_WITH_HASH: [u64; 2] = [2, 5];
const BALANCERS_WITH_HASH: [&str; 2] = [
    "envoy.extensions.load_balancing_policies.ring_hash.v3.RingHash",
    "envoy.extensions.load_balancing_policies.maglev.v3.Maglev",
];
const DNS_CLUSTER: &str = "envoy.extensions.clusters.dns.v3.DnsCluster";
const USE_DOWNSTREAM_PROTOCOL: u64 = 1;

/// Whether each function of this file has the same result for both clusters.
pub(super) fn are_alike(old: &Resource, new: &Resource) -> bool {
    ignores_hashes(old) == ignores_hashes(new)
        && needs_hashes(old) == needs_hashes(new)
        && breaks_grpc(old) == breaks_grpc(new)
        && upstream_filters(old) == upstream_filters(new)
}

pub(super) fn ignores_hashes(resource: &Resource) -> bool {
    balances_with(resource, &POLICIES_WITHOUT_HASH, &BALANCERS_WITHOUT_HASH)
}

pub(super) fn needs_hashes(resource: &Resource) -> bool {
    balances_with(resource, &POLICIES_WITH_HASH, &BALANCERS_WITH_HASH)
}

/// Whether the cluster is known to use one of these values of `lb_policy`, or one of these extensions.
fn balances_with(resource: &Resource, policies: &[u64], extensions: &[&str]) -> bool {
    let bytes = resource.body();
    let config = Body::new(&bytes).indexed();
    if may_delegate(config) {
        return false;
    }
    let Some(list) = config.message(cluster::BALANCERS) else {
        return policies.contains(&config.number(cluster::LB_POLICY));
    };
    // Envoy takes the first policy that it knows.
    let first = list
        .message(balancers::POLICIES)
        .and_then(|policy| policy.message(balancer::EXTENSION)?.any(extension::CONFIG));
    first.is_some_and(|(message, _)| extensions.contains(&message))
}

/// Whether Envoy's own gRPC calls use HTTP/1 without trailers, see `useHttp2` in its `upstreams/http/config.cc`. These calls have no
/// downstream connection, so the downstream's protocol is HTTP/1 for them.
pub(super) fn breaks_grpc(resource: &Resource) -> bool {
    let converted = with_typed_structs_converted(resource);
    let bytes = converted.as_ref().unwrap_or(resource).body();
    let config = Body::new(&bytes).indexed();
    let follows_downstream = config.number(cluster::SELECTION) == USE_DOWNSTREAM_PROTOCOL;
    let has_legacy_http2 = config.has(cluster::HTTP2) && !follows_downstream;
    if may_delegate(config) || config.has(cluster::POOL) || has_legacy_http2 {
        return false;
    }
    let drops_trailers = |options: Body<'_>| options.number(http1::TRAILERS) == 0;
    let mut typed = config
        .all(cluster::OPTIONS)
        .filter_map(|pair| pair.any(entry::VALUE));
    let Some((_, options)) = typed.find(|(message, _)| *message == protocol::TYPE) else {
        let has_unknown_options = config.has(cluster::OPTIONS);
        return !has_unknown_options && config.message(cluster::HTTP1).is_none_or(drops_trailers);
    };
    if let Some(versions) = options.message(protocol::DOWNSTREAM) {
        return !versions.has(downstream::HTTP3)
            && versions
                .message(downstream::HTTP1)
                .is_none_or(drops_trailers);
    }
    let version = options.message(protocol::EXPLICIT).unwrap_or(Body::EMPTY);
    version.message(explicit::HTTP1).is_some_and(drops_trailers)
}

/// The router runs those of the cluster that the route names, even if that is an aggregate.
pub(super) fn upstream_filters(resource: &Resource) -> Filters {
    let bytes = resource.body();
    let config = Body::new(&bytes).indexed();
    if !config.has(cluster::OPTIONS) {
        return Filters::default();
    }
    read(cluster::TYPE, &bytes).filters
}

/// An aggregate uses the settings of its members, and another custom type can do so too.
fn may_delegate(config: Body<'_>) -> bool {
    let custom = config.message(cluster::CUSTOM_TYPE);
    custom.is_some_and(|custom| !matches!(custom.any(custom_type::CONFIG), Some((DNS_CLUSTER, _))))
}
