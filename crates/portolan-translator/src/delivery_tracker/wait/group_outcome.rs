//! The result of a wait for the nodes of one group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::{Name, TypeUrl};

use super::outcome::NodeOutcome;

/// Sorted resources.
type Removals = Arc<[(TypeUrl, Name)]>;

#[derive(Clone, Debug, Default)]
pub(crate) struct GroupOutcome {
    pub(crate) nodes: BTreeMap<Arc<str>, NodeOutcome>,
    pub(crate) delayed_removals: RemovalsByNode,
}

/// The nodes that are pending only for delayed removals.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemovalsByNode {
    by_node: BTreeMap<Arc<str>, Removals>,
    /// Most nodes of a fleet have the same removals, and share one list.
    distinct: BTreeSet<Removals>,
}

impl RemovalsByNode {
    pub(super) fn insert(&mut self, node: &Arc<str>, mut removals: Vec<(TypeUrl, Name)>) {
        removals.sort();
        removals.dedup();
        let shared = match self.distinct.get(removals.as_slice()) {
            Some(shared) => Arc::clone(shared),
            None => Removals::from(removals),
        };
        self.distinct.insert(Arc::clone(&shared));
        self.by_node.insert(Arc::clone(node), shared);
    }

    pub(crate) fn of_node(&self, node: &str) -> &[(TypeUrl, Name)] {
        self.by_node.get(node).map_or(&[], |removals| removals)
    }
}
