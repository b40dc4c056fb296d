//! Finds the existing backends that get a new user.
//!
//! Say `/` moves away from the cluster `web`, and `/admin` takes that cluster over. The next endpoint of `web` may then be a pod of the
//! admin service, although the cluster keeps its other endpoints. The old route for `/` must not reach that pod.
//!
//! The engine treats a reused assignment that gains an endpoint as a replaced backend, which can end the delay of its old routes.
//! A surplus name can thus send an update before its clusters are active, and a missing one lets old routes reach the other service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::Name;
use portolan_core::internal::protobuf;
use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE, VIRTUAL_HOST};

use super::changed_hosts::{ChangedHost, host_with_routes};
use super::host_change::match_of;
use super::{DECIDING, OLD, Piece, Pieces};
use crate::changes::moves::without_equal_ends;
use crate::references::schema::ROUTES;

impl Pieces<'_> {
    /// The load assignments of the old version to which a route, filter chain or filter newly sends requests.
    #[must_use]
    pub fn reused_assignments(&self) -> Arc<BTreeSet<Name>> {
        self.comparison_cache().reused_assignments.get(&(), || {
            let mut reused = BTreeSet::new();
            for host in self.changed_hosts() {
                self.add_reused_by_routes(&host, &mut reused);
            }
            for url in DECIDING
                .iter()
                .filter(|url| ![ROUTE, VIRTUAL_HOST].contains(url))
            {
                for (piece, _) in self.changed(url) {
                    let needs = self.new_needs(&piece).into_iter();
                    let clusters = needs.filter(|needed| needed.type_url == CLUSTER);
                    reused.extend(self.assignments_of(clusters.map(|cluster| cluster.name)));
                }
            }
            reused.retain(|name| self.entry(OLD, &Piece::whole(&ENDPOINT, name)).is_some());
            reused
        })
    }

    /// Compares each changed route of a host with the old one that has the same match.
    fn add_reused_by_routes(&self, host: &ChangedHost, reused: &mut BTreeSet<Name>) {
        let [old_routes, new_routes] = [&host.old, &host.new].map(|host| {
            Vec::from_iter(protobuf::repeated(
                host.as_deref().unwrap_or_default(),
                ROUTES.1,
            ))
        });
        let (old_routes, new_routes) = without_equal_ends(&old_routes, &new_routes);
        let by_match =
            BTreeMap::from_iter(old_routes.iter().map(|route| (match_of(route), *route)));
        for &route in new_routes {
            let old = by_match.get(match_of(route)).copied();
            if old == Some(route) {
                continue;
            }
            let before = self.clusters_of_host(&host_with_routes(old.as_slice()));
            let after = self.clusters_of_host(&host_with_routes(&[route]));
            if before == after {
                continue;
            }
            let former = self.assignments_of(before);
            let assignments = self.assignments_of(after).into_iter();
            reused.extend(assignments.filter(|name| !former.contains(name)));
        }
    }

    fn assignments_of(&self, clusters: impl IntoIterator<Item = Name>) -> BTreeSet<Name> {
        let mut assignments = BTreeSet::new();
        for cluster in clusters {
            for backend in self.with_backends(&Piece::whole(&CLUSTER, cluster)) {
                if backend.type_url == ENDPOINT {
                    assignments.insert(backend.name);
                }
            }
        }
        assignments
    }
}
