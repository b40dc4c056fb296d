//! Warns of a client that waits for a snapshot or a name that does not exist. The protocol has no error for either, so the
//! client only runs into its own timeout.

use std::time::Duration;

use portolan_engine::internal::{Request, Session};
use tokio::time::Instant;

use super::state::OpenStream;
use super::watched_view::WatchedView;

/// Envoy's default `initial_fetch_timeout`, after which it starts without resources.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(15);

/// The calls of a gRPC client fail after 15 s, and its process may end then. The warning has to come before.
const NAME_WAIT: Duration = Duration::from_secs(10);

/// The warnings of one stream. They never load a publication, because callbacks would see that as a turn.
#[derive(Debug)]
pub(super) struct LongWaits {
    /// `None` after the first publication, and after the warning.
    snapshot_deadline: Option<Instant>,
    /// Whether the client has reported a version. Before the first publication, it can only be from an earlier stream.
    has_resources: bool,
}

impl LongWaits {
    pub(super) fn new() -> Self {
        Self {
            snapshot_deadline: Some(Instant::now() + SNAPSHOT_WAIT),
            has_resources: false,
        }
    }

    pub(super) fn note_request(&mut self, request: &Request) {
        self.has_resources |= !request.versions().is_empty();
    }

    /// Whether the client has reported a version. In delta, only a client that reconnects does.
    pub(super) fn has_resources(&self) -> bool {
        self.has_resources
    }

    /// The time of the next warning. The clock of the session starts at `epoch`.
    pub(super) fn deadline(&self, session: &Session, epoch: Instant) -> Option<Instant> {
        match session.oldest_unknown_name() {
            Some(since) => Some(epoch + since + NAME_WAIT),
            None => self.snapshot_deadline,
        }
    }

    /// Writes the warnings that are due. `now` is the time of the session.
    pub(super) fn warn(
        &mut self,
        stream: &OpenStream,
        session: &mut Session,
        view: &WatchedView,
        now: Duration,
    ) {
        let server = &stream.server;
        if view.has_had_publication() {
            self.snapshot_deadline = None;
        }
        let is_due = |deadline: &mut Instant| *deadline <= server.epoch + now;
        if self.snapshot_deadline.take_if(is_due).is_some() {
            server.log.no_snapshot(&stream.info, self.has_resources);
        }
        let Some(subscribed_until) = now.checked_sub(NAME_WAIT) else {
            return;
        };
        while let Some((type_url, names)) = session.take_unknown_names(subscribed_until) {
            server.log.unknown_names(&stream.info, &type_url, &names);
        }
    }
}
