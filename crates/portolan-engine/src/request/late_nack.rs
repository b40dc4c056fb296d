//! Recognises a request that ACKs one response, and has the error of an earlier one (C-099).
//!
//! Envoy's legacy SotW mux has one request for each type, and edits it for each response. A rejected response sets the error, an
//! accepted one sets the version, and both set the nonce. Only sending the request clears the error. Envoy sends no request for
//! clusters while one is warming, and a rate limit has the same effect on each type:
//!
//! | response | Envoy | its unsent request |
//! |---|---|---|
//! | nonce 1, version `a` | starts to warm a cluster | nonce 1, version `a` |
//! | nonce 2, version `b` | rejects it | nonce 2, version `a`, the error |
//! | nonce 3, version `c` | accepts the repair | nonce 3, version `c`, still the error |
//!
//! In case of doubt, the request is an ordinary NACK, because a false ACK would let an invalid change pass a rollout.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use portolan_core::Resource;
use portolan_core::internal::nack_text::NackText;

use super::ack::INTERNAL;
use crate::client::{SentResponse, TypeState};
use crate::message::SotwRequest;
use crate::{ClientFeatures, Nonce};

/// Envoy cuts its messages at half of this number of bytes.
const MAX_READ: usize = 8 * 1024;

impl TypeState {
    /// The response that has caused the error of a request, if the client has accepted the later one with the request's nonce.
    pub(super) fn find_late_nack(
        &self,
        request: &SotwRequest,
        features: ClientFeatures,
    ) -> Option<Nonce> {
        let error = request
            .error
            .as_ref()
            .filter(|error| error.code == INTERNAL)?;
        let mut responses = self.in_flight.back_from(Nonce::parse(&request.nonce)?);
        let has_version = |response: &SentResponse| response.id.version.as_str() == request.version;
        // A heartbeat only repeats the response before it.
        let accepted = responses.find(|response| !response.is_heartbeat())?;
        let earlier = Vec::from_iter(responses);
        // If the previous response has the same version, as with an unchanged label, the client may have accepted only that one.
        if !has_version(accepted) || has_version(earlier.first()?) {
            return None;
        }
        let original = error.original();
        let message = String::from_utf8_lossy(&original[..original.len().min(MAX_READ)]);
        Some(
            find_rejected(&earlier, accepted, &message, features)?
                .id
                .nonce,
        )
    }
}

/// Chooses among the `earlier` responses, which start with the newest. Envoy keeps only its last error.
fn find_rejected<'a>(
    earlier: &[&'a SentResponse],
    accepted: &SentResponse,
    message: &str,
    features: ClientFeatures,
) -> Option<&'a SentResponse> {
    let list = NackText::read(message);
    // An error of the schema has no list, but prints the invalid resource with its name.
    let words = BTreeSet::from_iter(message.split(['"', '\'', ',', ' ', '\n']));
    let is_named = |resource: &Resource| {
        if list.is_envoy_list() {
            list.lists(resource.name())
        } else {
            words.contains(resource.name().as_str())
        }
    };
    let is_replaced = |resource: &Resource| {
        let newer = accepted
            .resources()
            .and_then(|sent| sent.get(resource.name()));
        newer.is_none_or(|newer| !newer.same_content(resource))
    };
    let newest_with = |is_cause: &dyn Fn(&Resource) -> bool| {
        let mut responses = earlier.iter().copied();
        responses.find(|response| {
            response
                .resources()
                .is_some_and(|sent| sent.iter().any(is_cause))
        })
    };

    if let Some(response) = newest_with(&|resource| is_named(resource) && is_replaced(resource)) {
        return Some(response);
    }
    if list.is_envoy_list() {
        // The same resource can become valid, for example when its port is free. But if no earlier response has it, the client has
        // rejected a return to the version that it ACKed before.
        return newest_with(&is_named);
    }
    // Another client may simply repeat the version of the response that it rejects.
    earlier
        .first()
        .copied()
        .filter(|_| features.sends_late_nacks())
}
