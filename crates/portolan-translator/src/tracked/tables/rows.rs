//! The entries of one table: a sorted map whose copies share their unchanged chunks.

use std::any::Any;
use std::sync::Arc;

use portolan_core::internal::catch_panic;

/// An edit copies one chunk, and a pointer for each of the others.
const MAX_CHUNK: usize = 128;

/// A value in a table, or the value of a part.
pub(crate) trait Value: Any + Send + Sync {
    /// A comparison that panics counts as a difference.
    fn equals(&self, other: &dyn Value) -> bool;
}

impl<V: PartialEq + Send + Sync + 'static> Value for V {
    fn equals(&self, other: &dyn Value) -> bool {
        let other = (other as &dyn Any).downcast_ref::<V>();
        catch_panic(|| Some(self) == other).unwrap_or_else(|panic| {
            crate::hook_log::panicked("the comparison of a value", &panic);
            false
        })
    }
}

pub(crate) fn downcast<V: 'static>(value: &dyn Value) -> &V {
    let value = (value as &dyn Any).downcast_ref();
    value.expect("the type of the values is part of the identity of a table or function")
}

#[derive(Clone)]
pub(crate) struct Row {
    pub(crate) key: Arc<str>,
    pub(crate) value: Arc<dyn Value>,
}

/// Never empty.
type Chunk = Arc<Vec<Row>>;

#[derive(Clone, Default)]
pub(crate) struct Rows(Arc<Vec<Chunk>>);

/// The change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edit {
    AddedOrRemoved,
    Changed,
}

impl Rows {
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|chunk| chunk.len()).sum()
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Row> {
        let (chunk, at) = self.first_not(|other| other < key);
        let row = &self.0.get(chunk)?[at];
        (*row.key == *key).then_some(row)
    }

    /// The rows whose keys start with `prefix`.
    pub(crate) fn range<'a>(&'a self, prefix: &str) -> impl Iterator<Item = &'a Row> + use<'a> {
        let start = self.first_not(|key| key < prefix);
        let end = self.first_not(|key| key < prefix || key.starts_with(prefix));
        let chunks = self.0.iter().enumerate().take(end.0 + 1).skip(start.0);
        chunks.flat_map(move |(number, chunk)| {
            let from = if number == start.0 { start.1 } else { 0 };
            let to = if number == end.0 { end.1 } else { chunk.len() };
            &chunk[from..to]
        })
    }

    pub(crate) fn insert(&mut self, key: &str, value: impl Value) {
        let present = self.get(key);
        if present.is_some_and(|row| value.equals(&*row.value)) {
            // The chunk stays shared, so `edits_since` skips it.
            return;
        }
        let is_new = present.is_none();
        let row = Row {
            key: present.map_or_else(|| key.into(), |row| Arc::clone(&row.key)),
            value: Arc::new(value),
        };
        let (mut number, mut at) = self.first_not(|other| other < key);
        let chunks = Arc::make_mut(&mut self.0);
        let Some(last) = chunks.last() else {
            chunks.push(Arc::new(vec![row]));
            return;
        };
        if number == chunks.len() {
            // The key is greater than all others, so it extends the last chunk.
            number -= 1;
            at = last.len();
        }
        let chunk = Arc::make_mut(&mut chunks[number]);
        if is_new {
            chunk.insert(at, row);
        } else {
            chunk[at] = row;
        }
        if chunk.len() > MAX_CHUNK {
            let upper = chunk.split_off(MAX_CHUNK / 2);
            chunk.shrink_to_fit();
            chunks.insert(number + 1, Arc::new(upper));
        }
    }

    pub(crate) fn remove(&mut self, key: &str) {
        if self.get(key).is_none() {
            return;
        }
        let (number, at) = self.first_not(|other| other < key);
        let chunks = Arc::make_mut(&mut self.0);
        if chunks[number].len() == 1 {
            chunks.remove(number);
        } else {
            Arc::make_mut(&mut chunks[number]).remove(at);
        }
    }

    /// Whether one is an unchanged copy of the other.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// The keys that differ. Shared chunks cost one comparison of pointers each.
    pub(crate) fn edits_since(&self, old: &Self) -> Vec<(Arc<str>, Edit)> {
        let mut edits = Vec::new();
        let mut old = Cursor::new(&old.0);
        let mut new = Cursor::new(&self.0);
        loop {
            while let (Some(a), Some(b)) = (old.unread_chunk(), new.unread_chunk())
                && Arc::ptr_eq(a, b)
            {
                old.next_chunk();
                new.next_chunk();
            }
            match (old.row(), new.row()) {
                (None, None) => return edits,
                (Some(a), Some(b)) if a.key == b.key => {
                    let is_same = Arc::ptr_eq(&a.value, &b.value) || a.value.equals(&*b.value);
                    if !is_same {
                        edits.push((Arc::clone(&a.key), Edit::Changed));
                    }
                    old.next_row();
                    new.next_row();
                }
                // Both sides are sorted, so the other side lacks the smaller key.
                (Some(removed), Some(next)) if removed.key < next.key => {
                    edits.push((Arc::clone(&removed.key), Edit::AddedOrRemoved));
                    old.next_row();
                }
                (Some(removed), None) => {
                    edits.push((Arc::clone(&removed.key), Edit::AddedOrRemoved));
                    old.next_row();
                }
                (_, Some(added)) => {
                    edits.push((Arc::clone(&added.key), Edit::AddedOrRemoved));
                    new.next_row();
                }
            }
        }
    }

    /// The chunk and the position of the first row for which `is_before` is false, or the number of chunks and 0.
    fn first_not(&self, is_before: impl Fn(&str) -> bool) -> (usize, usize) {
        let chunks = &self.0;
        let number =
            chunks.partition_point(|chunk| chunk.last().is_some_and(|row| is_before(&row.key)));
        match chunks.get(number) {
            Some(chunk) => (number, chunk.partition_point(|row| is_before(&row.key))),
            None => (number, 0),
        }
    }
}

/// A position in the rows of a table.
struct Cursor<'a> {
    /// The remaining chunks.
    chunks: &'a [Chunk],
    /// The position in the first chunk.
    at: usize,
}

impl<'a> Cursor<'a> {
    fn new(chunks: &'a [Chunk]) -> Self {
        Self { chunks, at: 0 }
    }

    fn row(&self) -> Option<&'a Row> {
        Some(&self.chunks.first()?[self.at])
    }

    /// The present chunk, if the cursor is at its start.
    fn unread_chunk(&self) -> Option<&'a Chunk> {
        if self.at == 0 {
            self.chunks.first()
        } else {
            None
        }
    }

    fn next_row(&mut self) {
        self.at += 1;
        if self.at == self.chunks[0].len() {
            self.next_chunk();
        }
    }

    fn next_chunk(&mut self) {
        *self = Self::new(&self.chunks[1..]);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::atomic::{AtomicUsize, Ordering};

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(portolan_cases::count(32)))]

        #[test]
        fn rows_and_their_edits_equal_those_of_a_sorted_map(
            rounds in vec(vec((0..900_u32, 0..4_u8), 0..300), 1..8),
            prefix in "[0-9]{0,2}",
        ) {
            let (mut rows, mut map) = (Rows::default(), BTreeMap::new());
            for round in rounds {
                let (old_rows, old_map) = (rows.clone(), map.clone());
                for (key, value) in round {
                    let key = key.to_string();
                    if value == 0 {
                        rows.remove(&key);
                        map.remove(&key);
                    } else {
                        rows.insert(&key, value);
                        map.insert(key, value);
                    }
                }
                let found = rows.range(&prefix).map(|row| (&*row.key, downcast::<u8>(&*row.value)));
                let expected = map.iter().filter(|(key, _)| key.starts_with(&prefix));
                prop_assert!(found.eq(expected.map(|(key, value)| (key.as_str(), value))));
                let keys = BTreeSet::from_iter(map.keys().chain(old_map.keys())).into_iter();
                let edits = keys.filter_map(|key| match (old_map.get(key), map.get(key)) {
                    (old, new) if old == new => None,
                    (Some(_), Some(_)) => Some((key.as_str().into(), Edit::Changed)),
                    _ => Some((key.as_str().into(), Edit::AddedOrRemoved)),
                });
                prop_assert_eq!(rows.edits_since(&old_rows), Vec::from_iter(edits));
            }
        }
    }

    #[test]
    fn finding_an_edit_compares_only_the_edited_value() {
        static COMPARED: AtomicUsize = AtomicUsize::new(0);
        struct Counted(u32);
        impl PartialEq for Counted {
            fn eq(&self, other: &Self) -> bool {
                COMPARED.fetch_add(1, Ordering::Relaxed);
                self.0 == other.0
            }
        }
        let mut rows = Rows::default();
        (0..5_000).for_each(|number| rows.insert(&number.to_string(), Counted(number)));
        let old = rows.clone();
        rows.insert("77", Counted(0));
        let before = COMPARED.load(Ordering::Relaxed);
        assert_eq!(rows.edits_since(&old), [("77".into(), Edit::Changed)]);
        assert_eq!(COMPARED.load(Ordering::Relaxed), before + 1);
        let pairs = rows.0.iter().zip(old.0.iter());
        assert_eq!(pairs.filter(|(a, b)| !Arc::ptr_eq(a, b)).count(), 1);
    }
}
