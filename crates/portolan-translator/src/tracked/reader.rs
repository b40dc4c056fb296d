use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use super::evaluation::Evaluation;
use super::reads::{Reads, Scope};
use super::rows::{Row, downcast};
use super::run::Use;
use super::tables::TableId;
use super::{Part, PartError, Table};

/// The access of a function to the model and to other parts. It records each call, so that the function runs again if the result
/// of a call changes.
pub struct Reader {
    evaluation: Rc<Evaluation>,
    reads: RefCell<Reads>,
    uses: RefCell<Vec<Use>>,
}

impl Reader {
    /// The value of a key. The function runs again if the key is added, changed or removed.
    #[must_use]
    pub fn get<V>(&self, table: Table<V>, key: &str) -> Option<&V>
    where
        V: PartialEq + Send + Sync + 'static,
    {
        Some(downcast(&*self.row(table.id(), Scope::Value, key)?.value))
    }

    /// Whether a key exists. The function runs again if the key is added or removed, but not if its value changes.
    #[must_use]
    pub fn contains<V>(&self, table: Table<V>, key: &str) -> bool
    where
        V: PartialEq + Send + Sync + 'static,
    {
        self.row(table.id(), Scope::Presence, key).is_some()
    }

    /// The entries whose keys start with `prefix`, sorted by key. The function runs again if such an entry is added, changed or
    /// removed.
    ///
    /// The prefix `""` selects all. End any other prefix with a separator: `"team"` also selects `"team-b/cart"`.
    pub fn entries<'a, V>(
        &'a self,
        table: Table<V>,
        prefix: &str,
    ) -> impl Iterator<Item = (&'a str, &'a V)> + use<'a, V>
    where
        V: PartialEq + Send + Sync + 'static,
    {
        self.record(table.id(), Scope::Entries, prefix.into());
        self.evaluation.tables.entries(table, prefix)
    }

    /// The keys that start with `prefix`, sorted. The function runs again if such a key is added or removed, but not if a value
    /// changes.
    pub fn keys<'a, V>(
        &'a self,
        table: Table<V>,
        prefix: &str,
    ) -> impl Iterator<Item = &'a str> + use<'a, V>
    where
        V: PartialEq + Send + Sync + 'static,
    {
        self.record(table.id(), Scope::Keys, prefix.into());
        let entries = self.evaluation.tables.entries(table, prefix);
        entries.map(|(key, _)| key)
    }

    /// Adds the resources of a part to the group, and those of the parts that it includes. A part that is included several
    /// times counts once.
    ///
    /// The caller does not run again when the part changes, and does not fail with it: the resources of a failed part keep their
    /// published version. If the caller's resources must not change without the part, call
    /// [`include_value`](Self::include_value) with `?`.
    ///
    /// Parts can include each other. The translation of a group fails if it has more than a million parts.
    pub fn include<T>(&self, part: Part<T>, key: &str)
    where
        T: PartialEq + Send + Sync + 'static,
    {
        let part = self.evaluation.graph.instance(part, key);
        self.uses.borrow_mut().push(Use { part, seen: None });
    }

    /// [Includes](Self::include) a part, and returns a clone of its value. The caller runs again if the value or the error
    /// changes, but not if only the resources of the part do.
    ///
    /// # Errors
    /// The part failed. You have two choices:
    ///
    /// - Pass the error on with `?`. The caller then fails too, and its resources keep their published version.
    /// - Handle it, for example with a route that answers 500. The group then has none of the part's resources. Do not simply
    ///   leave a route out: its requests would match a less specific route, which may lack its access rule.
    ///
    /// Parts that need each other's values all fail, whatever they return. Calls can be nested 64 deep; a deeper one can fail.
    pub fn include_value<T>(&self, part: Part<T>, key: &str) -> Result<T, PartError>
    where
        T: Clone + PartialEq + Send + Sync + 'static,
    {
        let part = self.evaluation.graph.instance(part, key);
        let outcome = self.evaluation.value_of(&part)?;
        let seen = Some(Arc::clone(&outcome));
        self.uses.borrow_mut().push(Use { part, seen });
        match &outcome.0 {
            Ok(value) => Ok(downcast::<T>(&**value).clone()),
            Err(error) => Err(error.clone()),
        }
    }

    pub(super) fn new(evaluation: Rc<Evaluation>) -> Self {
        Self {
            evaluation,
            reads: RefCell::default(),
            uses: RefCell::default(),
        }
    }

    pub(super) fn into_record(self) -> (Reads, Vec<Use>) {
        let mut reads = self.reads.into_inner();
        reads.compact();
        (reads, self.uses.into_inner())
    }

    fn row(&self, table: TableId, scope: Scope, key: &str) -> Option<&Row> {
        let row = self.evaluation.tables.rows(table).get(key);
        let key = row.map_or_else(|| key.into(), |row| Arc::clone(&row.key));
        self.record(table, scope, key);
        row
    }

    fn record(&self, table: TableId, scope: Scope, key: Arc<str>) {
        self.reads.borrow_mut().add(table, scope, key);
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}
