//! Notices a restart, after which the connected nodes are not the whole fleet yet.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Envoy's longest pause before a reconnect. The documentation of `WaitScope` and `Publisher::wait` states this time.
const RECONNECT_TIME: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Restart {
    first_stream: OnceLock<Instant>,
    /// Whether a node has resumed from another process.
    has_resumed_node: AtomicBool,
}

impl Restart {
    pub(super) fn note_stream(&self) {
        self.first_stream.get_or_init(Instant::now);
    }

    pub(super) fn note_resumed_node(&self) {
        self.has_resumed_node.store(true, Ordering::Relaxed);
    }

    /// When all nodes of the previous process have had their time to reconnect. `None` without a sign of such a process.
    pub(super) fn reconnects_end(&self) -> Option<Instant> {
        let end = *self.first_stream.get()? + RECONNECT_TIME;
        self.has_resumed_node.load(Ordering::Relaxed).then_some(end)
    }
}
