//! Finds the assignments whose meaning a denied snapshot may have changed.

use std::collections::BTreeSet;

use portolan_core::Name;
use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_references::pieces::{Piece, Pieces};

/// The names of the assignments of each cluster that the snapshot changes, or to which a changed piece leads.
pub(super) fn assignments(change: &Pieces<'_>) -> BTreeSet<Name> {
    let mut backends: BTreeSet<_> = change.backends_below_changes().cloned().collect();
    for (cluster, _) in change.changed(&CLUSTER) {
        backends.extend(change.with_backends(&cluster));
    }
    // A cluster from the bootstrap or from another source requests its own name by default.
    let is_assignment = |backend: &Piece| {
        backend.type_url == ENDPOINT
            || (backend.type_url == CLUSTER && !change.refers_to(backend, &ENDPOINT))
    };
    let assignments = backends.into_iter().filter(is_assignment);
    assignments.map(|assignment| assignment.name).collect()
}
