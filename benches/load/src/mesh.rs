//! The mesh of the program `sidecars`, which `benches/peers/go/sidecars` repeats.

use std::time::Duration;

use portolan::prelude::*;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::route::v3::VirtualHost;

use crate::{cluster, resource_name};

/// The number of services at the start.
pub const SERVICES: usize = 2000;
/// The service of all sidecars.
pub const COMMON: usize = 0;
/// The service of the first [`SUBSCRIBERS`] sidecars.
pub const EDITED: usize = 1;
/// See [`EDITED`].
pub const SUBSCRIBERS: usize = 1000;
/// The service that all sidecars get later.
pub const ADDED: usize = SERVICES;
/// The name of each sidecar's route configuration.
pub const ROUTES: &str = "routes";
/// The port of the endpoints in revision 0. Each revision adds one.
pub const PORT: usize = 8080;
/// The timeout of the routes in revision 0, in seconds. Each revision adds one.
pub const TIMEOUT: usize = 15;

/// The 100 services of a group, and [`ADDED`] if it exists. A group has the number of its first sidecar. No two groups have the same
/// services, so that they share no set of resources.
pub fn services_of(group: usize, has_added: bool) -> impl Iterator<Item = usize> {
    // This is a prime number, so no stride repeats a service.
    const OTHERS: usize = SERVICES - 3;
    let stride = 1 + group / OTHERS;
    let others = (0..98).map(move |step| 3 + (group * 37 + step * stride) % OTHERS);
    [COMMON, EDITED + usize::from(group >= SUBSCRIBERS)]
        .into_iter()
        .chain(others)
        .chain(has_added.then_some(ADDED))
}

/// The cluster of a service. It has no health check, so that a real Envoy opens no connections.
#[must_use]
pub fn service(index: usize) -> Cluster {
    Cluster {
        health_checks: Vec::new(),
        ..cluster(index, 0)
    }
}

/// The virtual host of a service, with this revision of the routes.
#[must_use]
pub fn virtual_host(index: usize, revision: usize) -> VirtualHost {
    let (name, timeout) = (resource_name(index), (TIMEOUT + revision) as u64);
    let route = build::prefix_route("/", &name).with_timeout(Duration::from_secs(timeout));
    build::virtual_host(&name, [&name], [route])
}
