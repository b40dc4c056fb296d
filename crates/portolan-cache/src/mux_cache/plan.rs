use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use portolan_core::{Node, Peer, TypeUrl};

use super::memo::Memo;
use super::routes::Routes;
use super::table::Table;

/// Identifies a part of a [`MuxCache`](super::MuxCache). Returned by [`MuxCacheBuilder::part`](super::MuxCacheBuilder::part).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartId(pub(super) usize);

/// Chooses the part that serves a type, by node.
pub(super) type Choose = dyn Fn(&Node, &Peer, &TypeUrl) -> Option<PartId> + Send + Sync;

/// Types whose part is chosen by node.
#[derive(Default)]
pub(super) struct Chosen {
    pub(super) types: BTreeSet<TypeUrl>,
    pub(super) choose: Option<Box<Choose>>,
}

/// Determines the routes of each stream.
#[derive(Debug)]
pub(super) struct Plan {
    /// The routes that do not depend on the node.
    table: Table,
    chosen: Chosen,
    parts: usize,
    made: Memo<Table, Routes>,
}

impl Plan {
    pub(super) fn new(table: Table, mut chosen: Chosen, parts: usize) -> Self {
        chosen.types.retain(|url| !table.types.contains_key(url));
        Self {
            table,
            chosen,
            parts,
            made: Memo::keeping(1),
        }
    }

    /// The routes of a stream. Streams with equal routes share one value.
    pub(super) fn routes(&self, node: &Node, peer: &Peer) -> Arc<Routes> {
        let mut table = self.table.clone();
        if let Some(choose) = &self.chosen.choose {
            for url in &self.chosen.types {
                let part = choose(node, peer, url).filter(|part| part.0 < self.parts);
                let part = part.into_iter().map(|part| part.0);
                table.types.insert(url.clone(), part.collect());
            }
        }
        match self.made.get(&table) {
            Some(known) => known,
            None => self.made.put(&table, Arc::new(Routes::new(table.clone()))),
        }
    }
}

impl fmt::Debug for Chosen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chosen")
            .field("types", &self.types)
            .finish_non_exhaustive()
    }
}
