//! Decides whether the status of a part describes the newest row with its key.
//!
//! Say revision 7 edits the row `shop`. Until each affected group has translated 7, the status of the part `shop` can have the ACKs of
//! the row before. So the loop lists the key before a job can read the new model, and the watch skips a listed key. When the loop has
//! *attempted* 7 in all groups, the watch computes the status. If the list still has 7 for the key afterwards, no job has read a
//! newer row in the meantime, and the watch unlists the key.

use std::sync::{Arc, Mutex, Weak};

use portolan_core::internal::lock;
use tokio::sync::Notify;

use crate::tracked::tables::TableId;
use crate::tracked::tables::rows::{Edit, Row, Rows};
use crate::tracked::{Map, Tables};

/// The loop's side of all watches with rows.
#[derive(Default)]
pub(crate) struct RowWatches {
    state: Mutex<EditState>,
    /// Wakes the loop for a new watch.
    added: Notify,
}

/// `attempted` and `awaited` are at most `revision`.
#[derive(Default)]
struct EditState {
    tables: Tables,
    revision: u64,
    watches: Vec<Weak<EditedRows>>,
    /// The newest revision that a watch waits for.
    awaited: u64,
    /// Each group has ended a job for its changes up to this revision. It advances only while a watch waits.
    attempted: u64,
}

impl RowWatches {
    /// Starts a watch. All present rows count as edited, because the loop may not have translated them.
    pub(crate) fn add(&self, table: TableId) -> Arc<EditedRows> {
        let mut state = lock(&self.state);
        let rows = state.tables.rows(table).clone();
        let keys = rows.range("").map(|row| Arc::clone(&row.key));
        let edited_at = keys.map(|key| (key, state.revision)).collect();
        let watch = Arc::new(EditedRows {
            table,
            started_at: state.revision,
            list: Mutex::new(RowEdits { rows, edited_at }),
        });
        state.watches.retain(|known| known.strong_count() > 0);
        state.watches.push(Arc::downgrade(&watch));
        state.awaited = state.revision;
        drop(state);
        self.added.notify_one();
        watch
    }

    /// Takes a newer model, which no job has yet. `edits` has its differences from the last one, and is empty for the first one.
    pub(crate) fn advance(
        &self,
        tables: &Tables,
        revision: u64,
        edits: &[(TableId, Arc<str>, Edit)],
    ) {
        let mut state = lock(&self.state);
        let is_first = state.revision == 0;
        state.revision = revision;
        let old_tables = std::mem::replace(&mut state.tables, tables.clone());
        let watches = Vec::from_iter(state.watches.iter().filter_map(Weak::upgrade));
        for watch in watches {
            let rows = tables.rows(watch.table);
            let keys = if is_first {
                Vec::from_iter(rows.range("").map(|row| &row.key))
            } else {
                let own = edits.iter().filter(|(table, ..)| *table == watch.table);
                own.map(|(_, key, _)| key).collect()
            };
            if !keys.is_empty() {
                state.awaited = revision;
            }
            let mut list = lock(&watch.list);
            list.rows = rows.clone();
            for key in keys {
                list.edited_at.insert(Arc::clone(key), revision);
            }
        }
        // The old rows are values of the user, so they are dropped after the locks.
        drop(state);
        drop(old_tables);
    }

    pub(crate) async fn watch_added(&self) {
        self.added.notified().await;
    }

    /// Whether a watch waits for a newer revision than the attempted one.
    pub(crate) fn are_waiting(&self) -> bool {
        let state = lock(&self.state);
        state.attempted < state.awaited
    }

    pub(crate) fn attempted(&self) -> u64 {
        lock(&self.state).attempted
    }

    pub(crate) fn set_attempted(&self, revision: u64) {
        lock(&self.state).attempted = revision;
    }
}

/// The newest rows of one watch, and the keys whose edits it has not reported.
pub(crate) struct EditedRows {
    table: TableId,
    /// The watch does not know which keys were deleted up to this revision.
    started_at: u64,
    list: Mutex<RowEdits>,
}

struct RowEdits {
    rows: Rows,
    /// The revision of the last edit. Only the reader of the watch removes entries.
    edited_at: Map<Arc<str>, u64>,
}

/// A key at one moment.
pub(crate) struct Reading {
    pub(crate) row: Option<Row>,
    /// `None` if the key is not listed.
    pub(crate) edited_at: Option<u64>,
}

impl EditedRows {
    /// The listed keys whose last edits the loop has attempted.
    pub(crate) fn keys_through(&self, attempted: u64) -> Vec<Arc<str>> {
        let mut list = lock(&self.list);
        // The first model lists all keys, and a walk costs the capacity.
        list.edited_at.shrink_to_fit();
        let ready = list.edited_at.iter().filter(|(_, at)| **at <= attempted);
        ready.map(|(key, _)| Arc::clone(key)).collect()
    }

    /// `None` if the loop has yet to attempt the row. The key is then listed.
    pub(crate) fn read(&self, key: &Arc<str>, attempted: u64) -> Option<Reading> {
        let mut list = lock(&self.list);
        if attempted < self.started_at {
            let entry = list.edited_at.entry(Arc::clone(key));
            entry.or_insert(self.started_at);
        }
        let edited_at = list.edited_at.get(key).copied();
        if edited_at.is_some_and(|at| at > attempted) {
            return None;
        }
        let row = list.rows.get(key).cloned();
        Some(Reading { row, edited_at })
    }

    /// Unlists a key, unless it was edited after the reading. Returns whether the reading is still the newest.
    pub(crate) fn finish(&self, key: &str, reading: &Reading) -> bool {
        let mut list = lock(&self.list);
        if list.edited_at.get(key).copied() != reading.edited_at {
            return false;
        }
        list.edited_at.remove(key);
        true
    }
}
