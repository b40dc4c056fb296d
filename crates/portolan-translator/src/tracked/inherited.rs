//! Keeps the stored virtual hosts and filter chains of failed parts after a restart.
//!
//! Say the host `shop` gets an invalid route, and `include_last_good` keeps its last good value. A restart loses that value, so the caller
//! leaves `shop` out, or replaces it by a host that answers 500. The stored snapshot still has the good version, and the failed part has
//! named `shop`. So the group holds this piece, and publishes the other hosts.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{References, Snapshot};
use portolan_references::pieces::{PieceChange, Pieces};

use super::assembly::Assembly;
use super::contents::entry;
use super::{Key, PartError};

/// The reason to keep stored pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keep {
    /// The caller has asked for the last good result, and the stored piece is the only one left.
    LastGood,
    /// The guard denies the snapshot. It cannot tell many failed parts from an incomplete model. Keeping their removed pieces is right
    /// in both cases, and lets the changes of the other tenants pass.
    DeniedDeletion,
}

impl Assembly {
    /// Holds the pieces that `next` removes or replaces, if a failed part names them and they are older than this assembly. Returns
    /// whether one of them is new.
    pub(crate) fn keep_inherited(
        &mut self,
        keep: Keep,
        previous: &Snapshot,
        next: &Snapshot,
        references: &dyn References,
    ) -> bool {
        if self.inherited.as_ref().is_some_and(BTreeSet::is_empty) {
            return false;
        }
        let errors = self.errors_by_name(keep);
        if errors.is_empty() {
            return false;
        }
        let change = Pieces::new(previous, next, references);
        let changed = [ROUTE, LISTENER].map(|url| change.changed(&url)).concat();
        let mut kept = BTreeMap::new();
        let mut leaving = BTreeSet::new();
        for (piece, how) in changed {
            let Some(name) = &piece.member else {
                continue;
            };
            let is_replaced = how == PieceChange::Changed && keep == Keep::LastGood;
            if how != PieceChange::Removed && !is_replaced {
                continue;
            }
            let is_inherited = match &self.inherited {
                Some(inherited) => inherited.contains(&piece),
                None => true,
            };
            let error = errors.get(&(piece.type_url.clone(), name.clone()));
            if is_inherited && let Some(error) = error {
                kept.insert(piece, error.clone());
            } else if entry(next, &piece.key()).is_none() {
                // A removed resource can only be kept whole, which would also keep this member.
                leaving.insert(piece.key());
            }
        }
        kept.retain(|piece, _| !leaving.contains(&piece.key()) && !self.kept.contains_key(piece));
        if kept.is_empty() {
            return false;
        }
        self.kept.append(&mut kept);
        self.holds = None;
        true
    }

    /// The errors of the failed parts whose pieces may be kept, by the names of these pieces.
    fn errors_by_name(&self, keep: Keep) -> BTreeMap<Key, PartError> {
        // An error that is passed on stays equal, so this also finds the host above a certificate that has no last good result.
        let fallbacks = self.troubled().filter(|member| member.run.lacks_last_good);
        let without_last_good =
            BTreeSet::from_iter(fallbacks.filter_map(|member| member.run.error()));
        let mut errors = BTreeMap::new();
        for member in self.troubled() {
            let Some(error) = member.run.error() else {
                continue;
            };
            if keep == Keep::LastGood && !without_last_good.contains(error) {
                continue;
            }
            for name in &member.run.names {
                errors.insert(name.clone(), error.clone());
            }
        }
        errors
    }
}
