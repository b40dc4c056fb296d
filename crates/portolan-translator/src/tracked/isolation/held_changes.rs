//! Finds the shared changes that wait for a stale host which cannot be closed, usually because no part names it.
//!
//! The change may be a revocation, and its author does not read the status of the tenant's part. So the call that made it fails. The
//! other changes are published, and later calls succeed unless they add to the held change.

use std::collections::BTreeSet;
use std::sync::Arc;

use portolan_analysis::pieces::{DECIDING, Piece, PieceChange, Pieces};
use portolan_core::well_known::{ROUTE, VIRTUAL_HOST};

use super::hold_search::HoldSearch;
use super::holds::Holds;
use super::siblings::Waiting;

/// A shared change that a snapshot lacks.
pub(crate) struct HeldChange {
    pub(crate) message: Arc<str>,
    /// Whether the change is newer than the last publication.
    pub(crate) is_new: bool,
}

pub(super) struct HeldChanges<'a> {
    pub(super) search: &'a HoldSearch<'a>,
    pub(super) change: &'a Pieces<'a>,
    pub(super) waiting: &'a Waiting,
    pub(super) tenants: &'a BTreeSet<Piece>,
    /// The seeds that are held only because they are in front of a last good result.
    pub(super) held_rules: &'a BTreeSet<Piece>,
}

impl HeldChanges<'_> {
    pub(super) fn find(&self, holds: &Holds) -> Option<HeldChange> {
        let mut waiting = self.waiting.iter();
        if !waiting.any(|(piece, seed)| self.waits_for_host(piece, seed)) {
            return None;
        }
        let mut held = Vec::new();
        for url in DECIDING {
            for (piece, how) in self.change.changed(url) {
                let mut around = [piece.clone(), piece.resource()].into_iter();
                let found = around.find_map(|around| self.waiting.get_key_value(&around));
                if let Some((waiting, seed)) = found
                    && self.waits_for_host(waiting, seed)
                {
                    held.push((piece, how, seed));
                }
            }
        }
        let mut changes = held.iter();
        let (shared, _, seed) =
            changes.find(|(piece, how, seed)| self.is_shared(piece, *how, seed))?;
        let cause = holds.pieces.get(*seed)?;
        let message = format!(
            "the change of {shared} is held, because a host behind it keeps an old version that \
             cannot be closed: {cause}; correct the host, or name it with `name_virtual_host` in a \
             route configuration"
        );

        // A held listener also holds the changed hosts below it, which can have blocks of their own.
        let HoldSearch {
            parts,
            last_held,
            references,
            ..
        } = *self.search;
        let is_new = last_held.is_none_or(|last| {
            let since = last.change_to(parts.built(), references);
            held.iter().any(|(piece, ..)| {
                let [before, now] = since.contents(piece);
                !last.contains(piece) || before != now
            })
        });
        Some(HeldChange {
            message: message.into(),
            is_new,
        })
    }

    /// Whether a held change concerns more than the tenant of its seed.
    fn is_shared(&self, piece: &Piece, how: PieceChange, seed: &Piece) -> bool {
        if is_host(piece) {
            return false;
        }
        if !self.tenants.contains(seed) {
            return true;
        }
        // A listener comes and goes with the first and the last tenant that needs it. Its other chains are listed separately.
        let comes_with_members = piece.member.is_none() && how != PieceChange::Changed;
        !self.tenants.contains(piece) && !comes_with_members
    }

    /// Whether a piece is valid itself, and waits because of a stale host.
    fn waits_for_host(&self, piece: &Piece, seed: &Piece) -> bool {
        if self.held_rules.contains(seed) {
            return true;
        }
        if self.search.denials.is_for_inline_host(seed) {
            // The chain is denied as a whole, also with a valid change of its filters.
            return piece != seed || self.change.changes_filters_of(seed);
        }
        let is_stale_host = (seed.type_url == ROUTE || seed.type_url == VIRTUAL_HOST)
            && self.change.contents(seed)[0].is_some();
        piece != seed && (is_stale_host || self.tenants.contains(seed))
    }
}

fn is_host(piece: &Piece) -> bool {
    piece.type_url == VIRTUAL_HOST || (piece.type_url == ROUTE && piece.member.is_some())
}
