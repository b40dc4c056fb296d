//! Reads the health that a load assignment states for its endpoints.

use portolan_core::internal::protobuf::{self, Value};

use super::schema::{LOCALITIES, LOCALITY_MEMBERS};
use super::wire::{Malformed, at, get_varint};

/// `LocalityLbEndpoints.lb_endpoints`.
const LB_ENDPOINTS: u32 = 2;

/// `LbEndpoint.health_status`.
const HEALTH_STATUS: u32 = 2;

/// `UNHEALTHY` and `TIMEOUT`. A draining endpoint still answers, and Envoy by default uses it if there is no other.
const FAILING: [u64; 2] = [2, 4];

/// Whether a load assignment has endpoints, and marks all of them as unhealthy. That is false for an invalid body.
#[doc(hidden)]
#[must_use]
pub fn has_only_unhealthy(assignment: &[u8]) -> bool {
    are_all_unhealthy(assignment).unwrap_or(false)
}

fn are_all_unhealthy(assignment: &[u8]) -> Result<bool, Malformed> {
    let mut has_endpoint = false;
    for locality in at(assignment, &[LOCALITIES])? {
        for field in protobuf::fields(locality) {
            let (number, value) = field?;
            if !LOCALITY_MEMBERS.contains(&number) {
                continue;
            }
            let (LB_ENDPOINTS, Value::Bytes(endpoint)) = (number, value) else {
                // The health of endpoints from another source is unknown.
                return Ok(false);
            };
            let health = get_varint(endpoint, HEALTH_STATUS)?.unwrap_or(0);
            if !FAILING.contains(&health) {
                return Ok(false);
            }
            has_endpoint = true;
        }
    }
    Ok(has_endpoint)
}
