//! Withholds pieces together with their units, by the rules of [`Pieces::after_nack`].

use portolan_analysis::pieces::{Piece, Pieces};
use portolan_core::{References, Snapshot};

use super::backends::Withholding;
use super::stored_piece::StoredPiece;
use crate::configuration::{digest, set_of};

/// The change from a fallback to a target.
pub(crate) struct Units<'a> {
    sides: [&'a Snapshot; 2],
    pieces: Pieces<'a>,
    references: &'a dyn References,
}

/// Returns `target` with the units of these pieces as in `fallback`, or without the pieces that `fallback` does not have. The
/// resources that the old pieces refer to are not removed.
pub(crate) fn withhold(
    target: &Snapshot,
    fallback: &Snapshot,
    stored_pieces: Vec<StoredPiece>,
    references: &dyn References,
) -> Snapshot {
    let pieces = Pieces::after_nack(fallback, target, references);
    pieces.mix(
        pieces
            .waiting_with(stored_pieces.iter().map(StoredPiece::piece))
            .keys(),
    )
}

impl<'a> Units<'a> {
    pub(crate) fn new(
        target: &'a Snapshot,
        fallback: &'a Snapshot,
        references: &'a dyn References,
    ) -> Self {
        Self {
            sides: [fallback, target],
            pieces: Pieces::after_nack(fallback, target, references),
            references,
        }
    }

    /// The pieces that are withheld with these ones, including them, sorted.
    pub(crate) fn changed_in_units(&self, stored_pieces: Vec<StoredPiece>) -> Vec<StoredPiece> {
        let mut pieces = self.all_in_units(&stored_pieces);
        pieces.retain(|stored| self.pieces.is_changed(&stored.piece()));
        pieces
    }

    /// The pieces of a piece's unit that the fallback lacks, so that withholding the piece removes them.
    pub(crate) fn left_out_with(&self, stored: &StoredPiece) -> Vec<Piece> {
        let mut pieces = Vec::from_iter(self.pieces.waiting_with([stored.piece()]).into_keys());
        pieces.retain(|piece| matches!(self.hashes(piece), [None, Some(_)]));
        pieces
    }

    /// Whether withholding a piece would send requests to a backend that `model` has emptied or deleted.
    pub(crate) fn reaches_empty_backend(&self, stored: &StoredPiece, model: &Snapshot) -> bool {
        let [fallback, target] = self.sides;
        let unit = self.pieces.waiting_with([stored.piece()]);
        let withholding = Withholding {
            fallback,
            target,
            result: &self.pieces.mix(unit.keys()),
            nacked: &stored.url(),
        };
        withholding.reaches_empty_backend(model, self.references)
    }

    /// Another new or changed virtual host of the same route configuration and unit. A probe has both hosts or neither.
    pub(crate) fn tied_host(&self, stored: &StoredPiece) -> Option<String> {
        let own = stored.host.as_ref()?;
        let mut changed = self.changed_in_units(vec![stored.clone()]).into_iter();
        let is_tied = |other: &StoredPiece| {
            (&other.type_url, &other.name) == (&stored.type_url, &stored.name)
                && other.host.as_ref().is_some_and(|host| host != own)
                && self.hashes(&other.piece())[1].is_some()
        };
        changed.find(is_tied)?.host
    }

    /// A hash of all pieces in a piece's unit, their replacements, and the changes that can have caused the NACK.
    ///
    /// Voters must agree on it, and the quarantine ends when it changes. Otherwise a later change could add a piece to the unit that
    /// the nodes have already got, and revert it. `None` if a store left out a replacement.
    pub(crate) fn fingerprint(&self, stored: &StoredPiece) -> Option<u64> {
        let mut fields = Vec::new();
        for other in self.all_in_units(std::slice::from_ref(stored)) {
            if set_of(self.sides[0], &other.url()).is_pending(&other.name) {
                return None;
            }
            let [old, new] = self.hashes(&other.piece());
            let changed = new.filter(|_| other.type_url == stored.type_url);
            fields.extend([other.type_url, other.name, other.host.unwrap_or_default()]);
            fields.extend([old, changed].map(|hash| hash.unwrap_or(0).to_string()));
        }
        Some(digest(fields))
    }

    /// Includes the unchanged pieces. The order is that of pieces, on which stored fingerprints depend.
    fn all_in_units(&self, stored_pieces: &[StoredPiece]) -> Vec<StoredPiece> {
        let in_units = self
            .pieces
            .members(stored_pieces.iter().map(StoredPiece::piece));
        let mut pieces: Vec<_> = in_units.keys().map(StoredPiece::of).collect();
        pieces.sort();
        pieces
    }

    fn hashes(&self, piece: &Piece) -> [Option<u64>; 2] {
        if piece.member.is_some() {
            return self.pieces.contents(piece).map(|bodies| bodies.map(digest));
        }
        self.sides.map(|side| {
            let version = side.set(&piece.type_url)?.entry(&piece.name)?.version();
            Some(digest([version.as_str()]))
        })
    }
}
