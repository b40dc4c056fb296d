//! The mesh and the gateway of the program `sidecars`, which `benches/peers/go/sidecars` repeats.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use portolan::core::ResourceBuilder;
use portolan::prelude::build::SharedVirtualHost;
use portolan::prelude::*;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::VirtualHost;

use crate::{cluster, resource_name};

/// The number of services at the start.
pub const SERVICES: usize = 2000;
/// The service of all sidecars.
pub const COMMON: usize = 0;
/// The service whose endpoints change. In a mesh, only the first 1,000 sidecars have it.
pub const EDITED: usize = 1;
/// See [`EDITED`].
const SUBSCRIBERS: usize = 1000;
/// The number of services that can be added later. All sidecars get them.
pub const MAX_ADDED: usize = 20;
/// The name of each sidecar's route configuration.
pub const ROUTES: &str = "routes";
/// The port of the endpoints in revision 0. Each revision adds one.
pub const PORT: usize = 8080;
/// The timeout of the routes in revision 0, in seconds. Each revision adds one.
pub const TIMEOUT: usize = 15;
/// The edit of one route adds this number to the revision of the route to [`COMMON`]. No run has as many changes of all routes.
pub const ROUTE_EDIT: usize = 100_000;

/// The name of each service. A real model has them as strings too, so no server formats them for each group.
pub static NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| (0..SERVICES + MAX_ADDED).map(resource_name).collect());

/// The kind of fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Layout {
    /// Each group has 100 services. No two groups have the same ones, so that they share no set of resources.
    Mesh,
    /// Each group has all services.
    Gateway,
}

impl Layout {
    /// The services of a group, if the fleet has this number of `services`. A group has the number of its first proxy.
    pub fn services_of(self, group: usize, services: usize) -> impl Iterator<Item = usize> + Clone {
        // This is a prime number, so no stride repeats a service.
        const OTHERS: usize = SERVICES - 3;
        let stride = 1 + group / OTHERS;
        let others = (0..).map(move |step| 3 + (group * 37 + step * stride) % OTHERS);
        let (selected, of_all_groups) = match self {
            Self::Mesh => (100, SERVICES..services),
            Self::Gateway => (0, 0..services),
        };
        [COMMON, EDITED + usize::from(group >= SUBSCRIBERS)]
            .into_iter()
            .chain(others)
            .take(selected)
            .chain(of_all_groups)
    }

    /// Whether a group has the service [`EDITED`].
    #[must_use]
    pub fn has_edited(self, group: usize) -> bool {
        self == Self::Gateway || group < SUBSCRIBERS
    }
}

/// The number of the service with this name.
#[must_use]
pub fn service_named(name: &[u8]) -> Option<usize> {
    // The numbers in the names have a fixed width, so the names are sorted.
    let found = NAMES.binary_search_by(|known| known.as_bytes().cmp(name));
    found.ok()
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

/// The virtual hosts of all services, by their numbers, after this number of `edits` of one route.
#[must_use]
pub fn shared_hosts(services: usize, revision: usize, edits: usize) -> Arc<[SharedVirtualHost]> {
    let hosts = (0..services).map(|index| match index {
        COMMON => virtual_host(index, revision + edits * ROUTE_EDIT),
        _ => virtual_host(index, revision),
    });
    hosts.map(|host| SharedVirtualHost::new(&host)).collect()
}

/// The route configuration of a group, with its selection of [all hosts](shared_hosts).
pub fn routes_of(layout: Layout, group: usize, hosts: &[SharedVirtualHost]) -> ResourceBuilder {
    let own_hosts = layout
        .services_of(group, hosts.len())
        .map(|index| &hosts[index]);
    build::route_configuration_from(&build::route_configuration(ROUTES, []), own_hosts)
}

/// The listener of all sidecars.
#[must_use]
pub fn listener() -> Listener {
    build::http_listener("outbound", ([127, 0, 0, 1], 0).into(), ROUTES)
}
