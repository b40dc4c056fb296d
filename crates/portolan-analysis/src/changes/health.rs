//! Reads the health that a load assignment states for its endpoints.

use std::time::Duration;

use portolan_core::internal::field_numbers::{
    any, cluster, common_lb_config, health_check, lb_endpoint, load_balancing_policy,
    locality_endpoints, policy, subset, typed_extension_config, zone_aware_lb_config,
};
use portolan_core::internal::protobuf::{self, Value, Wire};

use crate::references::schema::{At, HEALTH_CHECKS, LOCALITIES, LOCALITY_MEMBERS, WRAPPED};
use crate::wire::{Malformed, at, get_bytes, get_duration, get_text, get_varint};

/// Values of `LbEndpoint.health_status`.
const UNHEALTHY: u64 = 2;
const DRAINING: u64 = 3;
const TIMEOUT: u64 = 4;

const WAIT_FOR_WARM_ON_INIT: At = At("wait_for_warm_on_init", 54);

/// Paths in a cluster.
const PANIC_THRESHOLD: [u32; 2] = [
    cluster::COMMON_LB_CONFIG,
    common_lb_config::HEALTHY_PANIC_THRESHOLD,
];
const ZONE_AWARE: [u32; 2] = [
    cluster::COMMON_LB_CONFIG,
    common_lb_config::ZONE_AWARE_LB_CONFIG,
];

/// The values of `Cluster.lb_policy` that read `zone_aware_lb_config`: `ROUND_ROBIN`, `LEAST_REQUEST` and `RANDOM`.
const ZONE_AWARE_POLICIES: [u64; 3] = [0, 1, 3];

const POLICY_CONFIGS: [u32; 3] = [
    load_balancing_policy::POLICIES,
    policy::TYPED_EXTENSION_CONFIG,
    typed_extension_config::TYPED_CONFIG,
];

/// The typed policies with the number of their `locality_lb_config`, whose first field is `zone_aware_lb_config`.
const LOCALITY_CONFIGS: [(&str, u32); 3] = [
    (".round_robin.v3.RoundRobin", 2),
    (".least_request.v3.LeastRequest", 4),
    (".random.v3.Random", 1),
];

/// The longest time from the arrival of its endpoints until Envoy has checked each endpoint of an encoded cluster once. `None`
/// without active health checks.
#[must_use]
pub fn first_check_time(cluster: &[u8]) -> Option<Duration> {
    let check = get_bytes(cluster, HEALTH_CHECKS.1).ok()??;
    let timeout = get_duration(check, health_check::TIMEOUT)?;
    timeout.checked_add(get_duration(check, health_check::INITIAL_JITTER).unwrap_or_default())
}

/// Whether an encoded cluster has `wait_for_warm_on_init: false`. From version 1.41, Envoy does not pause CDS for such a cluster.
#[must_use]
pub fn is_acked_while_warming(cluster: &[u8]) -> bool {
    let Ok(Some(wrapped)) = get_bytes(cluster, WAIT_FOR_WARM_ON_INIT.1) else {
        return false;
    };
    matches!(get_varint(wrapped, WRAPPED.1), Ok(None | Some(0)))
}

/// Whether a cluster has endpoints, and the load assignment marks all of them as unhealthy. Draining endpoints
/// count as unhealthy only if the cluster has no panic routing, because they still answer. The result is false for an invalid body.
#[must_use]
pub fn has_only_unhealthy(cluster: &[u8], assignment: &[u8]) -> bool {
    are_all_unhealthy(cluster, assignment).unwrap_or(false)
}

fn are_all_unhealthy(cluster: &[u8], assignment: &[u8]) -> Result<bool, Malformed> {
    let mut has_endpoint = false;
    let mut has_draining = false;
    for locality in at(assignment, &[LOCALITIES])? {
        for field in protobuf::fields(locality) {
            let (number, value) = field?;
            if !LOCALITY_MEMBERS.contains(&number) {
                continue;
            }
            let (locality_endpoints::LB_ENDPOINTS, Value::Bytes(endpoint)) = (number, value) else {
                // The health of endpoints from another source is unknown.
                return Ok(false);
            };
            match get_varint(endpoint, lb_endpoint::HEALTH_STATUS)? {
                Some(UNHEALTHY | TIMEOUT) => {}
                Some(DRAINING) => has_draining = true,
                _ => return Ok(false),
            }
            has_endpoint = true;
        }
    }
    if has_draining {
        return lacks_panic_routing(cluster);
    }
    Ok(has_endpoint)
}

/// Whether Envoy fails a request if the cluster has no healthy endpoint. By default, it uses all endpoints instead
/// (`ZoneAwareLoadBalancerBase::hostSourceToUse`).
fn lacks_panic_routing(cluster: &[u8]) -> Result<bool, Malformed> {
    for percent in at(cluster, &PANIC_THRESHOLD)? {
        let threshold = match protobuf::last(percent, 1, Wire::Fixed64)? {
            Some(Value::Fixed64(bits)) => f64::from_bits(bits),
            _ => 0.0,
        };
        // Envoy's `ProtobufPercentHelper::convertPercent` rounds down to a whole percentage.
        if threshold < 1.0 {
            return Ok(true);
        }
    }
    for config in zone_aware_configs(cluster)? {
        if get_varint(config, zone_aware_lb_config::FAIL_TRAFFIC_ON_PANIC)?
            .is_some_and(|flag| flag != 0)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The `zone_aware_lb_config` that the cluster's load balancer reads, if there is one.
fn zone_aware_configs(cluster: &[u8]) -> Result<Vec<&[u8]>, Malformed> {
    let Some(policies) = get_bytes(cluster, cluster::LOAD_BALANCING_POLICY)? else {
        if ZONE_AWARE_POLICIES.contains(&get_varint(cluster, cluster::LB_POLICY)?.unwrap_or(0)) {
            return at(cluster, &ZONE_AWARE);
        }
        return Ok(Vec::new());
    };
    let (mut url, mut policy) = first_policy(policies)?;
    if url.ends_with(".subset.v3.Subset") {
        (url, policy) =
            first_policy(get_bytes(policy, subset::SUBSET_LB_POLICY)?.unwrap_or_default())?;
    }
    for (suffix, locality_config) in LOCALITY_CONFIGS {
        if url.ends_with(suffix) {
            return at(policy, &[locality_config, 1]);
        }
    }
    Ok(Vec::new())
}

/// The type URL and the message of the policy that Envoy prefers (`ClusterInfoImpl::configureLbPolicies`).
fn first_policy(policies: &[u8]) -> Result<(&str, &[u8]), Malformed> {
    let configs = at(policies, &POLICY_CONFIGS)?;
    let any = configs.first().copied().unwrap_or_default();
    Ok((
        get_text(any, any::TYPE_URL)?,
        get_bytes(any, any::VALUE)?.unwrap_or_default(),
    ))
}
