//! Sends the [confirmations](crate::client::Confirmations) of NACKed responses.

use alloc::vec::Vec;

use portolan_core::{Selection, Version};

use super::respell::respell;
use crate::client::{Client, Confirmation, SentConfirmation, TypeState};
use crate::message::Response;
use crate::{Nonce, Reason, Variant};

/// Envoy shows the version of the last ACKed response in its statistics, where the NACKed version must not appear.
const VERSION_SUFFIX: &str = ";partial";

impl Client {
    /// Confirmations are not paced, because the stream may end at any time.
    pub(super) fn send_confirmation(&mut self) -> Option<Response> {
        for state in &mut self.types {
            if let Some(confirmation) = state.next_confirmation() {
                let nonce = self.read_progress.next_nonce();
                return Some(state.send_confirmation(confirmation, nonce));
            }
        }
        None
    }
}

impl TypeState {
    fn next_confirmation(&mut self) -> Option<Confirmation> {
        let confirmations = self.nacked.confirmations.as_mut()?;
        let subscription = &self.subscription;
        loop {
            let mut next = confirmations.take_queued()?;
            // A confirmation must neither undo a later response, nor answer a later subscription.
            next.resources
                .retain(|resource| self.delivered.holds(resource, subscription));
            next.removed.retain(|name| {
                subscription.covers_name(name)
                    && !self.delivered.holds_name(name, subscription)
                    && !self.replies.is_subscribed(name)
            });
            if !next.resources.is_empty() || !next.removed.is_empty() {
                return Some(next);
            }
        }
    }

    fn send_confirmation(&mut self, confirmation: Confirmation, nonce: Nonce) -> Response {
        let resources = Selection::of(confirmation.resources);
        if let Some(confirmations) = &mut self.nacked.confirmations {
            confirmations.note_sent(SentConfirmation {
                nonce,
                part: confirmation.part,
                resources: resources.clone(),
            });
        }
        let version = [confirmation.id.version.as_str(), VERSION_SUFFIX].concat();
        let mut response = Response {
            variant: Variant::Delta,
            type_url: self.url().clone(),
            version: Version::from(version),
            nonce,
            resources,
            errors: Vec::new(),
            heartbeats: Vec::new(),
            timed: false,
            missing: Vec::new(),
            removed: confirmation.removed,
            generation: confirmation.id.generation,
            reason: Reason::Refresh,
        };
        respell(&mut response, self.subscription.spellings());
        response
    }
}
