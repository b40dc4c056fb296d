//! The nodes that lack a kind of stream, so that the ACKs on their other streams do not cover a publication.

use std::sync::{Arc, Mutex};

use portolan_core::internal::{NodeStreams, StreamKind, lock};
use tokio::time::Instant;

/// All groups of a tracker share one value, because a group is deleted with its last stream. It is locked after a group.
#[derive(Clone, Debug)]
pub(crate) struct LostStreams {
    kinds: Arc<Mutex<NodeStreams>>,
    epoch: Instant,
}

impl LostStreams {
    pub(crate) fn new() -> Self {
        Self {
            kinds: Arc::default(),
            epoch: Instant::now(),
        }
    }

    pub(crate) fn opened(&self, node: &str, kind: &StreamKind) {
        lock(&self.kinds).opened(node, kind);
    }

    pub(crate) fn closed(&self, node: &str, kind: &StreamKind, is_needed: bool) {
        lock(&self.kinds).closed(node, kind, is_needed, self.epoch.elapsed());
    }

    pub(crate) fn contains(&self, node: &str) -> bool {
        lock(&self.kinds).lost(node, self.epoch.elapsed()).is_some()
    }
}
