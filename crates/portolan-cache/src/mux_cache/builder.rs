use std::sync::Arc;

use portolan_core::{Node, Peer, Source, TypeUrl};

use super::MuxCache;
use super::clashes::{ClashObserver, Clashes};
use super::merged::Unions;
use super::part_queue::PartQueue;
use super::plan::{Chosen, PartId, Plan};
use super::shared::Shared;
use super::table::{Parts, Table};

/// Builds a [`MuxCache`] from its parts, with routes that assign types to parts.
///
/// A new route replaces an earlier one for the same type. Types without a route use the parts of
/// [`otherwise`](Self::otherwise). Do not use a [`PartId`] of another cache: it may refer to the wrong part or to none.
#[derive(Debug)]
#[must_use]
pub struct MuxCacheBuilder {
    parts: Vec<(Box<str>, Arc<dyn Source>)>,
    table: Table,
    chosen: Chosen,
    observers: Vec<Arc<dyn ClashObserver>>,
}

impl MuxCacheBuilder {
    pub(super) fn new() -> Self {
        Self {
            parts: Vec::new(),
            table: Table::default(),
            chosen: Chosen::default(),
            observers: Vec::new(),
        }
    }

    /// Adds a part. Its name is only used to report clashes.
    pub fn part(&mut self, name: &str, source: Arc<dyn Source>) -> PartId {
        self.parts.push((name.into(), source));
        PartId(self.parts.len() - 1)
    }

    /// Assigns a type to these parts. If there are several, the type is their union, and the first part takes
    /// precedence. Without parts, the type is not served.
    pub fn route(
        &mut self,
        type_url: impl Into<TypeUrl>,
        parts: impl IntoIterator<Item = PartId>,
    ) -> &mut Self {
        let parts = self.known(parts);
        self.table.types.insert(type_url.into(), parts);
        self
    }

    /// Chooses the part for these types by node or peer. The function runs once for each stream. If it returns `None`,
    /// the type is not served on this stream.
    ///
    /// A second call replaces the first one. A [`route`](Self::route) takes precedence. `choose` runs without a lock.
    /// If it panics, the stream is not opened.
    pub fn route_by(
        &mut self,
        types: impl IntoIterator<Item = TypeUrl>,
        choose: impl Fn(&Node, &Peer, &TypeUrl) -> Option<PartId> + Send + Sync + 'static,
    ) -> &mut Self {
        self.chosen = Chosen {
            types: types.into_iter().collect(),
            choose: Some(Box::new(choose)),
        };
        self
    }

    /// Sets the parts for all types without a route. Several parts form a union. Default: none.
    pub fn otherwise(&mut self, parts: impl IntoIterator<Item = PartId>) -> &mut Self {
        self.table.others = self.known(parts);
        self
    }

    /// Adds an observer for clashes. Default: none.
    pub fn observe_clashes(&mut self, observer: Arc<dyn ClashObserver>) -> &mut Self {
        self.observers.push(observer);
        self
    }

    /// Builds the cache.
    #[must_use]
    pub fn build(self) -> MuxCache {
        let (names, sources): (Vec<_>, Vec<_>) = self.parts.into_iter().unzip();
        let queue = Arc::new(PartQueue::of(sources.len()));
        MuxCache {
            shared: Arc::new(Shared {
                plan: Plan::new(self.table, self.chosen, sources.len()),
                clashes: Clashes::new(self.observers, names.clone().into()),
                names: names.into(),
                sources: sources.into(),
                queue,
                unions: Unions::default(),
            }),
        }
    }

    /// Removes unknown parts and duplicates.
    fn known(&self, parts: impl IntoIterator<Item = PartId>) -> Parts {
        let mut known = Vec::new();
        for PartId(part) in parts {
            if part < self.parts.len() && !known.contains(&part) {
                known.push(part);
            }
        }
        known.into()
    }
}
