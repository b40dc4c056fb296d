use std::sync::Arc;

use portolan_core::TypeUrl;
use portolan_core::internal::ValueId;

use super::composite::Composite;
use super::memo::Memo;
use super::table::Table;

/// A table with its combined snapshots. Streams with equal tables share this value.
#[derive(Debug)]
pub(super) struct Routes {
    table: Table,
    /// All parts in use, sorted.
    used: Box<[usize]>,
    /// By index of the part.
    foreign_types: Vec<Arc<Vec<TypeUrl>>>,
    composites: Memo<Box<[Option<ValueId>]>, Composite>,
}

impl Routes {
    pub(super) fn new(table: Table) -> Self {
        let parts = table.types.values().chain([&table.others]);
        let mut used: Vec<_> = parts.flatten().copied().collect();
        used.sort_unstable();
        used.dedup();
        let mut foreign_types = Vec::new();
        for part in 0..=used.last().copied().unwrap_or_default() {
            let foreign = table
                .types
                .iter()
                .filter(|(_, parts)| !parts.contains(&part));
            foreign_types.push(Arc::new(foreign.map(|(url, _)| url.clone()).collect()));
        }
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

    /// The types whose explicit route excludes this part.
    pub(super) fn foreign_types(&self, part: usize) -> Option<&Arc<Vec<TypeUrl>>> {
        self.foreign_types.get(part)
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
