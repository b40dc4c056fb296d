//! Re-sends the resources for which the server took the word of a reconnecting client.
//!
//! Envoy applies the valid part of a response that it NACKs, and keeps reporting its earlier versions. If the publisher then
//! restores those versions, they match although Envoy has other resources.

use alloc::vec::Vec;

use portolan_core::Name;

use crate::client::{Client, TypeState};

impl Client {
    /// Whether the server relies on versions from an earlier stream.
    pub(crate) fn has_resumed_types(&self) -> bool {
        self.types.iter().any(|state| state.is_resumed)
    }

    /// Re-sends the resumed types that have no response in flight. Returns the approximate number of bytes.
    pub(crate) fn resend_resumed(&mut self) -> usize {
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
            if state.is_resumed && state.in_flight.is_settled() {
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
