//! Finds the assignments whose meaning a denied snapshot may have changed.

use std::collections::BTreeMap;

use portolan_analysis::pieces::{Exposure, Pieces};
use portolan_core::Name;
use portolan_core::well_known::{CLUSTER, ENDPOINT};

/// The assignments of each cluster that the snapshot changes, or whose requests it may reject, each with the responsible change.
pub(super) fn assignments(change: &Pieces<'_>) -> BTreeMap<Name, Exposure> {
    let mut assignments = BTreeMap::new();
    for (backend, cause) in change.exposed_backends() {
        // A cluster from the bootstrap or from another source requests its own name by default.
        let is_assignment = backend.type_url == ENDPOINT
            || (backend.type_url == CLUSTER && !change.refers_to(&backend, &ENDPOINT));
        if is_assignment {
            assignments.entry(backend.name).or_insert(cause);
        }
    }
    assignments
}
