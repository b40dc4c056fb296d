//! Finds the withheld changes whose old versions no longer work.
//!
//! One change moves a route from `blue` to `green`, removes the endpoints of `blue`, and makes the listener invalid. The route is in
//! the unit of the listener, but endpoints are never withheld, so the old route would fail each request. With a plain server, the
//! client ACKs the new route and keeps its old listener. The quarantine therefore sends such a unit undivided.

use portolan_core::well_known::ENDPOINT;
use portolan_core::{References, Snapshot, TypeUrl};
use portolan_references::pieces::Pieces;

use crate::config::set_of;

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
    /// Whether an old version sends requests to a backend that has no endpoints in `model`, and its new version treats them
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
            if backend.type_url != ENDPOINT || !is_empty_in(model, &backend.name) {
                continue;
            }
            let mut users = withheld.old_users([backend.clone()]);
            if is_empty_in(self.fallback, &backend.name) {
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
}

/// Whether a new or changed assignment of `model` has no endpoints.
pub(crate) fn empties_backend(
    previous: &Snapshot,
    model: &Snapshot,
    references: &dyn References,
) -> bool {
    let diff = set_of(model, &ENDPOINT).diff_from(&set_of(previous, &ENDPOINT));
    let mut changed = diff.upserts().iter();
    changed.any(|assignment| assignment.facts(references).is_empty())
}
