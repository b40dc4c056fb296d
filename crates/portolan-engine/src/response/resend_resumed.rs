//! Re-sends the resources for which the server took the word of a reconnecting client.
//!
//! Envoy applies the valid part of a response that it NACKs, and keeps reporting its earlier versions. If the publisher then
//! restores those versions, they match although Envoy has other resources.
//!
//! In delta, the stream with the NACK usually makes the versions true, by `find_invalid` or by confirmations. So only some claims
//! remain [doubtful](Claims::Doubtful).

use alloc::vec::Vec;

use portolan_core::Name;
use portolan_core::well_known::{ROUTE, SCOPED_ROUTE, VIRTUAL_HOST};

use crate::Variant;
use crate::client::{Client, TypeState};

/// Selects among the versions that a reconnecting Envoy has claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Claims {
    /// Each claim.
    All,
    /// The claims that the previous server could not make true.
    Doubtful,
}

impl Client {
    /// Whether the server relies on such claims from an earlier stream.
    pub(crate) fn has_resumed_types(&self, claims: Claims) -> bool {
        self.types.iter().any(|state| self.relies_on(state, claims))
    }

    /// Re-sends the resumed types that have no response in flight. Returns the approximate number of bytes.
    pub(crate) fn resend_resumed(&mut self, claims: Claims) -> usize {
        // A reply is not paced, so it could overtake the clusters of its changes.
        if self
            .types
            .iter()
            .any(|state| state.in_flight.pacing.is_waiting())
        {
            return 0;
        }
        let mut due = Vec::new();
        for state in &self.types {
            if self.relies_on(state, claims) && state.in_flight.is_settled() {
                due.push(state.url().clone());
                // A cluster that turns out to differ warms until its endpoints arrive again (C-260).
                let child = state.resource_type.resent_child();
                due.extend(child.filter(|_| self.stream.config.resends()).cloned());
            }
        }
        self.needs_turn |= !due.is_empty();
        let due = self
            .types
            .iter_mut()
            .filter(|state| due.contains(state.url()));
        due.map(TypeState::resend_all).sum()
    }

    fn relies_on(&self, state: &TypeState, claims: Claims) -> bool {
        state.is_resumed && (claims == Claims::All || self.has_doubtful_claims(state))
    }

    fn has_doubtful_claims(&self, state: &TypeState) -> bool {
        // The previous server probably had the same source, and has sent no confirmations either.
        if !self.stream.confirms {
            return true;
        }
        // One version for the whole type cannot describe a partly applied response.
        let is_sotw = state.subscription.variant() == Variant::Sotw;
        // The NACK of scopes does not list the invalid ones.
        let is_scope = *state.url() == SCOPED_ROUTE;
        // Envoy ACKs and claims the hosts that arrive before their route configuration, but ignores them. That needs a second
        // route configuration, because Envoy subscribes to hosts only after its first one.
        let may_have_ignored_hosts =
            *state.url() == VIRTUAL_HOST && self.has_several_route_configurations();
        // Envoy withholds the NACK of clusters while one is warming.
        is_sotw || is_scope || may_have_ignored_hosts || state.was_warming
    }

    fn has_several_route_configurations(&self) -> bool {
        let routes = self.position(&ROUTE).map(|at| &self.types[at]);
        routes.is_some_and(|routes| routes.subscription.len() > 1)
    }
}

impl TypeState {
    pub(super) fn resend_all(&mut self) -> usize {
        self.is_resumed = false;
        if !self.subscription.names().is_empty() {
            self.replies.set_resends_all();
        }
        if self.subscription.is_wildcard() {
            self.resend(&Name::from("*"));
        }
        let form = self.subscription.variant().entry_form();
        let sent = self.delivered.base();
        sent.map_or(0, |set| self.subscription.select(set).encoded_len(form))
    }
}
