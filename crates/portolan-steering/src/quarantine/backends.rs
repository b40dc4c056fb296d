//! Finds the withheld changes whose old versions no longer work.
//!
//! One change moves a route from `blue` to `green`, removes the endpoints of `blue`, and makes the listener invalid. The route is in
//! the unit of the listener, but endpoints are never withheld, so the old route would fail each request. With a plain server, the
//! client ACKs the new route and keeps its old listener. The quarantine therefore sends such a unit undivided. The same applies if the
//! change deletes `blue`: the quarantine could keep its cluster, but not its pods.

use std::collections::{BTreeSet, HashMap};

use portolan_analysis::internal::Moves;
use portolan_analysis::pieces::{Piece, Pieces};
use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Name, References, Resource, Snapshot, TypeUrl};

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
    /// differently. With `true`, a search ends, no vote is cast, and a quarantine sends the unit undivided.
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
        let reverse = Pieces::new(self.target, self.result, references);
        // One route configuration can use all backends, so its versions are compared only once.
        let mut stranded_by_user = HashMap::new();
        for backend in &withheld.backends_below_changes() {
            let is_deleted = self.is_deleted(backend, model, references);
            let is_empty = backend.type_url == ENDPOINT && is_empty_in(model, &backend.name);
            if !is_deleted && !is_empty {
                continue;
            }
            let mut users = BTreeSet::clone(&withheld.old_users(backend));
            // A client keeps the old version of a NACKed resource with a plain server too.
            users.retain(|user| user.type_url != *self.nacked);
            if is_deleted {
                users.retain(|user| {
                    let stranded = stranded_by_user
                        .entry(user.clone())
                        .or_insert_with(|| self.stranded_clusters(user, references));
                    stranded
                        .as_ref()
                        .is_some_and(|clusters| !clusters.contains(&backend.name))
                });
            } else if is_empty_in(self.fallback, &backend.name) {
                // A service that is scaled to zero in both versions is no reason, unless the change moves away from it.
                let new_users = reverse.old_users(backend);
                users.retain(|user| !new_users.contains(user));
            }
            if !users.is_empty() && !users.is_disjoint(&withheld.differences_for(backend)) {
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

    /// The clusters whose requests the new version of a resource moves only to withheld clusters. Such a move usually deletes the old
    /// cluster, which may still work, so the old version is no worse. For any other deleted cluster, the new version is better: it
    /// reaches a valid cluster, or it blocks or deletes the routes.
    ///
    /// `None` if a version is missing, because the removal of the resource helps no request.
    fn stranded_clusters(
        &self,
        user: &Piece,
        references: &dyn References,
    ) -> Option<BTreeSet<Name>> {
        let old = version(self.result, user)?;
        let new = version(self.target, user)?;
        let is_withheld = |cluster: &Name| {
            let cluster = Piece::whole(&CLUSTER, cluster.clone());
            version(self.result, &cluster).is_none() && version(self.target, &cluster).is_some()
        };
        let mut moved_to_withheld = BTreeSet::new();
        let mut moved_to_valid = BTreeSet::new();
        for shift in Moves::between(old, new, references).shifts {
            if shift.gaining.iter().all(is_withheld) {
                moved_to_withheld.extend(shift.losing);
            } else {
                moved_to_valid.extend(shift.losing);
            }
        }
        Some(&moved_to_withheld - &moved_to_valid)
    }
}

fn version<'a>(snapshot: &'a Snapshot, piece: &Piece) -> Option<&'a Resource> {
    snapshot.set(&piece.type_url)?.get(&piece.name)
}

/// Whether `model` removes an assignment, or has a new or changed one without endpoints. Only then does an endpoint edit recheck the
/// quarantine, so this must cover each edit that can make `reaches_empty_backend` true.
pub(crate) fn empties_backend(
    previous: &Snapshot,
    model: &Snapshot,
    references: &dyn References,
) -> bool {
    let diff = set_of(model, &ENDPOINT).diff_from(&set_of(previous, &ENDPOINT));
    let mut changed = diff.upserts().iter();
    !diff.removals().is_empty() || changed.any(|assignment| assignment.facts(references).is_empty())
}
