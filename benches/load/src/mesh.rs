//! The mesh of the program `sidecars`, which `benches/peers/go/sidecars` repeats.

use std::time::Duration;

use portolan::prelude::*;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::route::v3::RouteConfiguration;

use crate::{cluster, resource_name};

/// The number of services.
pub const SERVICES: usize = 2000;
/// The service of all sidecars.
pub const COMMON: usize = 0;
/// The service of the first [`SUBSCRIBERS`] sidecars.
pub const EDITED: usize = 1;
/// See [`EDITED`].
pub const SUBSCRIBERS: usize = 1000;
/// The name of each sidecar's route configuration.
pub const ROUTES: &str = "routes";
/// The port of the endpoints in revision 0. Each revision adds one.
pub const PORT: usize = 8080;
/// The timeout of the routes in revision 0, in seconds. Each revision adds one.
pub const TIMEOUT: usize = 15;

/// The 100 services of a sidecar. No two sidecars have the same ones, so that groups share no set of resources.
pub fn services_of(sidecar: usize) -> impl Iterator<Item = usize> {
    // This is a prime number, so no stride repeats a service.
    const OTHERS: usize = SERVICES - 3;
    let stride = 1 + sidecar / OTHERS;
    let others = (0..98).map(move |step| 3 + (sidecar * 37 + step * stride) % OTHERS);
    [COMMON, EDITED + usize::from(sidecar >= SUBSCRIBERS)]
        .into_iter()
        .chain(others)
}

/// The cluster of a service. It has no health check, so that a real Envoy opens no connections.
#[must_use]
pub fn service(index: usize) -> Cluster {
    Cluster {
        health_checks: Vec::new(),
        ..cluster(index, 0)
    }
}

/// The routes of a sidecar, with a virtual host for each service.
#[must_use]
pub fn routes(sidecar: usize, revision: usize) -> RouteConfiguration {
    let timeout = Duration::from_secs((TIMEOUT + revision) as u64);
    let host = |name: String| {
        let route = build::prefix_route("/", &name).with_timeout(timeout);
        build::virtual_host(&name, [&name], [route])
    };
    build::route_configuration(ROUTES, services_of(sidecar).map(resource_name).map(host))
}
