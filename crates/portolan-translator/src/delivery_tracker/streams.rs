//! The open streams of one group, by their ids and by their nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use portolan_core::{Delivery, Settlement, ViewId};

use super::reply::StreamState;
use super::wait::backlog::Backlog;
use super::wait::latest_nacks::LatestNacks;
use super::wait::outcome::{NodeOutcome, Rejection};
use super::wait::target::Target;

#[derive(Debug, Default)]
pub(crate) struct Streams {
    by_id: BTreeMap<ViewId, Stream>,
    /// A node without streams has no entry.
    by_node: BTreeMap<Arc<str>, Vec<ViewId>>,
}

impl Streams {
    pub(crate) fn open(&mut self, id: ViewId, node: &str) {
        // The streams of a node share one copy of its id.
        let node = match self.by_node.get_key_value(node) {
            Some((known, _)) => Arc::clone(known),
            None => Arc::from(node),
        };
        self.by_node.entry(Arc::clone(&node)).or_default().push(id);
        let stream = Stream {
            state: StreamState::new(node),
            backlog: Backlog::default(),
            latest_nacks: LatestNacks::default(),
        };
        self.by_id.insert(id, stream);
    }

    pub(crate) fn remove(&mut self, id: ViewId) -> Option<StreamState> {
        let state = self.by_id.remove(&id)?.state;
        if let Some(ids) = self.by_node.get_mut(state.node()) {
            ids.retain(|open| *open != id);
            if ids.is_empty() {
                self.by_node.remove(state.node());
            }
        }
        Some(state)
    }

    pub(crate) fn get(&self, id: ViewId) -> Option<&Stream> {
        self.by_id.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: ViewId) -> Option<&mut Stream> {
        self.by_id.get_mut(&id)
    }

    /// The connected nodes, each with its streams.
    pub(crate) fn nodes(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Vec<ViewId>)> {
        self.by_node.iter()
    }

    /// The streams of a node. `None` if it is not connected.
    pub(crate) fn of_node(&self, node: &str) -> Option<&[ViewId]> {
        self.by_node.get(node).map(Vec::as_slice)
    }

    pub(crate) fn has_node(&self, node: &str) -> bool {
        self.by_node.contains_key(node)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }
}

#[derive(Debug)]
pub(crate) struct Stream {
    /// This outlives the stream, for the status of parts.
    pub(crate) state: StreamState,
    /// Only waits need the backlog, and only while the stream is open.
    pub(crate) backlog: Backlog,
    /// For a source that passes no records on.
    latest_nacks: LatestNacks,
}

impl Stream {
    pub(crate) fn acked(&mut self, delivery: &Delivery<'_>) {
        self.backlog.answered(delivery, None);
        self.state.acked(delivery.type_url);
        self.latest_nacks.acked(delivery.type_url);
    }

    pub(crate) fn nacked(&mut self, delivery: &Delivery<'_>, rejection: Rejection) {
        self.backlog.answered(delivery, Some(rejection.clone()));
        self.state.nacked(rejection.clone(), delivery.generation);
        self.latest_nacks.nacked(rejection);
    }

    pub(crate) fn settled(&mut self, settlement: Settlement) {
        self.state.settled(settlement);
        self.backlog.settled(settlement);
        if !settlement.is_rejecting() {
            self.latest_nacks.clear();
        }
    }

    /// The outcome of a publication. `None` until the stream has answered it or a newer one.
    pub(crate) fn outcome(&self, target: &Target) -> Option<NodeOutcome> {
        let Some(settlement) = self.state.progress().settled_on(target.generation) else {
            return self.backlog.outcome(target);
        };
        let mut rejections = Vec::new();
        if settlement.is_rejecting() {
            rejections = self.backlog.rejections();
            if rejections.is_empty() {
                rejections = self.latest_nacks.still_applying();
            }
        }
        let outcome = if settlement.generation() > target.generation {
            NodeOutcome::Superseded {
                by: settlement.generation(),
                rejections,
            }
        } else if settlement.is_rejecting() {
            NodeOutcome::Nacked { rejections }
        } else {
            NodeOutcome::Acked
        };
        Some(outcome)
    }
}
