use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use portolan_analysis::pieces::{Piece, PieceChange, Pieces};
use portolan_core::internal::{NoReferences, protobuf};
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Resource, ResourceSet, Snapshot, TypeUrl};
use serde::{Deserialize, Serialize};

use crate::configuration::{digest, set_of};

/// `VirtualHost.domains` and `Listener.address`.
const CLAIMS: u32 = 2;

/// The stored form of a [`Piece`]: a resource, or a virtual host of a route configuration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoredPiece {
    pub(crate) type_url: String,
    pub(crate) name: String,
    pub(crate) host: Option<String>,
}

impl StoredPiece {
    pub(super) fn of(piece: &Piece) -> Self {
        Self {
            type_url: piece.type_url.to_string(),
            name: piece.name.to_string(),
            host: piece.member.as_ref().map(ToString::to_string),
        }
    }

    pub(super) fn piece(&self) -> Piece {
        let mut piece = Piece::whole(&self.url(), &self.name);
        piece.member = self.host.as_ref().map(Into::into);
        piece
    }

    /// Whether the pieces are equal, or one contains the other.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.piece().overlaps(&other.piece())
    }

    /// The pieces that are new or changed in `new`, sorted. If the other fields of a route configuration changed, its virtual hosts
    /// are no pieces of their own, because these fields can have the rules that protect them.
    pub(crate) fn changed(new: &ResourceSet, old: &ResourceSet) -> Vec<Self> {
        let Some(url) = new.entries().next().map(|first| first.type_url()) else {
            return Vec::new();
        };
        let sides = [old, new].map(|set| Snapshot::empty().with_sets([(url.clone(), set.clone())]));
        let references = NoReferences::default();
        let pieces = Pieces::after_nack(&sides[0], &sides[1], &references);
        let is_searchable = |(piece, change): &(Piece, PieceChange)| {
            let is_divisible = || !old.contains(&piece.name) || !pieces.is_rest_changed(piece);
            *change != PieceChange::Removed
                && match piece.member {
                    Some(_) => is_divisible(),
                    None => pieces.is_rest_changed(piece),
                }
        };
        let changed = pieces.changed(url).into_iter().filter(is_searchable);
        changed.map(|(piece, _)| Self::of(&piece)).collect()
    }

    pub(crate) fn url(&self) -> TypeUrl {
        self.type_url.as_str().into()
    }

    /// A hash of the piece's content, or `None` if the snapshot does not have the piece. It includes the names of other pieces with
    /// the same domain or address, because a change of those can make this piece valid. Findings store the hash, so a change of its
    /// computation ends the existing quarantines.
    pub(crate) fn version(&self, snapshot: &Snapshot) -> Option<u64> {
        let piece = self.piece();
        let references = NoReferences::default();
        let resource = snapshot.lookup(&piece.type_url, &piece.name).present()?;
        let none = Snapshot::empty();
        let pieces = Pieces::after_nack(&none, snapshot, &references);
        let content = |piece: &Piece| {
            let [_, content] = pieces.contents(piece);
            content
        };
        let claims = |piece: &Piece| -> BTreeSet<_> {
            let bodies = content(piece).unwrap_or_default();
            let claims = bodies
                .iter()
                .flat_map(|body| protobuf::repeated(body, CLAIMS));
            claims.map(<[u8]>::to_vec).collect()
        };
        let others = match piece.member {
            Some(_) => Piece::members(resource),
            None if piece.type_url == LISTENER => {
                set_of(snapshot, &LISTENER).iter().map(Piece::of).collect()
            }
            None => Vec::new(),
        };
        let own = claims(&piece);
        let rivals = others.into_iter();
        let rivals = rivals.filter(|other| *other != piece && !claims(other).is_disjoint(&own));
        let rivals =
            rivals.map(|rival| Bytes::from(rival.member.unwrap_or(rival.name).to_string()));
        Some(digest(content(&piece)?.into_iter().chain(rivals)))
    }

    pub(crate) fn resource<'a>(&self, snapshot: &'a Snapshot) -> Option<&'a Resource> {
        snapshot.lookup(&self.url(), &self.name).present()
    }

    /// Whether an error message has the name of the piece as a word. It only guides a search, and never causes a vote without a probe.
    pub(crate) fn is_named_in(&self, error: &str) -> bool {
        let name = match &self.host {
            Some(host) => host,
            // An error names the route configuration even if a virtual host is invalid.
            None if self.type_url == ROUTE.as_str() => return false,
            None => &self.name,
        };
        let continues = |c: char| c.is_alphanumeric() || "-_".contains(c);
        error.match_indices(name.as_str()).any(|(at, _)| {
            !error[..at].ends_with(continues) && !error[at + name.len()..].starts_with(continues)
        })
    }
}

impl fmt::Display for StoredPiece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.piece().fmt(f)
    }
}
