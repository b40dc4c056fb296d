//! Compares a piece with many others in one look-up. A change can have thousands of pieces, and so can the search that it meets.

use std::collections::{HashMap, HashSet};

use super::stored_piece::StoredPiece;

#[derive(Debug, Default)]
pub(super) struct PieceIndex<'a> {
    whole_resources: HashSet<ResourceKey<'a>>,
    hosts: HashMap<ResourceKey<'a>, HashSet<&'a str>>,
}

/// A type and a name.
type ResourceKey<'a> = (&'a str, &'a str);

impl<'a> PieceIndex<'a> {
    pub(super) fn new(pieces: impl IntoIterator<Item = &'a StoredPiece>) -> Self {
        let mut index = Self::default();
        for piece in pieces {
            match &piece.host {
                Some(host) => index.hosts.entry(key(piece)).or_default().insert(host),
                None => index.whole_resources.insert(key(piece)),
            };
        }
        index
    }

    /// Whether the index has exactly this piece.
    pub(super) fn has(&self, piece: &StoredPiece) -> bool {
        let Some(host) = piece.host.as_deref() else {
            return self.has_resource_of(piece);
        };
        self.hosts
            .get(&key(piece))
            .is_some_and(|hosts| hosts.contains(host))
    }

    /// Whether the index has the piece, or its whole resource.
    pub(super) fn covers(&self, piece: &StoredPiece) -> bool {
        self.has_resource_of(piece) || self.has(piece)
    }

    /// Whether the piece is a whole resource, and the index has one of its virtual hosts.
    pub(super) fn has_host_inside(&self, piece: &StoredPiece) -> bool {
        piece.host.is_none() && self.hosts.contains_key(&key(piece))
    }

    /// Whether the piece is a virtual host, and the index has virtual hosts of its resource, but not the whole resource.
    pub(super) fn has_only_hosts_beside(&self, piece: &StoredPiece) -> bool {
        piece.host.is_some() && self.hosts.contains_key(&key(piece)) && !self.has_resource_of(piece)
    }

    /// See [`StoredPiece::overlaps`].
    pub(super) fn overlaps(&self, piece: &StoredPiece) -> bool {
        self.covers(piece) || self.has_host_inside(piece)
    }

    fn has_resource_of(&self, piece: &StoredPiece) -> bool {
        self.whole_resources.contains(&key(piece))
    }
}

fn key(piece: &StoredPiece) -> ResourceKey<'_> {
    (&piece.type_url, &piece.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_agrees_with_a_scan_of_each_subset() {
        let mut all = Vec::new();
        for (type_url, name) in [("a", "x"), ("a", "y"), ("b", "x")] {
            for host in [None, Some("shop"), Some("blog")] {
                all.push(StoredPiece {
                    type_url: type_url.to_owned(),
                    name: name.to_owned(),
                    host: host.map(str::to_owned),
                });
            }
        }
        for subset in 0..1_u32 << all.len() {
            let positions = (0..all.len()).filter(|bit| subset >> bit & 1 == 1);
            let listed: Vec<_> = positions.map(|position| &all[position]).collect();
            let index = PieceIndex::new(listed.iter().copied());
            for piece in &all {
                let related = listed.iter().filter(|other| key(other) == key(piece));
                let has_whole = related.clone().any(|other| other.host.is_none());
                let has_host = related.clone().any(|other| other.host.is_some());
                let is_host = piece.host.is_some();
                assert_eq!(index.has(piece), listed.contains(&piece));
                assert_eq!(index.covers(piece), has_whole || listed.contains(&piece));
                assert_eq!(index.has_host_inside(piece), !is_host && has_host);
                assert_eq!(
                    index.has_only_hosts_beside(piece),
                    is_host && has_host && !has_whole
                );
                assert_eq!(
                    index.overlaps(piece),
                    listed.iter().any(|other| other.overlaps(piece))
                );
            }
        }
    }
}
