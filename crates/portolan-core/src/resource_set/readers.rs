//! Decides how long the encoded chunks of a set are stored. They need as much memory as the resources themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use super::ResourceSet;
use super::chunk::Chunk;
use crate::well_known::ROUTE;

/// Whether further streams are likely to send the same chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sharing {
    Single,
    Shared,
}

/// Counts the responses with chunks of a set, up to two. A set that needs several responses thus counts as shared.
#[derive(Debug, Default)]
pub(super) struct Readers {
    count: AtomicU8,
    /// The count of the last earlier version that was sent.
    expected: u8,
}

impl Readers {
    pub(super) fn of_next_version(&self) -> Self {
        let expected = match self.count.load(Ordering::Relaxed) {
            0 => self.expected,
            count => count,
        };
        Self {
            expected,
            ..Self::default()
        }
    }

    pub(super) fn add(&self) {
        let next = |count| (count < 2).then_some(count + 1);
        let _ = self
            .count
            .try_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }

    pub(super) fn sharing(&self) -> Sharing {
        match self.count.load(Ordering::Relaxed).max(self.expected) {
            0 | 1 => Sharing::Single,
            _ => Sharing::Shared,
        }
    }
}

impl ResourceSet {
    /// Frees the encoded responses that this set does not share with `successor`. Call it before you store a replaced set for
    /// long. If a stream still sends the set, the resources are encoded again. A replaced route configuration keeps only the list of its
    /// shared virtual hosts.
    ///
    /// Costs O(changed chunks) plus a pointer comparison per chunk.
    #[doc(hidden)]
    pub fn release_encodings(&self, successor: &Self) {
        self.memo().clear();
        self.0.referenced.release();
        let (mut old, mut new) = (self.chunks(), successor.chunks());
        loop {
            let shared = old
                .iter()
                .zip(new)
                .take_while(|(a, b)| Arc::ptr_eq(a, b))
                .count();
            (old, new) = (&old[shared..], &new[shared..]);
            match (old, new) {
                ([], _) => return,
                ([chunk, ..], [added, rest @ ..]) if added.first() < chunk.first() => new = rest,
                ([chunk, rest @ ..], _) => {
                    chunk.release();
                    release_replaced_routes(chunk, successor);
                    old = rest;
                }
            }
        }
    }
}

fn release_replaced_routes(chunk: &Chunk, successor: &ResourceSet) {
    let resources = chunk.resources();
    if *resources[0].type_url() != ROUTE {
        return;
    }
    for resource in resources {
        let next = successor.held(resource.name());
        if let Some(routes) = resource.large_routes()
            && !next.is_some_and(|next| next.is_same_value(resource))
        {
            routes.release();
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::resource::EntryForm;
    use crate::well_known::CLUSTER;
    use crate::{Resource, Selection};

    fn resource(number: usize, body: u8) -> Resource {
        Resource::builder(CLUSTER, format!("{number:03}"), vec![body])
            .build()
            .unwrap()
    }

    fn three_chunks() -> ResourceSet {
        ResourceSet::new((0..270).map(|number| resource(number, 0))).unwrap()
    }

    fn change_second_chunk(set: &ResourceSet, body: u8) -> ResourceSet {
        let mut edit = set.edit();
        edit.upsert(resource(100, body));
        edit.finish()
    }

    fn send(set: &ResourceSet) -> Vec<Bytes> {
        Selection::wildcard(set).parts(EntryForm::Sotw)
    }

    fn stored(set: &ResourceSet) -> Vec<bool> {
        let chunks = set.chunks().iter();
        chunks
            .map(|chunk| chunk.stored().iter().any(Option::is_some))
            .collect()
    }

    #[test]
    fn sets_with_one_reader_store_no_encoding() {
        let mut set = three_chunks();
        for body in 1..4 {
            send(&set);
            assert_eq!(stored(&set), [false; 3]);
            set = change_second_chunk(&set, body);
        }
    }

    #[test]
    fn later_versions_of_a_shared_set_store_their_first_encoding() {
        let set = three_chunks();
        assert_eq!(send(&set), send(&set));
        let later = change_second_chunk(&change_second_chunk(&set, 1), 2);
        send(&later);
        assert_eq!(stored(&later), [true; 3]);
    }

    #[test]
    fn only_replaced_chunks_are_released() {
        let set = three_chunks();
        let [_, parts] = [send(&set), send(&set)];
        set.release_encodings(&change_second_chunk(&set, 1));
        assert_eq!(stored(&set), [true, false, true]);
        set.release_encodings(&three_chunks());
        assert_eq!(stored(&set), [false; 3]);
        assert_eq!(send(&set), parts);
    }
}
