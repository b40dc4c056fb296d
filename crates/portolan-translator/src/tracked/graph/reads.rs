//! The keys that a run has read, and the index from keys back to runs.
//!
//! For example, one run has called `get` for `shop/cart`, and another one `keys` for the prefix `shop/`. A new value of `shop/cart`
//! outdates the first run. The removal of `shop/cart` outdates both.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use super::Instance;
use crate::tracked::tables::TableId;
use crate::tracked::tables::rows::{Edit, Row, Rows};
use crate::tracked::{Map, Tables};

/// The input on which a read depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Scope {
    /// The value of a key that exists.
    Value,
    /// Whether a key exists.
    Presence,
    /// The keys with a prefix, and their values.
    Entries,
    /// The keys with a prefix.
    Keys,
}

/// A table, and the way in which it is read.
type Column = (TableId, Scope);

#[derive(Default)]
pub(crate) struct Reads {
    /// The keys or prefixes. A function reads few tables, so this is a list.
    columns: Vec<(Column, Vec<Arc<str>>)>,
    /// Any new model outdates the run.
    pub(crate) is_volatile: bool,
}

impl Reads {
    pub(crate) fn add(&mut self, table: TableId, scope: Scope, key: Arc<str>) {
        let mut columns = self.columns.iter_mut();
        match columns.find(|(column, _)| *column == (table, scope)) {
            Some((_, keys)) if keys.last() == Some(&key) => {}
            Some((_, keys)) => keys.push(key),
            None => self.columns.push(((table, scope), vec![key])),
        }
    }

    pub(crate) fn compact(&mut self) {
        self.columns.shrink_to_fit();
        for (_, keys) in &mut self.columns {
            keys.sort_unstable();
            keys.dedup();
            keys.shrink_to_fit();
        }
    }

    /// Whether each read has the same result in both models. It compares pointers, because it runs under a lock.
    pub(crate) fn are_equal_in(&self, a: &Tables, b: &Tables) -> bool {
        if self.is_volatile {
            return false;
        }
        self.all()
            .all(|((table, scope), key)| is_read_equal(scope, key, a.rows(table), b.rows(table)))
    }

    /// The keys whose values the function has read one by one.
    pub(crate) fn objects(&self) -> impl Iterator<Item = (TableId, &Arc<str>)> {
        let found = self.all().filter(|((_, scope), _)| *scope == Scope::Value);
        found.map(|((table, _), key)| (table, key))
    }

    fn all(&self) -> impl Iterator<Item = (Column, &Arc<str>)> {
        let columns = self.columns.iter();
        columns.flat_map(|(column, keys)| keys.iter().map(|key| (*column, key)))
    }
}

fn is_read_equal(scope: Scope, key: &str, a: &Rows, b: &Rows) -> bool {
    fn identity(row: &Row) -> (&str, *const ()) {
        (&row.key, Arc::as_ptr(&row.value).cast())
    }
    fn row_key(row: &Row) -> &Arc<str> {
        &row.key
    }
    if a.is(b) {
        return true;
    }
    match scope {
        Scope::Value => a.get(key).map(identity) == b.get(key).map(identity),
        Scope::Presence => a.get(key).is_some() == b.get(key).is_some(),
        Scope::Entries => a.range(key).map(identity).eq(b.range(key).map(identity)),
        Scope::Keys => a.range(key).map(row_key).eq(b.range(key).map(row_key)),
    }
}

/// The end of the validity of a run. The index has this instead of the run, so that it never drops a value of the user.
pub(crate) struct Expiry {
    /// The first revision in which one of the reads has another result.
    until: AtomicU64,
    pub(crate) part: Weak<Instance>,
}

impl Expiry {
    pub(crate) fn new(part: &Arc<Instance>) -> Arc<Self> {
        Arc::new(Self {
            until: AtomicU64::new(u64::MAX),
            part: Arc::downgrade(part),
        })
    }

    pub(crate) fn has_passed(&self, revision: u64) -> bool {
        self.until.load(Ordering::Acquire) <= revision
    }

    /// Returns whether the run was valid until now.
    pub(crate) fn set(&self, revision: u64) -> bool {
        self.until.fetch_min(revision, Ordering::AcqRel) == u64::MAX
    }
}

/// Runs by the address of their expiry.
type Runs = Map<usize, Arc<Expiry>>;

/// The runs that have read each key.
#[derive(Default)]
pub(crate) struct Index {
    columns: Map<Column, Map<Arc<str>, Runs>>,
    volatile: Runs,
}

impl Index {
    pub(crate) fn add(&mut self, reads: &Reads, expiry: &Arc<Expiry>) {
        let id = Arc::as_ptr(expiry).addr();
        if reads.is_volatile {
            self.volatile.insert(id, Arc::clone(expiry));
        }
        for (column, key) in reads.all() {
            let keys = self.columns.entry(column).or_default();
            let runs = keys.entry(Arc::clone(key)).or_default();
            runs.insert(id, Arc::clone(expiry));
        }
    }

    pub(crate) fn remove(&mut self, reads: &Reads, expiry: &Arc<Expiry>) {
        let id = Arc::as_ptr(expiry).addr();
        self.volatile.remove(&id);
        for (column, key) in reads.all() {
            if let Some(keys) = self.columns.get_mut(&column)
                && let Some(runs) = keys.get_mut(key)
                && runs.remove(&id).is_some()
                && runs.is_empty()
            {
                keys.remove(key);
            }
        }
    }

    /// Removes and returns the readers of these keys. A run can occur several times.
    pub(crate) fn take(&mut self, edits: &[(TableId, Arc<str>, Edit)]) -> Vec<Arc<Expiry>> {
        let mut taken = Vec::from_iter(std::mem::take(&mut self.volatile).into_values());
        for (table, key, edit) in edits {
            let scopes = match edit {
                Edit::Changed => &[Scope::Value, Scope::Entries][..],
                Edit::AddedOrRemoved => {
                    &[Scope::Value, Scope::Entries, Scope::Presence, Scope::Keys]
                }
            };
            for scope in scopes {
                let Some(keys) = self.columns.get_mut(&(*table, *scope)) else {
                    continue;
                };
                // A range was read by its prefix, so each prefix of the key is looked up, down to the empty one.
                let shortest = match scope {
                    Scope::Value | Scope::Presence => key.len(),
                    Scope::Entries | Scope::Keys => 0,
                };
                for read in (shortest..=key.len()).filter_map(|len| key.get(..len)) {
                    if let Some(runs) = keys.remove(read) {
                        taken.extend(runs.into_values());
                    }
                }
            }
        }
        taken
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.volatile.is_empty() && self.columns.values().all(Map::is_empty)
    }
}
