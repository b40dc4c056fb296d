use std::sync::Arc;
use std::time::SystemTime;

use super::{Index, NodeStatus, Slot, StatusRegistry};

/// A value of your own for each connected node, for example its row in a table.
///
/// [`update`](Self::update) copies only the status of nodes that changed. For repeated reads of a large fleet, it
/// therefore costs a fraction of [`StatusRegistry::nodes`].
///
/// ```
/// use portolan_server::internal::NodeSummaries;
/// use portolan_server::XdsServer;
///
/// fn count_subscriptions(xds: &XdsServer, summaries: &mut NodeSummaries<usize>) -> usize {
///     summaries.update(xds.status(), |node| node.types().count()).sum()
/// }
/// ```
#[derive(Debug)]
pub struct NodeSummaries<T>(Vec<Summary<T>>);

#[derive(Debug)]
struct Summary<T> {
    id: Arc<str>,
    revision: Revision,
    /// `None` during an update, if the node changed.
    value: Option<T>,
}

impl<T> NodeSummaries<T> {
    /// Calls `summarize` for the nodes that connected or changed since the last update. Returns the values of all
    /// connected nodes, ordered by id.
    pub fn update(
        &mut self,
        status: &StatusRegistry,
        mut summarize: impl FnMut(&NodeStatus) -> T,
    ) -> impl Iterator<Item = &T> {
        let changed = self.compare(status);
        let outdated = self.0.iter_mut().filter(|node| node.value.is_none());
        let mut rest = &changed[..];
        for node in outdated {
            let slots = rest.split_off(..node.revision.streams);
            let current = slots.and_then(|slots| NodeStatus::of(slots, &status.index));
            node.value = current.as_ref().map(&mut summarize);
        }
        self.0.iter().filter_map(|node| node.value.as_ref())
    }

    /// Lists the current nodes with their unchanged values. Returns the streams of the other nodes.
    fn compare(&mut self, status: &StatusRegistry) -> Vec<Arc<Slot>> {
        // The outdated values are dropped without the lock.
        let mut previous = std::mem::take(&mut self.0);
        let mut previous = previous.iter_mut().peekable();
        let nodes = status.index.lock();
        let mut changed = Vec::new();
        // Each node is a cache miss, and the misses only overlap in a short loop.
        let revisions: Vec<_> = nodes
            .values()
            .map(|slots| Revision::of(slots, &status.index))
            .collect();
        self.0.reserve_exact(nodes.len());
        for ((id, slots), revision) in nodes.iter().zip(revisions) {
            while previous
                .next_if(|old| !Arc::ptr_eq(&old.id, id) && old.id <= *id)
                .is_some()
            {}
            let old = previous.next_if(|old| Arc::ptr_eq(&old.id, id));
            let value = old.and_then(|old| old.value.take_if(|_| old.revision == revision));
            if value.is_none() {
                changed.extend_from_slice(slots);
            }
            self.0.push(Summary {
                id: Arc::clone(id),
                revision,
                value,
            });
        }
        changed
    }
}

impl<T> Default for NodeSummaries<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

/// Identifies the status of a node. Streams are only added at the end, so the last one and their number determine all.
#[derive(Debug, PartialEq, Eq)]
struct Revision {
    last_stream: Option<u64>,
    streams: usize,
    updates: usize,
    /// The sum of the settled generations, which also rise without an update by the stream.
    settled: u64,
    /// A loss also ends without an update, when its time is over.
    lost_since: Option<SystemTime>,
}

impl Revision {
    fn of(slots: &[Arc<Slot>], index: &Index) -> Self {
        Self {
            lost_since: index.lost_stream(slots).map(|(_, since)| since),
            last_stream: slots.last().map(|slot| slot.info.id()),
            streams: slots.len(),
            updates: slots
                .iter()
                .map(|slot| slot.updates())
                .fold(0, usize::wrapping_add),
            settled: slots
                .iter()
                .filter_map(|slot| Some(slot.info.idle_progress()?.settled()?.1.generation().get()))
                .fold(0, u64::wrapping_add),
        }
    }
}
