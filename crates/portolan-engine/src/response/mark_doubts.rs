//! Sends the [marks](crate::client::doubt_marks) of doubts. They are only in the response, and in no state of the server.

use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Resource, ResourceBuilder, Selection};

use super::Payload;
use super::sotw_secrets::complete;
use super::turn::Turn;
use crate::client::doubt_marks::{mark_of, marked};
use crate::client::{Client, ResponseNames, TypeState};
use crate::{Reason, Response, Variant};

impl Turn {
    /// A client keeps no version of a NACKed response, so a new doubt needs one that the client ACKs. The response names no
    /// resource in the server's state, because its answer proves nothing.
    pub(super) fn send_mark(
        &self,
        client: &mut Client,
        at: usize,
        now: Duration,
    ) -> Option<Response> {
        let state = &mut client.types[at];
        state.nacked.doubts.as_ref()?;
        if !state.in_flight.is_settled()
            || state.has_suspects_to_send()
            || !state.replies.is_empty()
            || !state.can_mark()
        {
            return None;
        }
        let set = self.snapshot().set(state.url())?;
        let names = state.nacked.doubts.as_mut()?.take_unmarked(set)?;
        let doubted = names.iter().filter_map(|name| set.get(name).cloned());
        let mut payload = Payload::new(Reason::Reply, Selection::of(Vec::from_iter(doubted)));
        if state.is_complete() {
            // Later responses have the ACKed versions too. The unified mux would NACK them for each further secret in this one.
            if state.nacked.substitutes.iter().next().is_some() {
                payload.resources = Selection::none();
            }
            complete(&mut payload, state, set);
        }
        payload.names = ResponseNames::Names(Vec::new());
        state.in_flight.begin_parts();
        let response = client.send(at, payload, self, now);
        let doubts = client.types[at].nacked.doubts.as_mut();
        doubts?.answered(response.nonce, |_| false);
        Some(response)
    }
}

impl TypeState {
    /// Envoy recognises a heartbeat by its version.
    fn can_mark(&self) -> bool {
        self.ttls.is_empty()
    }

    pub(super) fn mark_doubts(&self, response: &mut Response) {
        let doubts = self.nacked.doubts.as_ref();
        let Some(doubts) = doubts.filter(|it| it.iter().next().is_some() && self.can_mark()) else {
            return;
        };
        if response.variant == Variant::Sotw {
            response.version = marked(&response.version, doubts.iter().map(mark_of));
            return;
        }
        let with_mark = |resource: &Resource| {
            let (url, name) = (resource.type_url(), resource.name());
            let doubt = doubts.of(name)?;
            let builder = Resource::builder(url, name.clone(), resource.body())
                .version(marked(resource.version(), [mark_of(doubt)].into_iter()));
            let aliases = resource.aliases().iter().cloned();
            aliases.fold(builder, ResourceBuilder::alias).build().ok()
        };
        let resources = response.resources.iter();
        let resources = resources.map(|it| with_mark(it).unwrap_or_else(|| it.clone()));
        response.resources = Selection::of(Vec::from_iter(resources));
    }
}
