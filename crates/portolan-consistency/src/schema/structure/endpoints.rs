use std::collections::BTreeSet;

use super::body::{Body, NamedField};
use super::listeners::{IP, SOCKET_ADDRESS, ip};
use super::reporter::Reporter;

pub(super) const ENDPOINTS: NamedField = NamedField("endpoints", 2);
pub(super) const PRIORITY: NamedField = NamedField("priority", 5);
pub(super) const LB_ENDPOINTS: NamedField = NamedField("lb_endpoints", 2);
pub(super) const ENDPOINT: NamedField = NamedField("endpoint", 1);
pub(super) const ENDPOINT_NAME: NamedField = NamedField("endpoint_name", 5);
pub(super) const ADDRESS: NamedField = NamedField("address", 1);
pub(super) const PORT_VALUE: NamedField = NamedField("port_value", 3);

/// Endpoints that are discovered. Those in a cluster are checked with it.
pub(super) fn assignment(assignment: Body<'_>, reporter: &mut Reporter<'_>) {
    if reporter.is_resource {
        addresses(assignment, "", reporter);
        priorities(assignment, reporter);
        // This check allocates, which the validation of a single resource does not.
        if reporter.warns {
            repeated_addresses(assignment, reporter);
        }
    }
}

/// Checks that each endpoint has an address, and that no address needs DNS.
pub(super) fn addresses(assignment: Body<'_>, path: &str, reporter: &mut Reporter<'_>) {
    for (at, locality) in assignment.all(ENDPOINTS).enumerate() {
        for (nth, endpoint) in locality.all(LB_ENDPOINTS).enumerate() {
            let place = || format!("{path}endpoints[{at}].lb_endpoints[{nth}].endpoint");
            match endpoint
                .message(ENDPOINT)
                .and_then(|endpoint| endpoint.message(ADDRESS))
            {
                Some(address) => ip(address, &format!("{}.address", place()), reporter),
                None if endpoint.has(ENDPOINT_NAME) => {}
                None => reporter.lack(
                    format!("{}.address", place()),
                    "must be set",
                    "set the address",
                ),
            }
        }
    }
}

/// Reports the first address that an earlier endpoint has too, in any locality or priority.
fn repeated_addresses(assignment: Body<'_>, reporter: &mut Reporter<'_>) {
    let mut known = BTreeSet::new();
    for (at, locality) in assignment.all(ENDPOINTS).enumerate() {
        for (nth, endpoint) in locality.all(LB_ENDPOINTS).enumerate() {
            let Some((host, port)) = socket_address(endpoint) else {
                continue;
            };
            if !known.insert((port, host)) {
                return reporter.grpc(
                    format!("endpoints[{at}].lb_endpoints[{nth}].endpoint.address"),
                    format!("repeats {host:?} with port {port}; gRPC clients reject this"),
                    "list each address once, and use load_balancing_weight for a larger share",
                );
            }
        }
    }
}

fn socket_address(endpoint: Body<'_>) -> Option<(&str, u64)> {
    let address = endpoint.message(ENDPOINT)?.message(ADDRESS)?;
    let socket = address.message(SOCKET_ADDRESS)?;
    Some((socket.text(IP), socket.number(PORT_VALUE)))
}

fn priorities(assignment: Body<'_>, reporter: &mut Reporter<'_>) {
    // Most assignments have one priority.
    if assignment
        .all(ENDPOINTS)
        .all(|locality| !locality.has(PRIORITY))
    {
        return;
    }
    let used: BTreeSet<u64> = assignment
        .all(ENDPOINTS)
        .map(|locality| locality.number(PRIORITY))
        .collect();
    let missing = used
        .iter()
        .zip(0..)
        .find(|(used, expected)| **used != *expected);
    if let Some((next, missing)) = missing {
        let says =
            format!("priority {missing} is missing, but {next} is used; gRPC clients reject this");
        reporter.grpc(
            "endpoints",
            says,
            "number the priorities from 0 without gaps",
        );
    }
}
