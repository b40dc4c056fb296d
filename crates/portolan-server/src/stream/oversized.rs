//! Finds out whether a client answers an oversized response, or disconnects at it. The status registry counts the results by node.

use portolan_core::internal::EntryForm;
use portolan_core::{Selection, TypeUrl};
use portolan_engine::internal::Response;
use portolan_engine::{Event, Nonce, Reason};

use crate::observe::OversizedResponse;
use crate::shared::Shared;
use crate::text::{MAX_LOGGED, cut};
use crate::{CloseReason, StreamInfo};

/// The default message limit of gRPC clients. It still applies to them if the server's limit was raised for Envoy.
const GRPC_LIMIT: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct OversizedWatch {
    /// The oldest oversized response that the client may not have received.
    unanswered: Option<Box<UnansweredResponse>>,
    has_settled: bool,
}

#[derive(Debug)]
struct UnansweredResponse {
    type_url: TypeUrl,
    nonce: Nonce,
    len: usize,
    resources: Selection,
}

impl OversizedWatch {
    /// Notes a response whose message has `len` bytes.
    pub(super) fn sent(&mut self, server: &Shared, response: &Response, len: usize) {
        let is_oversized = len > server.session.max_response().min(GRPC_LIMIT);
        // The session does not wait for the answer to a refresh.
        if !is_oversized || response.reason == Reason::Refresh || self.unanswered.is_some() {
            return;
        }
        self.unanswered = Some(Box::new(UnansweredResponse {
            type_url: response.type_url.clone(),
            nonce: response.nonce,
            len,
            resources: response.resources.clone(),
        }));
    }

    pub(super) fn event(&mut self, server: &Shared, stream: &StreamInfo, event: &Event) {
        let status = server.telemetry.status();
        match event {
            Event::Acked { nonce, .. } | Event::Nacked { nonce, .. } => {
                // Messages arrive in order, so the answer to a later response counts too. Envoy withholds the ACK of
                // warming clusters, but ACKs their endpoints.
                let received = self.unanswered.take_if(|sent| sent.nonce <= *nonce);
                if received.is_some() {
                    status.note_oversized_answer(stream);
                }
            }
            Event::Settled { .. } if !self.has_settled => {
                self.has_settled = true;
                status.note_first_settlement(stream);
            }
            _ => {}
        }
    }

    pub(super) fn closed(&mut self, server: &Shared, stream: &StreamInfo, reason: &CloseReason) {
        let Some(unanswered) = self.unanswered.take() else {
            return;
        };
        // A client cancels the stream at a message above its limit. A tool that only half-closes has read the response.
        if *reason != CloseReason::Disconnected {
            return;
        }
        let resources = unanswered.resources.iter();
        let Some(largest) = resources.max_by_key(|resource| resource.entry_len(EntryForm::Sotw))
        else {
            return;
        };
        let response = OversizedResponse {
            type_url: unanswered.type_url.clone(),
            len: unanswered.len,
            resources: unanswered.resources.len(),
            largest: cut(largest.name(), MAX_LOGGED).to_owned(),
        };
        let status = server.telemetry.status();
        status.note_oversized_failure(stream, response);
    }
}
