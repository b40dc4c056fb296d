//! Passes the session's turns and events to the status, the source and the user's callbacks.

use std::time::Duration;

use portolan_core::{TurnEnd, View as _};
use portolan_engine::Event;
use portolan_engine::internal::{Output, Response};

use super::Driver;
use crate::limits::large_work::Size;
use crate::stream::events::{notify, record};
use crate::{CloseReason, TurnOutcome};

/// Maximum number of events before the next check of requests and transport. A request or response usually causes only
/// a few.
const EVENTS_PER_ITERATION: usize = 64;

impl Driver<'_> {
    /// Runs turns until one has a response, or none is due.
    pub(super) fn next_response(&mut self, now: Duration) -> Result<Option<Response>, CloseReason> {
        loop {
            let output = self.session.poll(now, &self.view);
            if let Some(Output::TurnEnd(turn)) = &output {
                // The session has forgotten the NACKs of this turn, so the source must get it even if the stream is refused.
                self.end_turn(&turn.as_turn_end());
            } else {
                self.report_turn(output.is_some());
            }
            if let Some(secret) = self.view.take_resumed_secret() {
                return Err(self.stream.refuse_secret(&secret));
            }
            match output {
                Some(Output::Response(response)) => return Ok(Some(response)),
                Some(Output::TurnEnd(_)) => {}
                None => return Ok(None),
            }
        }
    }

    /// Passes a turn to the status, the source and the user's callbacks, in this order. The source can end a publisher's wait, and
    /// that publisher may read the status immediately.
    fn end_turn(&mut self, end: &TurnEnd<'_>) {
        // A turn that only lets a transition go on counts as one with the next, which sends the change.
        let is_continued = !end.progress.is_settled && self.session.is_turn_due();
        if !is_continued {
            self.report_turn(false);
        }
        let has_other_nacks =
            self.summary.update(end) && self.stream.record.answered(self.summary.clone());
        for event in self.session.events().skip(self.recorded_events) {
            record(self.stream, event);
        }
        self.recorded_events = self.session.events().len();
        self.view.turn_ended(end);
        if has_other_nacks {
            let rejected = self.summary.rejected();
            self.stream
                .observe(|callbacks, stream| callbacks.rejected(stream, rejected));
        }
    }

    fn report_turn(&mut self, answered: bool) {
        let outcome = if answered {
            TurnOutcome::Answered
        } else if self.session.is_paced() {
            TurnOutcome::Paced
        } else {
            TurnOutcome::Unchanged
        };
        if let Some(turn) = self.view.take_turn(outcome) {
            self.stream
                .observe(|callbacks, stream| callbacks.turn(stream, &turn));
        }
    }

    pub(super) fn report_events(&mut self) {
        self.events_left = false;
        for reported in 0.. {
            if reported == EVENTS_PER_ITERATION {
                self.events_left = true;
                return;
            }
            let Some(event) = self.session.poll_event() else {
                return;
            };
            if matches!(
                event,
                Event::Settled {
                    rejecting: false,
                    ..
                }
            ) {
                // The client has ACKed everything, so its earlier requests cause no further work.
                self.largest_request = Size::default();
            }
            if self.recorded_events == 0 {
                record(self.stream, &event);
            }
            self.recorded_events = self.recorded_events.saturating_sub(1);
            let stream = &mut *self.stream;
            stream.oversized.event(&stream.server, &stream.info, &event);
            notify(stream, &self.node, &mut self.view, &self.session, &event);
        }
    }
}
