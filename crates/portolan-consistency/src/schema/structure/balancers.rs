//! The load balancing settings of a cluster, which must fit each other and the cluster's type.
//!
//! A cluster has its policy in the *legacy* field `lb_policy`, or in the *typed* list `load_balancing_policy`. A type of cluster *provides*
//! a policy if it brings its own balancer. A problem predicts a NACK, so a rule is silent if that depends on Envoy's build.

use std::collections::BTreeSet;

use super::body::{Body, NamedField};
use super::clusters::{CLUSTER_TYPE, DISCOVERY_TYPE, ORIGINAL_DST, STRICT_DNS, TYPE_CONFIG};
use super::reporter::Reporter;
use crate::audience::GRPC_POLICY;

pub(super) const SELECTOR: &str = "envoy.config.cluster.v3.Cluster.LbSubsetConfig.LbSubsetSelector";
pub(super) const TYPED_SELECTOR: &str =
    "envoy.extensions.load_balancing_policies.subset.v3.Subset.LbSubsetSelector";
pub(super) const HOST_SOURCE: &str =
    "envoy.extensions.load_balancing_policies.override_host.v3.OverrideHost.OverrideHostSource";

const LB_POLICY: NamedField = NamedField("lb_policy", 6);
const SUBSETS: NamedField = NamedField("lb_subset_config", 22);
const RING_CONFIG: NamedField = NamedField("ring_hash_lb_config", 23);
const COMMON: NamedField = NamedField("common_lb_config", 27);
const TYPED_POLICY: NamedField = NamedField("load_balancing_policy", 41);
const MAGLEV_CONFIG: NamedField = NamedField("maglev_lb_config", 52);
const ZONE_AWARE: NamedField = NamedField("zone_aware_lb_config", 2);
const LOCALITY_WEIGHTS: NamedField = NamedField("locality_weighted_lb_config", 3);
const HASHING: NamedField = NamedField("consistent_hashing_lb_config", 7);
const HASHES_HOST_NAME: NamedField = NamedField("use_hostname_for_hashing", 1);
const SELECTORS: NamedField = NamedField("subset_selectors", 3);
const USES_LOCALITY_WEIGHTS: NamedField = NamedField("locality_weight_aware", 4);
const KEYS: NamedField = NamedField("keys", 1);
const FALLBACK: NamedField = NamedField("fallback_policy", 2);
const FALLBACK_KEYS: NamedField = NamedField("fallback_keys_subset", 3);
const POLICIES: NamedField = NamedField("policies", 1);
const EXTENSION: NamedField = NamedField("typed_extension_config", 4);
const EXTENSION_CONFIG: NamedField = NamedField("typed_config", 2);
const RING_SIZES: [NamedField; 2] = [
    NamedField("minimum_ring_size", 1),
    NamedField("maximum_ring_size", 4),
];
const TYPED_RING_SIZES: [NamedField; 2] = [
    NamedField("minimum_ring_size", 2),
    NamedField("maximum_ring_size", 3),
];
const TABLE_SIZE: NamedField = NamedField("table_size", 1);
const SUBSET_POLICY: NamedField = NamedField("subset_lb_policy", 9);
const PICKING_POLICY: NamedField = NamedField("endpoint_picking_policy", 1);
const SOURCE_HEADER: NamedField = NamedField("header", 1);
const SOURCE_METADATA: NamedField = NamedField("metadata", 2);

#[cfg(test)]
pub(super) const FIELDS: &[(&str, &[NamedField])] = &[
    (
        "envoy.config.cluster.v3.Cluster",
        &[
            LB_POLICY,
            SUBSETS,
            RING_CONFIG,
            COMMON,
            TYPED_POLICY,
            MAGLEV_CONFIG,
        ],
    ),
    (
        "envoy.config.cluster.v3.Cluster.CommonLbConfig",
        &[ZONE_AWARE, LOCALITY_WEIGHTS, HASHING],
    ),
    (
        "envoy.config.cluster.v3.Cluster.CommonLbConfig.ConsistentHashingLbConfig",
        &[HASHES_HOST_NAME],
    ),
    (
        "envoy.config.cluster.v3.Cluster.LbSubsetConfig",
        &[SELECTORS, USES_LOCALITY_WEIGHTS],
    ),
    (
        "envoy.config.cluster.v3.Cluster.RingHashLbConfig",
        &RING_SIZES,
    ),
    (
        "envoy.config.cluster.v3.Cluster.MaglevLbConfig",
        &[TABLE_SIZE],
    ),
    ("envoy.config.cluster.v3.LoadBalancingPolicy", &[POLICIES]),
    (
        "envoy.config.cluster.v3.LoadBalancingPolicy.Policy",
        &[EXTENSION],
    ),
    (
        "envoy.config.core.v3.TypedExtensionConfig",
        &[EXTENSION_CONFIG],
    ),
    (
        "envoy.extensions.load_balancing_policies.ring_hash.v3.RingHash",
        &TYPED_RING_SIZES,
    ),
    (
        "envoy.extensions.load_balancing_policies.maglev.v3.Maglev",
        &[TABLE_SIZE],
    ),
    (
        "envoy.extensions.load_balancing_policies.subset.v3.Subset",
        &[SUBSET_POLICY],
    ),
    (
        "envoy.extensions.load_balancing_policies.wrr_locality.v3.WrrLocality",
        &[PICKING_POLICY],
    ),
    (SELECTOR, &[KEYS, FALLBACK, FALLBACK_KEYS]),
    (TYPED_SELECTOR, &[KEYS, FALLBACK, FALLBACK_KEYS]),
    (HOST_SOURCE, &[SOURCE_HEADER, SOURCE_METADATA]),
];

/// `Cluster.LbPolicy`.
const RING_HASH: u64 = 2;
const MAGLEV: u64 = 5;
const CLUSTER_PROVIDED: u64 = 6;
const LOAD_BALANCING_POLICY_CONFIG: u64 = 7;

/// `LbSubsetSelectorFallbackPolicy.KEYS_SUBSET`.
const KEYS_SUBSET: u64 = 4;

/// Extensions that provide the balancer of their clusters, and one that does not. Others can do both.
const PROVIDERS: [&str; 3] = [
    "envoy.extensions.clusters.aggregate.v3.ClusterConfig",
    "envoy.extensions.clusters.composite.v3.ClusterConfig",
    "envoy.extensions.clusters.dynamic_forward_proxy.v3.ClusterConfig",
];
const DNS_CLUSTER: &str = "envoy.extensions.clusters.dns.v3.DnsCluster";

/// The packages of the typed policies that each build of Envoy 1.40 has.
const BUILT_IN: [&str; 10] = [
    "client_side_weighted_round_robin",
    "cluster_provided",
    "least_request",
    "maglev",
    "override_host",
    "random",
    "ring_hash",
    "round_robin",
    "subset",
    "wrr_locality",
];

const DEFAULT_MINIMUM_RING_SIZE: u64 = 1024;
const DEFAULT_MAXIMUM_RING_SIZE: u64 = 8 * 1024 * 1024;

pub(super) fn cluster(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    let typed = cluster.message(TYPED_POLICY);
    provided_policy(cluster, typed, reporter);
    if typed.is_none() {
        legacy_policy(cluster, reporter);
    }
    if !reporter.is_for_envoy {
        return;
    }
    let common = cluster.message(COMMON).unwrap_or(Body::EMPTY);
    if let Some(policies) = typed {
        replaced_fields(cluster, common, reporter);
        typed_policy(policies, reporter);
    } else {
        common_settings(cluster, common, reporter);
    }
}

/// `ClusterManagerImpl::loadCluster`: the policy is the cluster's own exactly if its type has one.
fn provided_policy(cluster: Body<'_>, typed: Option<Body<'_>>, reporter: &mut Reporter<'_>) {
    let extension = cluster.message(CLUSTER_TYPE);
    // gRPC NACKs CLUSTER_PROVIDED, also for an aggregate.
    if extension.is_some() && !reporter.is_for_envoy {
        return;
    }
    let is_original_dst = extension.is_none() && cluster.number(DISCOVERY_TYPE) == ORIGINAL_DST;
    let provides = match extension.map(|extension| extension.any(TYPE_CONFIG)) {
        None => is_original_dst,
        Some(Some((DNS_CLUSTER, _))) => false,
        Some(Some((name, _))) if PROVIDERS.contains(&name) => true,
        // Another extension may or may not provide one.
        Some(_) => return,
    };
    let has_legacy_provided = cluster.number(LB_POLICY) == CLUSTER_PROVIDED;
    // A typed policy replaces `lb_policy`, but this type of cluster still reads that field.
    if is_original_dst && !has_legacy_provided {
        let says = "must be CLUSTER_PROVIDED, since the type is ORIGINAL_DST";
        return reporter.envoy(LB_POLICY.0, says, "set CLUSTER_PROVIDED");
    }
    let Some(policies) = typed else {
        if has_legacy_provided && !provides {
            let says = "cannot be CLUSTER_PROVIDED with this type";
            reporter.envoy(LB_POLICY.0, says, "use another policy");
        } else if provides && !has_legacy_provided {
            let says = "must be CLUSTER_PROVIDED with this type of cluster";
            let remedy = "set CLUSTER_PROVIDED; if gRPC uses this aggregate too, list ClusterProvided and then RoundRobin in load_balancing_policy instead";
            reporter.envoy(LB_POLICY.0, says, remedy);
        }
        return;
    };
    let Some((package, _)) = chosen_policy(policies).filter(|_| reporter.is_for_envoy) else {
        return;
    };
    let is_provided = package == "cluster_provided";
    if is_provided && !provides {
        let says = "cannot start with ClusterProvided with this type of cluster";
        reporter.envoy(TYPED_POLICY.0, says, "use another policy");
    } else if provides && !is_provided {
        let says = "must start with ClusterProvided with this type of cluster";
        reporter.envoy(TYPED_POLICY.0, says, "put ClusterProvided first");
    }
}

/// Envoy takes the first policy that it has. Returns its package and its configuration, unless the choice depends on the build.
fn chosen_policy(policies: Body<'_>) -> Option<(&str, Body<'_>)> {
    let first = policies.message(POLICIES)?.message(EXTENSION)?;
    let (name, config) = first.any(EXTENSION_CONFIG)?;
    let in_family = name.strip_prefix("envoy.extensions.load_balancing_policies.")?;
    let (package, _) = in_family.split_once('.')?;
    BUILT_IN.contains(&package).then_some((package, config))
}

fn legacy_policy(cluster: Body<'_>, reporter: &mut Reporter<'_>) {
    let config = |field| cluster.message(field).unwrap_or(Body::EMPTY);
    match cluster.number(LB_POLICY) {
        RING_HASH => ring_sizes(config(RING_CONFIG), RING_SIZES, RING_CONFIG.0, reporter),
        MAGLEV => table_size(config(MAGLEV_CONFIG), MAGLEV_CONFIG.0, reporter),
        CLUSTER_PROVIDED if config(SUBSETS).has(SELECTORS) => {
            reporter.envoy(SUBSETS.0, "does not apply to CLUSTER_PROVIDED", "remove it");
        }
        LOAD_BALANCING_POLICY_CONFIG => {
            let says = "must be set, since lb_policy is LOAD_BALANCING_POLICY_CONFIG";
            reporter.envoy(TYPED_POLICY.0, says, "set the policy");
        }
        _ => {}
    }
}

/// `ClusterFactoryImplBase::create` and the constructor of `ClusterInfoImpl`.
fn common_settings(cluster: Body<'_>, common: Body<'_>, reporter: &mut Reporter<'_>) {
    let hashing = common.message(HASHING).unwrap_or(Body::EMPTY);
    if hashing.number(HASHES_HOST_NAME) != 0 && cluster.number(DISCOVERY_TYPE) != STRICT_DNS {
        reporter.envoy(
            "common_lb_config.consistent_hashing_lb_config.use_hostname_for_hashing",
            "needs the type STRICT_DNS",
            "remove it, or set it in a typed RingHash or Maglev policy instead",
        );
    }
    let subsets = cluster.message(SUBSETS).unwrap_or(Body::EMPTY);
    if subsets.number(USES_LOCALITY_WEIGHTS) != 0 && !common.has(LOCALITY_WEIGHTS) {
        reporter.envoy(
            "lb_subset_config.locality_weight_aware",
            "needs locality_weighted_lb_config",
            "set that field in common_lb_config, as with_locality_weights does",
        );
    }
}

/// `ClusterInfoImpl::configureLbPolicies` rejects these older fields beside a typed policy, even if they are empty.
fn replaced_fields(cluster: Body<'_>, common: Body<'_>, reporter: &mut Reporter<'_>) {
    let says = "excludes load_balancing_policy";
    if cluster.has(SUBSETS) {
        let remedy = "remove it, and wrap the policy in a Subset policy";
        reporter.envoy(SUBSETS.0, says, remedy);
    }
    for field in [ZONE_AWARE, LOCALITY_WEIGHTS, HASHING] {
        if common.has(field) {
            let remedy = "move the setting into the typed policy";
            reporter.envoy(format!("{}.{}", COMMON.0, field.0), says, remedy);
        }
    }
}

fn typed_policy(policies: Body<'_>, reporter: &mut Reporter<'_>) {
    let is_empty = "must list a policy";
    let add_one = "add one, such as RoundRobin";
    if !policies.has(POLICIES) {
        return reporter.envoy(TYPED_POLICY.0, is_empty, add_one);
    }
    let Some((package, config)) = chosen_policy(policies) else {
        return;
    };
    let path = format!("load_balancing_policy.policies[0].typed_extension_config.{package}");
    match package {
        "ring_hash" => ring_sizes(config, TYPED_RING_SIZES, &path, reporter),
        "maglev" => table_size(config, &path, reporter),
        "subset" => {
            let inner = config.message(SUBSET_POLICY);
            if inner.is_some_and(|inner| !inner.has(POLICIES)) {
                reporter.envoy(format!("{path}.{}", SUBSET_POLICY.0), is_empty, add_one);
            }
        }
        "wrr_locality" => {
            let inner = config.message(PICKING_POLICY).and_then(chosen_policy);
            if inner.is_some_and(|(inner, _)| inner != "client_side_weighted_round_robin") {
                reporter.envoy(
                    format!("{path}.{}", PICKING_POLICY.0),
                    "must be ClientSideWeightedRoundRobin for Envoy",
                    GRPC_POLICY,
                );
            }
        }
        _ => {}
    }
}

fn ring_sizes(
    config: Body<'_>,
    [min, max]: [NamedField; 2],
    path: &str,
    reporter: &mut Reporter<'_>,
) {
    let minimum = config.wrapped(min).unwrap_or(DEFAULT_MINIMUM_RING_SIZE);
    let maximum = config.wrapped(max).unwrap_or(DEFAULT_MAXIMUM_RING_SIZE);
    if minimum > maximum {
        let says =
            format!("must be at least minimum_ring_size, which is {minimum}, and is {maximum}");
        reporter.envoy(format!("{path}.{}", max.0), says, "set both sizes");
    }
}

fn table_size(config: Body<'_>, path: &str, reporter: &mut Reporter<'_>) {
    // The schema reports a larger size, and the search for its divisors would take long.
    const MAX_SIZE: u64 = 5_000_011;
    let is_invalid = |size: &u64| *size <= MAX_SIZE && !is_prime(*size);
    if let Some(size) = config.wrapped(TABLE_SIZE).filter(is_invalid) {
        reporter.envoy(
            format!("{path}.{}", TABLE_SIZE.0),
            format!("must be a prime number, and is {size}"),
            "use a prime number such as 65537",
        );
    }
}

fn is_prime(number: u64) -> bool {
    let mut divisors = (2..).take_while(|divisor| divisor * divisor <= number);
    number > 1 && !divisors.any(|divisor| number.is_multiple_of(divisor))
}

/// The constructor of `SubsetSelector`. Envoy skips a selector without keys.
pub(super) fn selector(selector: Body<'_>, reporter: &mut Reporter<'_>) {
    let keys = BTreeSet::from_iter(selector.all(KEYS).map(Body::as_text));
    let fallback_keys = BTreeSet::from_iter(selector.all(FALLBACK_KEYS).map(Body::as_text));
    if keys.is_empty() {
        return;
    }
    if selector.number(FALLBACK) != KEYS_SUBSET {
        if !fallback_keys.is_empty() {
            let says = "needs the fallback_policy KEYS_SUBSET";
            reporter.envoy(FALLBACK_KEYS.0, says, "set that policy, or remove the keys");
        }
    } else if fallback_keys.is_empty() || fallback_keys == keys || !fallback_keys.is_subset(&keys) {
        let says = "must have some but not all of the selector's keys, and no others";
        reporter.envoy(
            FALLBACK_KEYS.0,
            says,
            "list the keys that the fallback still matches",
        );
    }
}

pub(super) fn host_source(source: Body<'_>, reporter: &mut Reporter<'_>) {
    let has_header = !source.text(SOURCE_HEADER).is_empty();
    if has_header == source.has(SOURCE_METADATA) {
        let says = "must have either a header or metadata";
        reporter.envoy("", says, "use one source for each");
    }
}
