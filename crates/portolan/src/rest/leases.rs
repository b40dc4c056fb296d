//! Finds assignments with `endpoint_stale_after`. Envoy discards their endpoints unless it receives them again in time, and the
//! status 304 does not count.

use portolan_types::Any;
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan_types::envoy::config::endpoint::v3::cluster_load_assignment::Policy;
use portolan_types::envoy::service::discovery::v3::Resource;
use prost::{Message, Name as _};

/// A `ClusterLoadAssignment` without its endpoints, which each poll would otherwise decode.
#[derive(Message)]
struct OnlyPolicy {
    #[prost(message, optional, tag = "4")]
    policy: Option<Policy>,
}

pub(crate) fn has_lease(resource: &Any) -> bool {
    // A resource with a TTL has a wrapper.
    let wrapped = resource.unpack::<Resource>().ok();
    let wrapped = wrapped.and_then(|wrapper| wrapper.resource);
    let resource = wrapped.as_ref().unwrap_or(resource);
    if !resource.type_url.ends_with(ClusterLoadAssignment::NAME) {
        return false;
    }
    let assignment = OnlyPolicy::decode(&*resource.value).ok();
    let policy = assignment.and_then(|assignment| assignment.policy);
    policy.is_some_and(|policy| policy.endpoint_stale_after.is_some())
}
