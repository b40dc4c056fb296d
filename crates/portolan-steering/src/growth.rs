//! Lets tests show that work is linear in the size of a configuration. They count allocations, which do not depend on the machine.

use std::net::SocketAddr;

use portolan_core::Snapshot;
use portolan_resources::{AddTyped, build};

/// Eight times the size may cost twelve times as much. Quadratic work costs up to 64 times as much.
#[track_caller]
pub(crate) fn assert_linear(cost_at: impl Fn(usize) -> u64) {
    let small = cost_at(25);
    let large = cost_at(200);
    assert!(small > 0, "no work was counted");
    assert!(large <= 12 * small, "the cost grew from {small} to {large}");
}

pub(crate) fn allocations(work: impl FnOnce()) -> u64 {
    allocation_counter::measure(work).count_total
}

/// The route configuration `routes`, in which `host-N` uses the cluster `COLOUR-N` with this number of endpoints.
pub(crate) fn gateway(hosts: usize, colour: &str, endpoints: u16) -> Snapshot {
    let mut out = Snapshot::builder();
    let mut virtual_hosts = Vec::new();
    for number in 0..hosts {
        let host = format!("host-{number}");
        let cluster = format!("{colour}-{number}");
        let addresses = (1..=endpoints).map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        out.add(&build::eds_cluster(&cluster)).unwrap();
        out.add(&build::assignment(&cluster, addresses)).unwrap();
        let route = build::prefix_route("/", &cluster);
        virtual_hosts.push(build::virtual_host(&host, [&host], [route]));
    }
    out.add(&build::route_configuration("routes", virtual_hosts))
        .unwrap();
    out.build()
}
