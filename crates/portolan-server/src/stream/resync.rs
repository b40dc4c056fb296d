//! Re-sends the resources of an Envoy whose previous stream this server does not know.
//!
//! Envoy may have applied a part of a response that it NACKed there, so its versions can be false. The server still answers the
//! reconnect by these versions, which keeps a storm cheap. When it has time, it re-sends the resources of the [`Claims`] that it distrusts.
//!
//! A source with a store can *hand over* the end of a stream to the next process, which then knows that stream too.

use std::collections::hash_map::RandomState;
use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasher;
use std::sync::Mutex;
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::{Node, View};
use portolan_engine::Variant;
use portolan_engine::internal::{Claims, Scope, Session};
use tokio::time::Instant;

use crate::shared::Shared;
use crate::spread::share_of;

/// A stream re-sends after this time and its share of [`SPREAD`]. It tries again after the same time if the server is busy.
const PAUSE: Duration = Duration::from_secs(3);
const SPREAD: Duration = Duration::from_secs(7);

/// The rate of all streams together: each re-send takes this time, or that of its bytes.
const MIN_COST: Duration = Duration::from_millis(2);
const BYTES_PER_SECOND: f64 = (32 << 20) as f64;
/// How far the re-sends may be ahead of their rate.
const BURST: Duration = Duration::from_millis(100);

/// For how long an ended stream counts as the node's last one. Envoy reconnects within 30 s. After a longer time, it has probably
/// used another replica.
const MAX_AGE: Duration = Duration::from_secs(30);
const MAX_STREAMS: usize = 100_000;

/// The state that the streams of a server share. Locked only when an Envoy's stream opens, closes or re-sends.
#[derive(Debug)]
pub(crate) struct RecentStreams {
    /// If the server trusts all claims, no stream has a [`Resync`], and the state stays empty.
    distrusted: Option<Claims>,
    state: Mutex<PreviousStreams>,
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct PreviousStreams {
    /// When the streams ended after which the server knew the resources of their nodes. An entry spares the next stream its re-send. A
    /// missing one only costs that re-send, but a wrong one can leave an Envoy with other resources than its versions claim.
    ended: HashMap<u64, Instant>,
    /// The same in the order of time, including streams that a later one has continued.
    order: VecDeque<(u64, Instant)>,
    /// The time of the next re-send at an even rate.
    next: Option<Instant>,
}

/// The server's knowledge of the previous stream of one Envoy.
#[derive(Debug)]
pub(super) struct Resync {
    /// Identifies the node and the types of the stream.
    key: u64,
    /// The time of the next attempt to re-send. `None` if the server knows the previous stream.
    due: Option<Instant>,
    pause: Duration,
    distrusted: Claims,
    /// Whether the source learns how the stream ends.
    is_handed_over: bool,
}

impl RecentStreams {
    pub(crate) fn new(distrusted: Option<Claims>) -> Self {
        Self {
            distrusted,
            state: Mutex::default(),
            hasher: RandomState::new(),
        }
    }

    /// Returns `None` if the re-send is off, and for other clients than Envoy, which report the versions that they use.
    pub(super) fn open(
        &self,
        node: &Node,
        scope: &Scope,
        variant: Variant,
        stream: u64,
        view: &mut dyn View,
    ) -> Option<Box<Resync>> {
        let distrusted = self.distrusted?;
        if node.user_agent_name() != "envoy" {
            return None;
        }
        let only = match scope {
            Scope::Single(only) => Some(only.url().as_str()),
            _ => None,
        };
        let key = self.hasher.hash_one((node.id(), only));
        let ended = lock(&self.state).ended.remove(&key);
        let is_known = !node.id().is_empty() && ended.is_some_and(|at| at.elapsed() < MAX_AGE);
        // The source keeps one entry for each node id, so one stream must have all types. SotW versions do not show which of the
        // named resources a client has.
        let is_handed_over = variant == Variant::Delta
            && matches!(scope, Scope::Aggregated)
            && !node.id().is_empty();
        let was_settled = is_handed_over && view.take_handover();
        // A user who has asked for the full re-send may reuse versions across a restart.
        let is_trusted = is_known || (was_settled && distrusted != Claims::All);
        let pause = PAUSE + share_of(SPREAD, stream);
        let due = (!is_trusted).then(|| Instant::now() + pause);
        Some(Box::new(Resync {
            key,
            due,
            pause,
            distrusted,
            is_handed_over,
        }))
    }

    /// Returns whether the server knows the resources of the client.
    pub(super) fn close(&self, resync: &Resync, session: &Session) -> bool {
        let now = Instant::now();
        // A short stream may have ended before the client named all its versions.
        if resync
            .due
            .is_some_and(|due| now < due || session.has_resumed_types(resync.distrusted))
        {
            return false;
        }
        let mut state = lock(&self.state);
        state.ended.insert(resync.key, now);
        state.order.push_back((resync.key, now));
        while let Some(&(key, at)) = state.order.front()
            && (state.order.len() > MAX_STREAMS || now - at >= MAX_AGE)
        {
            state.order.pop_front();
            if state.ended.get(&key) == Some(&at) {
                state.ended.remove(&key);
            }
        }
        true
    }

    /// Takes the time of a re-send from the rate, unless that is used up.
    fn try_start(&self, now: Instant) -> bool {
        let mut state = lock(&self.state);
        let next = state.next.map_or(now, |next| next.max(now));
        let has_room = next <= now + BURST;
        state.next = Some(if has_room { next + MIN_COST } else { next });
        has_room
    }

    fn charge(&self, bytes: usize) {
        let cost = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND);
        let mut state = lock(&self.state);
        state.next = state.next.map(|next| next + cost.saturating_sub(MIN_COST));
    }
}

impl Resync {
    /// With `is_settled`, the server knows the resources of the client, which has ACKed all of them.
    pub(super) fn hand_over(&self, view: &mut dyn View, is_settled: bool) {
        if self.is_handed_over {
            view.hand_over(is_settled);
        }
    }

    /// When to call [`resend`](Self::resend). A type that the client requests late makes a past time count again.
    pub(super) fn deadline(&self, session: &Session) -> Option<Instant> {
        self.due
            .filter(|_| session.has_resumed_types(self.distrusted))
    }

    /// Re-sends the resumed resources if they are due, no stream waits for its start, and the rate permits it.
    pub(super) fn resend(&mut self, server: &Shared, session: &mut Session) {
        let Some(now) = self.deadline(session).map(|_| Instant::now()) else {
            return;
        };
        if self.due > Some(now) {
            return;
        }
        if server.starts.status().waiting == 0 && server.recent_streams.try_start(now) {
            let bytes = session.resend_resumed(self.distrusted);
            server.recent_streams.charge(bytes);
            tracing::debug!(
                bytes,
                "re-sending resources after a reconnect from an unknown stream"
            );
        }
        if session.has_resumed_types(self.distrusted) {
            self.due = Some(now + self.pause);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_bytes_of_resends_have_a_rate() {
        let streams = RecentStreams::new(Some(Claims::All));
        assert!(streams.try_start(Instant::now()));
        streams.charge(64 << 20);
        assert!(!streams.try_start(Instant::now() + Duration::from_secs(1)));
        assert!(streams.try_start(Instant::now() + Duration::from_secs(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_remembered_streams_has_a_limit() {
        let streams = RecentStreams::new(Some(Claims::All));
        let session = Session::new(Variant::Sotw, Scope::Aggregated, Arc::default());
        for key in 0..=MAX_STREAMS as u64 {
            let (due, pause) = (None, PAUSE);
            streams.close(
                &Resync {
                    key,
                    due,
                    pause,
                    distrusted: Claims::All,
                    is_handed_over: false,
                },
                &session,
            );
        }
        let state = lock(&streams.state);
        assert_eq!(
            (state.ended.len(), state.order.len()),
            (MAX_STREAMS, MAX_STREAMS)
        );
    }
}
