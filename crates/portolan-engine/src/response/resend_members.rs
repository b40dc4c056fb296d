//! Re-sends the members of an assignment's LEDS collections (C-461).
//!
//! Each Envoy cluster keeps its own copy of a collection, and starts to watch it when the assignment arrives. If another cluster
//! already watches the collection, such as the previous version of an edited one, Envoy sends no request. Without a re-send, the new
//! cluster warms until its fetch timeout, and then becomes active without endpoints.

use alloc::collections::BTreeSet;

use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT};
use portolan_core::{Resource, Selection};

use crate::client::{Client, ReplyReason, TypeState};

/// Why a response is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Attempt {
    /// It was just composed. Its pending replies are not cleared yet, and it does not count as delivered.
    First,
    /// It repeats part of a NACKed response, so the client may apply these resources only now.
    AfterNack,
}

impl Client {
    /// Adds a reply for each collection that a cluster starts to watch when it receives `sent` from `self.types[at]`.
    pub(super) fn resend_members(&mut self, at: usize, sent: &Selection, attempt: Attempt) {
        if *self.types[at].url() != ENDPOINT || !self.may_resend_members() {
            return;
        }
        // `may_await_members` covers a client that requests LEDS later.
        let Some(place) = self.position(&LOCALITY_ENDPOINT) else {
            return;
        };
        let references = self.stream.config.references();
        for assignment in sent.iter_referring_or_empty(references) {
            let mut watched = BTreeSet::new();
            if attempt == Attempt::First
                && let Some(previous) = self.types[at].version_in_all_clusters(assignment)
            {
                for reference in previous.facts(references).references() {
                    watched.insert((reference.name().clone(), reference.source()));
                }
            }
            let members = &mut self.types[place];
            for reference in assignment.facts(references).references() {
                let name = reference.name();
                let is_subscribed = *reference.target() == LOCALITY_ENDPOINT
                    && members.subscription.names().contains(name);
                if is_subscribed && !watched.contains(&(name.clone(), reference.source())) {
                    members.replies.add(name.clone(), ReplyReason::NewWatcher);
                    // A turn sends the suspects of a NACK after its last type.
                    self.needs_turn |= attempt == Attempt::AfterNack || place < at;
                }
            }
        }
    }

    /// Whether the first request for `self.types[at]` is for LEDS, and follows an assignment. The versions in it then say nothing
    /// about the members that a new cluster has.
    pub(crate) fn may_await_members(&self, at: usize) -> bool {
        let was_answered = |state: &TypeState| state.in_flight.newest().is_some();
        *self.types[at].url() == LOCALITY_ENDPOINT
            && self.may_resend_members()
            && self.state(&ENDPOINT).is_some_and(was_answered)
    }

    fn may_resend_members(&self) -> bool {
        self.stream.config.resends() && !self.stream.features.crashes_on_resent_members()
    }
}

impl TypeState {
    /// The previous version of an assignment, if each cluster that uses the assignment is known to have it.
    fn version_in_all_clusters(&self, assignment: &Resource) -> Option<&Resource> {
        let name = assignment.name();
        let is_awaited = self.replies.is_initial() || self.has_reply_for(name);
        if is_awaited || self.nacked.contains(name) {
            return None;
        }
        let previous = self.delivered.base()?.get(name);
        previous.filter(|previous| self.delivered.holds(previous, &self.subscription))
    }
}
