use std::sync::Arc;

use portolan_core::TypeUrl;
use portolan_core::internal::{ForeignTypes, ValueId};

use super::composite::Composite;
use super::memo::Memo;
use super::table::Table;

/// A table with its combined snapshots. Streams with equal tables share this value.
#[derive(Debug)]
pub(super) struct Routes {
    table: Table,
    /// All parts in use, sorted.
    used: Box<[usize]>,
    /// By index of the part, the types that only other parts serve. A NACK of such a type does not fail the waits of this part.
    foreign_types: Vec<Option<Arc<ForeignTypes>>>,
    composites: Memo<Box<[Option<ValueId>]>, Composite>,
}

impl Routes {
    pub(super) fn new(table: Table) -> Self {
        let parts = table.types.values().chain([&table.others]);
        let mut used: Vec<_> = parts.flatten().copied().collect();
        used.sort_unstable();
        used.dedup();
        let all_parts = 0..=used.last().copied().unwrap_or_default();
        let foreign_types = all_parts.map(|part| foreign_types(&table, part)).collect();
        Self {
            table,
            used: used.into(),
            foreign_types,
            composites: Memo::keeping(1),
        }
    }

    pub(super) fn table(&self) -> &Table {
        &self.table
    }

    pub(super) fn used(&self) -> &[usize] {
        &self.used
    }

    /// The parts that serve a type.
    pub(super) fn parts(&self, type_url: &TypeUrl) -> &[usize] {
        self.table.types.get(type_url).unwrap_or(&self.table.others)
    }

    pub(super) fn foreign_types(&self, part: usize) -> Option<&Arc<ForeignTypes>> {
        self.foreign_types.get(part)?.as_ref()
    }

    /// The combined snapshot for these values of the parts. If no stream uses it yet, `make` creates it from the last
    /// requested one.
    pub(super) fn composite(
        &self,
        values: Box<[Option<ValueId>]>,
        make: impl FnOnce(Option<&Composite>) -> Composite,
    ) -> Arc<Composite> {
        if let Some(known) = self.composites.get(&values) {
            return known;
        }
        let last = self.composites.last();
        let made = make(last.as_deref());
        self.composites.put(&values, Arc::new(made))
    }
}

/// `None` if there are none, because each load of each stream changes the count of the shared `Arc`.
fn foreign_types(table: &Table, part: usize) -> Option<Arc<ForeignTypes>> {
    // A type that no part serves is not foreign by default: a wait must not succeed although the client gets none of it.
    let by_default = !table.others.is_empty() && !table.others.contains(&part);
    let mut exceptions = Vec::new();
    for (url, parts) in &table.types {
        let is_foreign = !parts.contains(&part);
        if is_foreign != by_default {
            exceptions.push(url.clone());
        }
    }
    let has_any = by_default || !exceptions.is_empty();
    has_any.then(|| {
        Arc::new(ForeignTypes {
            by_default,
            exceptions,
        })
    })
}
