//! Finds the withheld changes whose old versions no longer work.
//!
//! One change moves a route from `blue` to `green`, removes the endpoints of `blue`, and makes the listener invalid. The route is in
//! the unit of the listener, but endpoints are never withheld, so the old route would fail each request. With a plain server, the
//! client ACKs the new route and keeps its old listener. The quarantine therefore sends such a unit undivided. The same applies if the
//! change deletes `blue`: the quarantine could keep its cluster, but not its pods.

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Name, References, Resource, Snapshot, TypeUrl};
use portolan_references::Moves;
use portolan_references::pieces::{Piece, Pieces};

use crate::configuration::set_of;

/// A change of which a probe or a quarantine withholds a piece.
pub(crate) struct Withholding<'a> {
    /// The source of the old versions, with the endpoints of its time.
    pub(crate) fallback: &'a Snapshot,
    pub(crate) target: &'a Snapshot,
    /// The target with the old versions.
    pub(crate) result: &'a Snapshot,
    /// The type that clients NACK.
    pub(crate) nacked: &'a TypeUrl,
}

impl Withholding<'_> {
    /// Whether an old version sends requests to a backend that `model` has emptied or deleted, and its new version treats them
    /// differently.
    pub(crate) fn reaches_empty_backend(
        &self,
        model: &Snapshot,
        references: &dyn References,
    ) -> bool {
        let is_empty_in = |snapshot: &Snapshot, name: &str| {
            let assignment = snapshot.lookup(&ENDPOINT, name).present();
            assignment.is_some_and(|assignment| assignment.facts(references).is_empty())
        };
        let withheld = Pieces::new(self.result, self.target, references);
        for backend in withheld.backends_below_changes() {
            let is_deleted = self.is_deleted(backend, model, references);
            let is_empty = backend.type_url == ENDPOINT && is_empty_in(model, &backend.name);
            if !is_deleted && !is_empty {
                continue;
            }
            let mut users = withheld.old_users([backend.clone()]);
            if is_deleted {
                users.retain(|user| self.has_better_version(user, &backend.name, references));
            } else if is_empty_in(self.fallback, &backend.name) {
                // A service that is scaled to zero in both versions is no reason, unless the change moves away from it.
                let reverse = Pieces::new(self.target, self.result, references);
                let new_users = reverse.old_users([backend.clone()]);
                users.retain(|user| !new_users.contains(user));
            }
            // A client keeps the old version of a NACKed resource with a plain server too.
            users.retain(|user| user.type_url != *self.nacked);
            if !users.is_disjoint(&withheld.differences_for(backend)) {
                return true;
            }
        }
        false
    }

    /// Whether the model has deleted a cluster, or the assignment of a cluster that stays.
    fn is_deleted(&self, backend: &Piece, model: &Snapshot, references: &dyn References) -> bool {
        if version(model, backend).is_some() || version(self.fallback, backend).is_none() {
            return false;
        }
        let mut users = model.referrers(references, &backend.type_url, &backend.name);
        backend.type_url == CLUSTER || users.next().is_some()
    }

    /// Whether the new version of a resource can serve the requests that its old one sends to a deleted cluster. A move to an invalid
    /// cluster usually deletes the old one, which may still work. Neither does the removal of the resource itself help a request.
    fn has_better_version(
        &self,
        user: &Piece,
        deleted: &Name,
        references: &dyn References,
    ) -> bool {
        let (Some(old), Some(new)) = (version(self.result, user), version(self.target, user))
        else {
            return false;
        };
        let is_withheld = |cluster: &Name| {
            let cluster = Piece::whole(&CLUSTER, cluster.clone());
            version(self.result, &cluster).is_none() && version(self.target, &cluster).is_some()
        };
        let mut shifts = Moves::between(old, new, references).shifts;
        shifts.retain(|shift| shift.losing.contains(deleted));
        let reaches_valid_cluster = shifts
            .iter()
            .any(|shift| !shift.gaining.iter().all(is_withheld));
        // Without a shift, the change blocks or deletes the routes to the cluster.
        shifts.is_empty() || reaches_valid_cluster
    }
}

fn version<'a>(snapshot: &'a Snapshot, piece: &Piece) -> Option<&'a Resource> {
    snapshot.set(&piece.type_url)?.get(&piece.name)
}

/// Whether `model` removes an assignment, or has a new or changed one without endpoints.
pub(crate) fn empties_backend(
    previous: &Snapshot,
    model: &Snapshot,
    references: &dyn References,
) -> bool {
    let diff = set_of(model, &ENDPOINT).diff_from(&set_of(previous, &ENDPOINT));
    let mut changed = diff.upserts().iter();
    !diff.removals().is_empty() || changed.any(|assignment| assignment.facts(references).is_empty())
}
