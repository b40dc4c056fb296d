//! The mesh and the gateway of the program `sidecars`, which `benches/peers/go/sidecars` repeats.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use portolan::core::ResourceBuilder;
use portolan::prelude::build::SharedVirtualHost;
use portolan::prelude::*;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::VirtualHost;

use crate::{assignment, cluster, resource_name};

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
/// The service of a gateway whose route moves to new clusters.
pub const MOVED: usize = 2;
/// The number of such moves that a server can make.
pub const MAX_MOVES: usize = 40;
/// The clusters of the moves have the numbers from this one on.
const FIRST_TARGET: usize = SERVICES + MAX_ADDED;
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
    LazyLock::new(|| (0..FIRST_TARGET + MAX_MOVES).map(resource_name).collect());

/// The kind of fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Layout {
    /// Each group has 100 services. No two groups have the same ones, so that they share no set of resources.
    Mesh,
    /// Each group has all services.
    Gateway,
    /// A gateway in which each virtual host is a resource of its own.
    Vhds,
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
            Self::Gateway | Self::Vhds => (0, 0..services),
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
        self != Self::Mesh || group < SUBSCRIBERS
    }
}

/// The changes of the routes so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RouteChanges {
    /// The changes of all routes.
    pub(crate) revision: usize,
    /// The edits of the route to [`COMMON`].
    pub(crate) edits: usize,
    /// The moves of the route of [`MOVED`].
    pub(crate) moves: usize,
}

impl RouteChanges {
    /// The number of the cluster to which the route of a service leads.
    pub(crate) fn cluster_of(self, index: usize) -> usize {
        if index == MOVED {
            target_of_move(self.moves)
        } else {
            index
        }
    }

    pub(crate) fn virtual_host(self, index: usize) -> VirtualHost {
        let mut timeout = TIMEOUT + self.revision;
        if index == COMMON {
            timeout += self.edits * ROUTE_EDIT;
        }
        let name = resource_name(index);
        let route = build::prefix_route("/", &NAMES[self.cluster_of(index)])
            .with_timeout(Duration::from_secs(timeout as u64));
        build::virtual_host(&name, [&name], [route])
    }

    /// The virtual hosts of all services, by their numbers.
    pub(crate) fn shared_hosts(self, services: usize) -> Arc<[SharedVirtualHost]> {
        let hosts = (0..services).map(|index| self.virtual_host(index));
        hosts.map(|host| SharedVirtualHost::new(&host)).collect()
    }
}

/// The number of the cluster of [`MOVED`] after this number of moves.
#[must_use]
pub fn target_of_move(moves: usize) -> usize {
    if moves == 0 {
        MOVED
    } else {
        FIRST_TARGET + moves - 1
    }
}

/// Whether [`MOVED`] uses the cluster with this number at some time.
pub(crate) fn is_target(cluster: usize) -> bool {
    cluster == MOVED || cluster >= FIRST_TARGET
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

/// The assignment of a service. Without a revision, it is empty.
pub(crate) fn endpoints(index: usize, revision: Option<usize>) -> ClusterLoadAssignment {
    match revision {
        Some(revision) => assignment(index, revision),
        None => build::assignment(resource_name(index), []),
    }
}

/// The route configuration of a group, with its selection of the hosts of all services.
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
