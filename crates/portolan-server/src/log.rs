//! Log lines that every client can cause, and their limits.

use std::hash::Hash;
use std::sync::Mutex;

use portolan_core::internal::lock;
use portolan_core::{LogLimit, Peer};
use portolan_engine::{Event, RemovalDelayEnd};
use tokio::time::Instant;

use crate::CloseReason;
use crate::grpc_status::Rejection;

/// Writes one kind of line at most ten times per second, and once per minute for each cause. Clients can reconnect as
/// often as they want.
#[derive(Debug)]
pub(crate) struct Limited {
    start: Instant,
    limit: Mutex<LogLimit>,
}

/// The limited lines of a server.
#[derive(Debug, Default)]
pub(crate) struct ClientLog {
    connected: Limited,
    denied: Limited,
    events: [Limited; EVENT_KINDS],
}

/// The number of events with a line of level INFO or WARN.
const EVENT_KINDS: usize = 10;

impl ClientLog {
    /// A node has opened its first stream.
    pub(crate) fn connected(&self, node: &str) {
        self.connected.write(node, |suppressed| {
            tracing::info!(suppressed, "node connected")
        });
    }

    /// The server closed a stream because of its client. Otherwise an operator would see only that a client has no
    /// configuration.
    pub(crate) fn denied(&self, peer: &Peer, reason: &CloseReason) {
        let status = reason.status();
        let reason = reason.name();
        let code = status.code();
        let text = status.message();
        let address = peer.address().map(|address| address.ip());
        self.denied.write((address, text), |suppressed| {
            tracing::warn!(reason, ?code, text, suppressed, "client denied")
        });
    }

    /// Writes the line of a stream's event. Lines of level DEBUG have no limit.
    pub(crate) fn event(&self, node: &str, event: &Event, line: impl FnOnce(u64)) {
        let (kind, type_url, detail): (_, _, Option<&str>) = match event {
            Event::Nacked {
                type_url, message, ..
            } => (0, type_url, Some(message)),
            Event::Resent { type_url, .. } => (1, type_url, None),
            Event::WildcardDropped { type_url } => (2, type_url, None),
            Event::UnsupportedVariant { type_url, .. } => (3, type_url, None),
            Event::Oversized { type_url, .. } => (4, type_url, None),
            // A client can invent any number of types.
            Event::UnregisteredType { .. } => return self.events[5].write(node, line),
            Event::EmptyClusters {
                type_url, names, ..
            } => (6, type_url, names.first().map(|name| &**name)),
            Event::SteppedAside {
                type_url,
                name,
                reason,
                ..
            } => {
                let cause = (node, type_url.as_str(), name, reason.as_str());
                return self.events[7].write(cause, line);
            }
            Event::RemovalDelayEnded {
                type_url,
                names,
                reason: RemovalDelayEnd::TimedOut,
            } => (8, type_url, names.first().map(|name| &**name)),
            Event::ClaimsWithoutSubscription { type_url, .. } => (9, type_url, None),
            _ => return line(0),
        };
        self.events[kind].write((node, type_url.as_str(), detail), line);
    }

    /// The server did not accept a call.
    pub(crate) fn not_opened(&self, service: &str, rejection: Rejection) {
        self.denied.write(
            (service, rejection),
            |suppressed| tracing::warn!(service, %rejection, suppressed, "stream not opened"),
        );
    }
}

impl Limited {
    pub(crate) fn write(&self, cause: impl Hash, line: impl FnOnce(u64)) {
        let now = self.start.elapsed();
        let mut limit = lock(&self.limit);
        let suppressed = limit.next_line_for(cause, now);
        drop(limit);
        if let Some(suppressed) = suppressed {
            line(suppressed);
        }
    }
}

impl Default for Limited {
    fn default() -> Self {
        Self {
            start: Instant::now(),
            limit: Mutex::default(),
        }
    }
}
