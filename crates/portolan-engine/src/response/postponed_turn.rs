//! Lets a burst of requests that only unsubscribe share one turn.
//!
//! Suppose a publication deletes 1,000 filter chains with their route configurations. When the chains have drained, a delta Envoy
//! sends one request for each name. Each plan reviews all delayed removals, so a plan for each request would be quadratic.
//!
//! The session reads each request at once. Only its turn waits, as it does while the transport cannot take a response.

use core::time::Duration;

use portolan_core::Name;

use crate::client::{Client, TypeState};
use crate::message::{DeltaRequest, Request};
use crate::transition::Planner;

/// The longest time from a request to its turn. Further requests do not extend it.
const MAX_DELAY: Duration = Duration::from_millis(100);

/// A turn that can only let removals proceed. Any other turn replaces it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum PostponedTurn {
    #[default]
    No,
    /// A request has no time, so the delay starts with the next poll for a response.
    Requested,
    Until(Duration),
}

impl PostponedTurn {
    /// Arranges the turn for a request that the client's state does not contain yet.
    pub(crate) fn note_request(
        &mut self,
        request: &Request,
        client: &mut Client,
        planner: &Planner,
    ) {
        let can_wait = match request {
            Request::Delta(delta) => {
                only_unsubscribes(delta)
                    && planner.can_postpone_unsubscription(&client.types, &delta.type_url)
                    && !names_nacked(delta, client)
            }
            Request::Sotw(_) => false,
        };
        if !can_wait {
            client.needs_turn = true;
        } else if *self == Self::No {
            *self = Self::Requested;
        }
    }

    /// Starts the delay, or ends it.
    #[inline]
    pub(crate) fn review(&mut self, client: &mut Client, now: Duration) {
        let deadline = match *self {
            Self::No => return,
            Self::Requested => now.saturating_add(MAX_DELAY),
            Self::Until(deadline) => deadline,
        };
        // Unsubscribing needs a reply if the resource has an alias. It can also end a paced change, for which later types wait.
        let may_send =
            |state: &TypeState| !state.replies.is_empty() || state.in_flight.pacing.is_waiting();
        if client.needs_turn || deadline <= now || client.types.iter().any(may_send) {
            client.needs_turn = true;
            *self = Self::No;
        } else {
            *self = Self::Until(deadline);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        match *self {
            Self::Until(deadline) => Some(deadline),
            Self::No | Self::Requested => None,
        }
    }
}

fn only_unsubscribes(request: &DeltaRequest) -> bool {
    let is_answer = !request.nonce.is_empty() || request.error.is_some();
    !is_answer && request.subscribe.is_empty() && !request.unsubscribe.is_empty()
}

/// Whether the client unsubscribes from a resource of a NACKed response. The server may then have to re-send the others.
fn names_nacked(request: &DeltaRequest, client: &Client) -> bool {
    let mut types = client.types.iter();
    let Some(state) = types.find(|state| state.url().as_str() == request.type_url) else {
        return false;
    };
    let names = request
        .unsubscribe
        .iter()
        .filter_map(|name| core::str::from_utf8(name).ok());
    names
        .map(Name::from)
        .any(|name| state.nacked.may_be_invalid(&name) || state.nacked.unreplaced.contains(&name))
}
