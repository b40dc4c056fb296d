//! The model of a tracked translator.

pub(super) mod edit;
pub(super) mod rows;

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, LazyLock};

use self::rows::{Edit, Rows, downcast};

/// The name and the value type of a table. Declare it as a constant. Two declarations with the same name and type are the
/// same table, so a library should start its names with a prefix.
pub struct Table<V> {
    name: &'static str,
    value: PhantomData<fn() -> V>,
}

pub(crate) type TableId = (&'static str, TypeId);

impl<V: PartialEq + Send + Sync + 'static> Table<V> {
    /// Declares a table. The comparison of its values must include each field that a function reads, and the values
    /// must not change in place, for example behind a mutex.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            value: PhantomData,
        }
    }

    pub(in crate::tracked) fn id(self) -> TableId {
        (self.name, TypeId::of::<V>())
    }
}

impl<V> Clone for Table<V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<V> Copy for Table<V> {}

impl<V> fmt::Debug for Table<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Table").field(&self.name).finish()
    }
}

/// The model of a [`Tracked`](super::Tracked) translator: sorted tables with text keys. A table that was never written is empty.
///
/// Clones share their entries, so a clone is cheap, and the publish loop finds the changed keys without comparing the other
/// values. A [`ModelSource`](crate::ModelSource) therefore keeps one value, edits the changed keys, and passes a clone to its feed.
/// A function for [`Polled`](crate::Polled) can instead build new tables in each call, and the loop then compares all values.
///
/// ```
/// use portolan_translator::tracked::{Table, Tables};
///
/// const PORTS: Table<u16> = Table::new("ports");
///
/// let mut model = Tables::new();
/// model.replace(PORTS, [("shop/cart", 80), ("shop/search", 81), ("mail/inbox", 25)]);
/// let before = model.clone();
/// model.remove(PORTS, "shop/search");
/// assert_eq!(Vec::from_iter(model.entries(PORTS, "shop/")), [("shop/cart", &80)]);
/// assert_eq!(before.get(PORTS, "shop/search"), Some(&81));
/// ```
#[derive(Clone, Default)]
pub struct Tables(BTreeMap<TableId, Rows>);

impl Tables {
    /// Creates a model whose tables are all empty.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the value of a key. A value that equals the present one is no change.
    pub fn insert<V>(&mut self, table: Table<V>, key: impl AsRef<str>, value: V)
    where
        V: PartialEq + Send + Sync + 'static,
    {
        let rows = self.0.entry(table.id()).or_default();
        rows.insert(key.as_ref(), value);
    }

    /// Removes a key, if it exists.
    pub fn remove<V>(&mut self, table: Table<V>, key: impl AsRef<str>)
    where
        V: PartialEq + Send + Sync + 'static,
    {
        self.0.entry(table.id()).or_default().remove(key.as_ref());
    }

    /// Replaces all entries of a table, for a model source that has only whole lists. Equal values are no change. Of several entries
    /// with one key, the last counts.
    pub fn replace<V, K>(&mut self, table: Table<V>, entries: impl IntoIterator<Item = (K, V)>)
    where
        V: PartialEq + Send + Sync + 'static,
        K: AsRef<str>,
    {
        let rows = self.0.entry(table.id()).or_default();
        let before = rows.clone();
        let mut removed: BTreeSet<&str> = before.range("").map(|row| &*row.key).collect();
        for (key, value) in entries {
            removed.remove(key.as_ref());
            rows.insert(key.as_ref(), value);
        }
        for key in removed {
            rows.remove(key);
        }
    }

    /// Replaces a table by that of another model, at a cost that does not depend on its size. Use it to combine model sources that fill
    /// different tables.
    pub fn copy_table<V>(&mut self, table: Table<V>, from: &Self)
    where
        V: PartialEq + Send + Sync + 'static,
    {
        self.0.insert(table.id(), from.rows(table.id()).clone());
    }

    /// The value of a key.
    #[must_use]
    pub fn get<V>(&self, table: Table<V>, key: &str) -> Option<&V>
    where
        V: PartialEq + Send + Sync + 'static,
    {
        Some(downcast(&*self.rows(table.id()).get(key)?.value))
    }

    /// The entries whose keys start with `prefix`, sorted by key. The prefix `""` selects all.
    pub fn entries<'a, V>(
        &'a self,
        table: Table<V>,
        prefix: &str,
    ) -> impl Iterator<Item = (&'a str, &'a V)> + use<'a, V>
    where
        V: PartialEq + Send + Sync + 'static,
    {
        let rows = self.rows(table.id()).range(prefix);
        rows.map(|row| (&*row.key, downcast(&*row.value)))
    }

    /// This model with the tables of `top` in place of its own.
    pub(in crate::tracked) fn below(&self, top: &Self) -> Self {
        let all = self.0.iter().chain(&top.0);
        Self(all.map(|(id, rows)| (*id, rows.clone())).collect())
    }

    pub(in crate::tracked) fn rows(&self, table: TableId) -> &Rows {
        static EMPTY: LazyLock<Rows> = LazyLock::new(Rows::default);
        self.0.get(&table).unwrap_or(&EMPTY)
    }

    pub(in crate::tracked) fn edits_since(&self, old: &Self) -> Vec<(TableId, Arc<str>, Edit)> {
        let mut edits = Vec::new();
        for &table in BTreeSet::from_iter(self.0.keys().chain(old.0.keys())) {
            let old_rows = old.rows(table);
            let new_rows = self.rows(table);
            if new_rows.is(old_rows) {
                continue;
            }
            for (key, edit) in new_rows.edits_since(old_rows) {
                edits.push((table, key, edit));
            }
        }
        edits
    }
}

/// Two models are equal if they have equal entries. Entries that clones share are not compared.
impl PartialEq for Tables {
    fn eq(&self, other: &Self) -> bool {
        self.edits_since(other).is_empty()
    }
}

/// Values can be private keys, so only the number of entries is written.
impl fmt::Debug for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sizes = self.0.iter().map(|((name, _), rows)| (name, rows.len()));
        f.debug_map().entries(sizes).finish()
    }
}
