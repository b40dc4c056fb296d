//! Keeps the stored virtual hosts and filter chains of failed parts after a restart.
//!
//! For example, the host `shop` gets an invalid route, and `include_last_good` keeps its last good value. A restart loses that value, so the caller
//! leaves `shop` out, or replaces it by a host that answers 500. The stored snapshot still has the good version, and the failed part has
//! named `shop`. So the group holds this piece, and publishes the other hosts.

use std::collections::{BTreeMap, BTreeSet};

use portolan_analysis::pieces::{Piece, PieceChange, Pieces, ReadMode};
use portolan_core::Snapshot;
use portolan_core::well_known::{LISTENER, ROUTE};

use crate::tracked::assembly::contents::entry;
use crate::tracked::assembly::inclusions::Inclusions;
use crate::tracked::{Key, PartError};

/// The reason to keep stored pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keep {
    /// The caller has requested the last good result, and the stored piece is the only one left.
    LastGood,
    /// The guard denies the snapshot. It cannot distinguish many failed parts from an incomplete model. Keeping their removed pieces is right
    /// in both cases, and lets the changes of the other tenants pass.
    DeniedDeletion,
}

/// The pieces that are older than the assembly of their group.
#[derive(Default)]
pub(crate) struct InheritedPieces {
    /// The pieces that keep their stored version in the next snapshot, each with the error of its part.
    kept: BTreeMap<Piece, PartError>,
    /// The pieces that each publication of the assembly has kept. `None` before the first publication.
    always_kept: Option<BTreeSet<Piece>>,
}

impl InheritedPieces {
    pub(crate) fn kept(&self) -> &BTreeMap<Piece, PartError> {
        &self.kept
    }

    pub(crate) fn clear_kept(&mut self) {
        self.kept.clear();
    }

    pub(crate) fn note_publication(&mut self) {
        self.always_kept = Some(self.kept.keys().cloned().collect());
    }

    pub(crate) fn has_published(&self) -> bool {
        self.always_kept.is_some()
    }

    /// Keeps the inherited pieces that `next` removes or replaces, if a failed part names them. Returns whether one of them is new.
    pub(crate) fn keep(
        &mut self,
        keep: Keep,
        inclusions: &Inclusions,
        previous: &Snapshot,
        next: &Snapshot,
        references: ReadMode<'_>,
    ) -> bool {
        // The usual case: no piece from before the restart is left.
        if self.always_kept.as_ref().is_some_and(BTreeSet::is_empty) {
            return false;
        }
        let errors = errors_by_name(inclusions, keep);
        if errors.is_empty() {
            return false;
        }
        let change = Pieces::in_mode(previous, next, references);
        let mut changed = change.changed(&ROUTE);
        changed.extend(change.changed(&LISTENER));

        let mut newly_kept = BTreeMap::new();
        let mut must_be_removed = BTreeSet::new();
        for (piece, how) in changed {
            let Some(name) = &piece.member else {
                continue;
            };
            let loses_stored_version = match how {
                PieceChange::Removed => true,
                // A caller of `include_last_good` prefers the good version to its own replacement. The guard denies only removals.
                PieceChange::Changed => keep == Keep::LastGood,
                PieceChange::Added => false,
            };
            if !loses_stored_version {
                continue;
            }
            if self.is_inherited(&piece)
                && let Some(error) = errors.get(&(piece.type_url.clone(), name.clone()))
            {
                newly_kept.insert(piece, error.clone());
            } else if entry(next, &piece.key()).is_none() {
                // A removed resource can only be kept whole. That would also keep this piece, for example of a deleted host.
                must_be_removed.insert(piece.key());
            }
        }
        newly_kept.retain(|piece, _| {
            !must_be_removed.contains(&piece.key()) && !self.kept.contains_key(piece)
        });
        let keeps_more = !newly_kept.is_empty();
        self.kept.append(&mut newly_kept);
        keeps_more
    }

    /// Whether the published version of a piece is older than the assembly. If a newer one loses its last good result, the model intends that.
    fn is_inherited(&self, piece: &Piece) -> bool {
        let always_kept = self.always_kept.as_ref();
        always_kept.is_none_or(|kept| kept.contains(piece))
    }
}

/// The errors of the failed parts whose pieces may be kept, by the names of these pieces.
fn errors_by_name(inclusions: &Inclusions, keep: Keep) -> BTreeMap<Key, PartError> {
    // An error that is passed on stays equal, so this also finds the host above a certificate that has no last good result.
    let mut without_last_good = BTreeSet::new();
    for inclusion in inclusions.with_errors() {
        if inclusion.run.lacks_last_good
            && let Some(error) = inclusion.run.error()
        {
            without_last_good.insert(error);
        }
    }
    let mut errors = BTreeMap::new();
    for inclusion in inclusions.with_errors() {
        let Some(error) = inclusion.run.error() else {
            continue;
        };
        if keep == Keep::LastGood && !without_last_good.contains(error) {
            continue;
        }
        for name in &inclusion.run.names {
            errors.insert(name.clone(), error.clone());
        }
    }
    errors
}
