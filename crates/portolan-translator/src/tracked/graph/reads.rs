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

/// Runs by the key or prefix that they have read.
type Readers = Map<Column, Map<Arc<str>, Runs>>;

/// The runs that have read each key. A read is in one of the two maps until its run is dropped.
#[derive(Default)]
pub(crate) struct Index {
    watched: Readers,
    /// The reads that a newer model has outdated. Further edits of their keys need not visit them, but still affect their parts.
    outdated: Readers,
    volatile: Runs,
}

impl Index {
    pub(crate) fn add(&mut self, reads: &Reads, expiry: &Arc<Expiry>) {
        if reads.is_volatile {
            let id = Arc::as_ptr(expiry).addr();
            self.volatile.insert(id, Arc::clone(expiry));
        }
        insert_reads(&mut self.watched, reads, expiry);
    }

    /// Adds a run that is outdated already.
    pub(crate) fn add_outdated(&mut self, reads: &Reads, expiry: &Arc<Expiry>) {
        insert_reads(&mut self.outdated, reads, expiry);
    }

    pub(crate) fn remove(&mut self, reads: &Reads, expiry: &Arc<Expiry>) {
        let id = Arc::as_ptr(expiry).addr();
        self.volatile.remove(&id);
        for (column, key) in reads.all() {
            if !remove_read(&mut self.watched, column, key, id) {
                remove_read(&mut self.outdated, column, key, id);
            }
        }
    }

    /// Stops watching these keys, and returns their readers. A run can occur several times.
    pub(crate) fn take(&mut self, edits: &[(TableId, Arc<str>, Edit)]) -> Vec<Arc<Expiry>> {
        let mut taken = Vec::from_iter(std::mem::take(&mut self.volatile).into_values());
        for (table, key, edit) in edits {
            for scope in scopes_changed_by(edit) {
                let column = (*table, *scope);
                let Some(keys) = self.watched.get_mut(&column) else {
                    continue;
                };
                for read in reads_covering(*scope, key) {
                    if let Some((read, runs)) = keys.remove_entry(read) {
                        taken.extend(runs.values().cloned());
                        let outdated = self.outdated.entry(column).or_default();
                        outdated.entry(read).or_default().extend(runs);
                    }
                }
            }
        }
        taken
    }

    /// The readers of these keys, whether their runs are outdated or not. A run can occur several times.
    pub(crate) fn readers_of(&self, edits: &[(TableId, Arc<str>, Edit)]) -> Vec<Arc<Expiry>> {
        let mut found = Vec::new();
        for (table, key, edit) in edits {
            for scope in scopes_changed_by(edit) {
                let columns = [&self.watched, &self.outdated].map(|all| all.get(&(*table, *scope)));
                for keys in columns.into_iter().flatten() {
                    let runs = reads_covering(*scope, key).filter_map(|read| keys.get(read));
                    found.extend(runs.flat_map(Runs::values).cloned());
                }
            }
        }
        found
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        let mut columns = self.watched.values().chain(self.outdated.values());
        self.volatile.is_empty() && columns.all(Map::is_empty)
    }
}

fn insert_reads(readers: &mut Readers, reads: &Reads, expiry: &Arc<Expiry>) {
    let id = Arc::as_ptr(expiry).addr();
    for (column, key) in reads.all() {
        let keys = readers.entry(column).or_default();
        let runs = keys.entry(Arc::clone(key)).or_default();
        runs.insert(id, Arc::clone(expiry));
    }
}

/// Returns whether `readers` had the read.
fn remove_read(readers: &mut Readers, column: Column, key: &str, id: usize) -> bool {
    let Some(keys) = readers.get_mut(&column) else {
        return false;
    };
    let Some(runs) = keys.get_mut(key) else {
        return false;
    };
    let was_present = runs.remove(&id).is_some();
    if runs.is_empty() {
        keys.remove(key);
    }
    was_present
}

fn scopes_changed_by(edit: &Edit) -> &'static [Scope] {
    match edit {
        Edit::Changed => &[Scope::Value, Scope::Entries],
        Edit::AddedOrRemoved => &[Scope::Value, Scope::Entries, Scope::Presence, Scope::Keys],
    }
}

/// The reads whose result includes a key. A range was read by its prefix, so each prefix of the key counts, down to the empty one.
fn reads_covering(scope: Scope, key: &str) -> impl Iterator<Item = &str> {
    let shortest = match scope {
        Scope::Value | Scope::Presence => key.len(),
        Scope::Entries | Scope::Keys => 0,
    };
    (shortest..=key.len()).filter_map(|len| key.get(..len))
}
