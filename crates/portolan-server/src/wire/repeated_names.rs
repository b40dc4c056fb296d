//! Recognizes the names that a SotW client repeats in each ACK, without decoding them.

use std::hash::BuildHasher;

use bytes::Bytes;
use foldhash::quality::FixedState;
use portolan_core::internal::field_numbers::discovery_request;
use portolan_core::internal::protobuf::{self, Value};
use portolan_engine::Variant;
use portolan_engine::internal::{Request, SotwRequest};

use super::request::{Bounds, Inbound, read};
use crate::RequestError;

/// Fewer names are cheap to decode.
const MIN_NAMES: usize = 32;

/// Envoy subscribes to many names of at most four types.
const MAX_TYPES: usize = 4;

/// The lists of names in the last requests of a SotW stream, one per type. The session must receive every request that this
/// reads. A client that crafts two lists with the same hash only affects its own stream.
#[derive(Debug, Default)]
pub(super) struct RepeatedNames(Vec<List>);

/// Adjacent fields that contain all names of a request.
#[derive(Debug)]
struct List {
    type_url: String,
    names: usize,
    len: usize,
    hash: u64,
}

impl RepeatedNames {
    pub(super) fn read(&mut self, message: Bytes, bounds: Bounds) -> Result<Inbound, RequestError> {
        if let Some(inbound) = self
            .0
            .iter()
            .find_map(|list| list.skip_in(&message, bounds))
        {
            return Ok(inbound);
        }
        let inbound = read(Variant::Sotw, message.clone(), bounds)?;
        if let Request::Sotw(request) = &inbound.request {
            // On a service for one type, an empty URL means the same type.
            let url = &request.type_url;
            // The session takes a repetition to mean the names of the type's previous request, so no older list may remain.
            self.0.retain(|list| {
                list.type_url != *url && !list.type_url.is_empty() && !url.is_empty()
            });
            if request.names.len() >= MIN_NAMES && self.0.len() < MAX_TYPES {
                self.0.extend(List::of(request, &message));
            }
        }
        Ok(inbound)
    }
}

impl List {
    fn of(request: &SotwRequest, message: &Bytes) -> Option<Self> {
        let list = &message[start_of_names(message)?..];
        let mut fields = protobuf::fields(list);
        for _ in &request.names {
            let (discovery_request::RESOURCE_NAMES, Value::Bytes(_)) = fields.next()?.ok()? else {
                return None;
            };
        }
        let len = fields.offset();
        Some(Self {
            type_url: request.type_url.clone(),
            names: request.names.len(),
            len,
            hash: FixedState::default().hash_one(&list[..len]),
        })
    }

    /// Decodes the other fields of a message, if it is valid and has this type and exactly these names.
    fn skip_in(&self, message: &Bytes, bounds: Bounds) -> Option<Inbound> {
        let (before, rest) = message.split_at(start_of_names(message)?);
        let (list, after) = rest.split_at_checked(self.len)?;
        if FixedState::default().hash_one(list) != self.hash {
            return None;
        }
        let no_names = Bounds { names: 0, ..bounds };
        let mut inbound = read(Variant::Sotw, [before, after].concat().into(), no_names).ok()?;
        match &mut inbound.request {
            Request::Sotw(request) if request.type_url == self.type_url => {
                request.repeated_names = Some(self.names)
            }
            _ => return None,
        }
        inbound.len = message.len();
        Some(inbound)
    }
}

/// A request has five other fields that occur once, so the search ends after them.
fn start_of_names(message: &[u8]) -> Option<usize> {
    let mut fields = protobuf::fields(message);
    (0..=5).find_map(|_| {
        let start = fields.offset();
        matches!(
            fields.next(),
            Some(Ok((discovery_request::RESOURCE_NAMES, _)))
        )
        .then_some(start)
    })
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use portolan_types::envoy::service::discovery::v3::DiscoveryRequest;
    use prost::Message;

    use super::*;

    #[test]
    fn only_the_last_names_of_the_same_type_are_skipped() {
        const LOCATOR: &[u8] = b"\x3a\x03\x0a\x01x";
        let requests: [(&str, Range<usize>, &[u8], bool); 15] = [
            ("a", 0..40, b"", false),
            ("a", 0..40, b"", true),
            ("b", 0..40, b"", false),
            ("a", 0..40, b"", true),
            ("b", 0..40, b"", true),
            ("a", 0..41, b"", false),
            ("a", 1..42, b"", false),
            ("a", 0..0, b"", false),
            ("a", 1..42, b"", false),
            ("a", 1..42, LOCATOR, false),
            ("a", 1..42, b"", false),
            ("", 0..40, b"", false),
            ("a", 1..42, b"", false),
            ("", 0..40, b"", false),
            ("", 0..40, b"", true),
        ];
        let mut repeated = RepeatedNames::default();
        for (step, (type_url, names, suffix, is_skipped)) in requests.into_iter().enumerate() {
            let sent = DiscoveryRequest {
                version_info: "v".repeat(step),
                resource_names: names.clone().map(|name| format!("{name:02}")).collect(),
                type_url: type_url.to_owned(),
                response_nonce: step.to_string(),
                ..DiscoveryRequest::default()
            };
            let message = [&sent.encode_to_vec(), suffix].concat();
            let inbound = repeated.read(
                message.into(),
                Bounds {
                    size: 1000,
                    names: 100,
                },
            );
            let Request::Sotw(request) = inbound.unwrap().request else {
                panic!("not SotW");
            };
            assert_eq!(
                request.repeated_names,
                is_skipped.then_some(names.len()),
                "{step}"
            );
            assert_eq!(
                (request.version, request.nonce),
                (sent.version_info, sent.response_nonce)
            );
        }
    }
}
