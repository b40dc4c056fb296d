use std::collections::HashMap;
use std::sync::Arc;

use super::{NodeStatus, Slot, StatusRegistry};

/// A value of your own for each connected node, for example its row in a table.
///
/// [`update`](Self::update) copies only the status of nodes that changed. For repeated reads of a large fleet, it
/// therefore costs a fraction of [`StatusRegistry::nodes`].
///
/// ```
/// use portolan_server::{NodeSummaries, XdsServer};
///
/// fn count_subscriptions(xds: &XdsServer, summaries: &mut NodeSummaries<usize>) -> usize {
///     summaries.update(xds.status(), |node| node.types().count()).sum()
/// }
/// ```
#[derive(Debug)]
pub struct NodeSummaries<T>(HashMap<Revision, Box<T>>);

impl<T> NodeSummaries<T> {
    /// Calls `summarize` for the nodes that connected or changed since the last update. Returns the values of all
    /// connected nodes, in no particular order.
    pub fn update(
        &mut self,
        status: &StatusRegistry,
        mut summarize: impl FnMut(&NodeStatus) -> T,
    ) -> impl Iterator<Item = &T> {
        let mut current = HashMap::with_capacity(self.0.len());
        let mut changed = Vec::new();
        status.index.for_each(|slots| {
            let revision = Revision::of(slots);
            match self.0.remove_entry(&revision) {
                Some(unchanged) => current.extend([unchanged]),
                None => changed.push((revision, slots.to_vec())),
            }
        });
        self.0 = current;
        self.0
            .extend(changed.into_iter().filter_map(|(revision, slots)| {
                Some((revision, Box::new(summarize(&NodeStatus::of(&slots)?))))
            }));
        self.0.values().map(Box::as_ref)
    }
}

impl<T> Default for NodeSummaries<T> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

/// Identifies a node and its status. Streams are only added at the end, so the last one and their number determine all.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Revision {
    last_stream: Option<u64>,
    streams: usize,
    updates: usize,
}

impl Revision {
    fn of(slots: &[Arc<Slot>]) -> Self {
        Self {
            last_stream: slots.last().map(|slot| slot.info.id()),
            streams: slots.len(),
            updates: slots
                .iter()
                .map(|slot| slot.updates())
                .fold(0, usize::wrapping_add),
        }
    }
}
