//! Answers a delta Envoy that has reconnected with the current versions (C-180).
//!
//! Envoy doubles its pause before each reconnect, up to 30 s, and only a response resets it. Behind a load balancer that cuts idle
//! streams, an Envoy without a response would soon stay away for that long. So each unanswered wildcard gets an empty response, which
//! also renews the version in Envoy's statistics. A stream without any response gets one for its first type.

use core::time::Duration;

use portolan_core::Selection;

use super::Payload;
use super::turn::Turn;
use crate::Reason;
use crate::client::{Client, EmptyReplies, TypeState};
use crate::message::Response;

impl Turn {
    /// The next empty response, after everything else of the turn. As with a heartbeat, nothing waits for its ACK.
    pub(super) fn send_empty_reply(&self, client: &mut Client, now: Duration) -> Option<Response> {
        if client.empty_replies != EmptyReplies::Due {
            return None;
        }
        let is_silent_stream = !client.read_progress.has_sent();
        let needs_reply = |state: &TypeState| {
            let is_unanswered = state.is_resumed && state.in_flight.newest().is_none();
            is_unanswered
                && (is_silent_stream || state.subscription.is_wildcard())
                && self.has_no_waiting_change(state)
        };
        let Some(at) = client.types.iter().position(needs_reply) else {
            client.empty_replies = EmptyReplies::None;
            return None;
        };
        let payload = Payload::new(Reason::Refresh, Selection::none());
        Some(client.send(at, payload, self, now))
    }

    /// The ACK of an empty response names the publication. So the client must have all that is published of the type.
    fn has_no_waiting_change(&self, state: &TypeState) -> bool {
        let Some(published) = self.published().set(state.url()) else {
            return false;
        };
        let permitted = self.snapshot.set(state.url());
        let is_permitted = permitted.is_some_and(|set| set.version() == published.version());
        is_permitted && !self.delays(state)
    }
}
