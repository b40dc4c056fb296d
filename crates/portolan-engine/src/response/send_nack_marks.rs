//! Sends the [marks](crate::client::nack_marks) of NACKs. They are only in the response, and in no state of the server.

use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Resource, Selection};

use super::Payload;
use super::sotw_secrets::complete;
use super::turn::Turn;
use crate::client::nack_marks::{mark_of, marked};
use crate::client::{Client, FalseAcks, ResponseNames, TypeState};
use crate::message::Response;
use crate::{Reason, Variant};

impl Turn {
    /// A client keeps no version of a NACKed response, so a new NACK needs one that the client ACKs. The response names no
    /// resource in the server's state, because its answer proves nothing.
    pub(super) fn send_mark(
        &self,
        client: &mut Client,
        at: usize,
        now: Duration,
    ) -> Option<Response> {
        let state = &mut client.types[at];
        state.nacked.false_acks.as_ref()?;
        if !state.in_flight.is_settled()
            || state.has_suspects_to_send()
            || !state.replies.is_empty()
            || !state.can_mark()
        {
            return None;
        }
        let set = self.snapshot.set(state.url())?;
        let names = state.nacked.false_acks.as_mut()?.take_unmarked(set)?;
        let nacked = names.iter().filter_map(|name| set.get(name).cloned());
        let mut payload = Payload::new(Reason::Reply, Selection::of(Vec::from_iter(nacked)));
        if state.is_complete() {
            // Later responses have the ACKed versions too. The unified mux would NACK them for each further secret in this one.
            if state.nacked.last_acked.iter().next().is_some() {
                payload.resources = Selection::none();
            }
            complete(&mut payload, state, set);
        }
        payload.names = ResponseNames::Names(Vec::new());
        state.in_flight.begin_parts();
        let response = client.send(at, payload, self, now);
        // The answer to this response must not start another NACK.
        let false_acks = client.types[at].nacked.false_acks.as_mut()?;
        false_acks.answered(response.nonce, |_| false);
        Some(response)
    }
}

impl TypeState {
    /// Envoy recognises a heartbeat by its version.
    fn can_mark(&self) -> bool {
        self.ttls.is_empty()
    }

    /// Appends the marks to the version of a SotW response, or to the versions of the NACKed resources in a delta response.
    pub(super) fn add_nack_marks(&self, response: &mut Response) {
        let Some(false_acks) = &self.nacked.false_acks else {
            return;
        };
        if false_acks.nacks().next().is_none() || !self.can_mark() {
            return;
        }
        if response.variant == Variant::Sotw {
            response.version = marked(&response.version, false_acks.nacks().map(mark_of));
            return;
        }
        let mut resources = Vec::new();
        for resource in response.resources.iter() {
            resources.push(with_mark(resource, false_acks).unwrap_or_else(|| resource.clone()));
        }
        response.resources = Selection::of(resources);
    }
}

/// A copy of a resource with the mark in its version, if it counts as NACKed.
fn with_mark(resource: &Resource, false_acks: &FalseAcks) -> Option<Resource> {
    let nack = false_acks.nack_of(resource.name())?;
    let version = marked(resource.version(), [mark_of(nack)].into_iter());
    let mut builder = Resource::builder(
        resource.type_url(),
        resource.name().clone(),
        resource.body(),
    )
    .version(version);
    for alias in resource.aliases() {
        builder = builder.alias(alias.clone());
    }
    builder.build().ok()
}
