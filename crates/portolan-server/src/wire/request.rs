//! Decodes SotW and delta requests.
//!
//! A generated decoder is not safe for invalid or malicious requests: two bytes in the message can become a list entry of 32
//! bytes or more in memory, so a request within the size limit could use hundreds of megabytes. This decoder counts the names
//! while it reads them. It also skips the node, which has about 60 kB and which Envoy may repeat in each request.

use bytes::Bytes;
use portolan_core::internal::protobuf::{self, Malformed, Value};
use portolan_core::internal::text_without_secrets;
use portolan_engine::internal::{DeltaRequest, Request, SotwRequest};
use portolan_engine::{ClientFeatures, ErrorDetail, Variant};

use crate::RequestError;
use crate::limits::large_work::Size;
use crate::limits::request_memory::Reservation;

/// The limits for one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// Size of the message in bytes.
    pub(crate) size: usize,
    /// Number of names in all lists.
    pub(crate) names: usize,
}

/// A request with data that the session does not need.
#[derive(Debug)]
pub(crate) struct Inbound {
    pub(crate) request: Request,
    /// The encoded node, if the request contains one.
    pub(crate) node: Option<Bytes>,
    /// Length of the message.
    pub(crate) len: usize,
    /// The number of names in `initial_resource_versions` that count as subscriptions.
    pub(crate) subscribing_claims: usize,
    /// Held until the request was handled.
    pub(super) _memory: Option<Reservation>,
}

impl Inbound {
    /// Counts the claims of the request as subscriptions if they are such for its client, so that the callbacks and the
    /// estimate of the work see them.
    pub(crate) fn count_claims(&mut self, features: ClientFeatures) {
        if let Request::Delta(request) = &self.request
            && features.claims_as_subscriptions()
        {
            self.subscribing_claims = request.initial_versions.len();
        }
    }

    /// The work that the request can cause.
    pub(crate) fn size(&self) -> Size {
        Size(self.names()).max(Size::of_bytes(self.len))
    }

    /// The number of names, those of all lists together. A changed subscription counts eightfold, because the source may look up
    /// and publish the name.
    fn names(&self) -> usize {
        match &self.request {
            Request::Sotw(request) => request.names.len(),
            Request::Delta(request) => {
                let names = request.subscribe.len() + request.unsubscribe.len();
                8 * (names + self.subscribing_claims) + request.initial_versions.len()
            }
            _ => 0,
        }
    }

    pub(crate) fn error_mut(&mut self) -> Option<&mut ErrorDetail> {
        match &mut self.request {
            Request::Sotw(request) => request.error.as_mut(),
            Request::Delta(request) => request.error.as_mut(),
            _ => None,
        }
    }

    pub(super) fn with_memory(self, memory: Option<Reservation>) -> Self {
        Self {
            _memory: memory,
            ..self
        }
    }
}

pub(super) fn read(
    variant: Variant,
    message: Bytes,
    bounds: Bounds,
) -> Result<Inbound, RequestError> {
    let (request, node) = match variant {
        Variant::Sotw => read_sotw(&message, bounds)?,
        _ => read_delta(&message, bounds)?,
    };
    Ok(Inbound {
        request,
        node,
        len: message.len(),
        subscribing_claims: 0,
        _memory: None,
    })
}

/// `envoy.service.discovery.v3.DiscoveryRequest`
fn read_sotw(message: &Bytes, bounds: Bounds) -> Result<(Request, Option<Bytes>), RequestError> {
    let of = MessageName("DiscoveryRequest");
    let mut node = None;
    let mut request = SotwRequest::default();
    for field in shared_fields(message) {
        match field.map_err(|e| of.malformed(e))? {
            (1, Some(text)) => request.version = of.text("version_info", &text)?,
            (2, Some(encoded)) => node = Some(encoded),
            (3, Some(name)) => request.names.push(name),
            (4, Some(text)) => request.type_url = of.text("type_url", &text)?,
            (5, Some(text)) => request.nonce = of.text("response_nonce", &text)?,
            (6, Some(status)) => read_status(&status, request.error.get_or_insert_default())?,
            (7, Some(locator)) => request.names.push(read_locator(&locator)?),
            _ => {}
        }
        bounds.check_names(request.names.len())?;
    }
    Ok((request.into(), node))
}

/// `envoy.service.discovery.v3.DeltaDiscoveryRequest`
fn read_delta(message: &Bytes, bounds: Bounds) -> Result<(Request, Option<Bytes>), RequestError> {
    let of = MessageName("DeltaDiscoveryRequest");
    let mut node = None;
    let mut request = DeltaRequest::default();
    for field in shared_fields(message) {
        match field.map_err(|e| of.malformed(e))? {
            (1, Some(encoded)) => node = Some(encoded),
            (2, Some(text)) => request.type_url = of.text("type_url", &text)?,
            (3, Some(name)) => request.subscribe.push(name),
            (4, Some(name)) => request.unsubscribe.push(name),
            (5, Some(entry)) => request.initial_versions.push(read_version(&entry)?),
            (6, Some(text)) => request.nonce = of.text("response_nonce", &text)?,
            (7, Some(status)) => read_status(&status, request.error.get_or_insert_default())?,
            (8, Some(locator)) => request.subscribe.push(read_locator(&locator)?),
            (9, Some(locator)) => request.unsubscribe.push(read_locator(&locator)?),
            _ => {}
        }
        let names = request.subscribe.len() + request.unsubscribe.len();
        bounds.check_names(names + request.initial_versions.len())?;
    }
    Ok((request.into(), node))
}

/// An entry of `initial_resource_versions`: name and version.
fn read_version(entry: &Bytes) -> Result<(Bytes, Bytes), RequestError> {
    let of = MessageName("DeltaDiscoveryRequest.initial_resource_versions");
    let mut name = Bytes::new();
    let mut version = Bytes::new();
    for field in shared_fields(entry) {
        match field.map_err(|e| of.malformed(e))? {
            (1, Some(text)) => name = text,
            (2, Some(text)) => version = text,
            _ => {}
        }
    }
    Ok((name, version))
}

/// The name in an `envoy.service.discovery.v3.ResourceLocator`. Its dynamic parameters are ignored, but not the name: a
/// request that has only locators would be a wildcard without them.
fn read_locator(locator: &Bytes) -> Result<Bytes, RequestError> {
    let mut name = Bytes::new();
    for field in shared_fields(locator) {
        if let (1, Some(text)) = field.map_err(|e| MessageName("ResourceLocator").malformed(e))? {
            name = text;
        }
    }
    Ok(name)
}

/// The fields with their content, if they are strings or messages. The content shares the memory of the message.
fn shared_fields(message: &Bytes) -> impl Iterator<Item = Result<(u32, Option<Bytes>), Malformed>> {
    // Unlike `slice_ref`, `slice` can be inlined, which is faster for a long list of names.
    let share = |part: &[u8]| {
        let start = part.as_ptr().addr() - message.as_ptr().addr();
        message.slice(start..start + part.len())
    };
    let fields = protobuf::fields(message);
    fields.map(move |field| field.map(|(number, value)| (number, value.bytes().map(share))))
}

/// `google.rpc.Status`. Invalid UTF-8 at the end of the message is ignored, because Envoy truncates it at a fixed
/// number of bytes. Otherwise, a NACK would close the stream. Envoy quotes invalid messages with their keys, so they are
/// replaced here for each request. The stream replaces further secrets if it knows the NACKed response.
fn read_status(message: &[u8], error: &mut ErrorDetail) -> Result<(), RequestError> {
    let of = MessageName("google.rpc.Status");
    for field in protobuf::fields(message) {
        match field.map_err(|e| of.malformed(e))? {
            // Negative codes are encoded with 64 bits. The lower half is the code.
            (1, Value::Varint(code)) => error.code = code as u32 as i32,
            (2, Value::Bytes(text)) => {
                *error = ErrorDetail::redacted(error.code, text_without_secrets(text), text);
            }
            _ => {}
        }
    }
    Ok(())
}

impl Bounds {
    fn check_names(self, names: usize) -> Result<(), RequestError> {
        if names > self.names {
            return Err(RequestError::TooManyNames { max: self.names });
        }
        Ok(())
    }
}

/// The name of a message for errors.
#[derive(Clone, Copy)]
pub(super) struct MessageName(pub(super) &'static str);

impl MessageName {
    pub(super) fn malformed(self, error: impl std::error::Error) -> RequestError {
        RequestError::Malformed {
            message: self.0,
            reason: error.to_string(),
        }
    }

    fn text(self, field: &'static str, bytes: &[u8]) -> Result<String, RequestError> {
        match std::str::from_utf8(bytes) {
            Ok(text) => Ok(text.to_owned()),
            Err(_) => Err(RequestError::NotText {
                message: self.0,
                field,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use portolan_types::envoy::config::core::v3::Node;
    use portolan_types::envoy::service::discovery::v3 as discovery;
    use portolan_types::google::rpc;
    use proptest::prelude::*;
    use prost::Message;

    use super::*;

    const BOUNDS: Bounds = Bounds {
        size: 1 << 20,
        names: 5,
    };

    fn read(variant: Variant, message: impl Into<Bytes>) -> Result<Inbound, RequestError> {
        super::read(variant, message.into(), BOUNDS)
    }

    fn node() -> Option<Node> {
        Some(Node {
            id: "n".into(),
            ..Node::default()
        })
    }

    fn rejection() -> Option<rpc::Status> {
        Some(rpc::Status {
            code: -3,
            message: "no".into(),
            details: Vec::new(),
        })
    }

    fn locator(name: &str) -> discovery::ResourceLocator {
        discovery::ResourceLocator {
            name: name.into(),
            dynamic_parameters: [("env".into(), "prod".into())].into(),
        }
    }

    #[test]
    fn every_field_of_a_discovery_request_is_read() {
        let message = discovery::DiscoveryRequest {
            version_info: "v".into(),
            node: node(),
            resource_names: vec!["a".into(), "b".into()],
            resource_locators: vec![locator("c")],
            type_url: "t".into(),
            response_nonce: "7".into(),
            error_detail: rejection(),
        };
        let inbound = read(Variant::Sotw, message.encode_to_vec()).unwrap();
        assert_eq!(inbound.len, message.encoded_len());
        assert_eq!(inbound.node.unwrap(), node().unwrap().encode_to_vec());
        let Request::Sotw(request) = inbound.request else {
            panic!("not a SotW request");
        };
        assert_eq!(request.version, "v");
        assert_eq!(request.names, ["a", "b", "c"]);
        assert_eq!((&*request.type_url, &*request.nonce), ("t", "7"));
        assert_eq!(request.error, Some(ErrorDetail::new(-3, "no")));
    }

    #[test]
    fn every_field_of_a_delta_request_is_read() {
        let message = discovery::DeltaDiscoveryRequest {
            node: node(),
            type_url: "t".into(),
            resource_names_subscribe: vec!["a".into()],
            resource_names_unsubscribe: vec!["b".into()],
            resource_locators_subscribe: vec![locator("d")],
            resource_locators_unsubscribe: vec![locator("e")],
            initial_resource_versions: [("c".into(), "1".into())].into(),
            response_nonce: "7".into(),
            error_detail: rejection(),
        };
        let inbound = read(Variant::Delta, message.encode_to_vec()).unwrap();
        assert_eq!(inbound.node.unwrap(), node().unwrap().encode_to_vec());
        let Request::Delta(request) = inbound.request else {
            panic!("not incremental");
        };
        assert_eq!((&*request.type_url, &*request.nonce), ("t", "7"));
        assert_eq!(request.subscribe, ["a", "d"]);
        assert_eq!(request.unsubscribe, ["b", "e"]);
        assert_eq!(request.initial_versions, [("c".into(), "1".into())]);
        assert_eq!(request.error, Some(ErrorDetail::new(-3, "no")));
    }

    #[test]
    fn an_empty_error_detail_differs_from_a_missing_one() {
        let with = read(Variant::Sotw, &b"\x32\x00"[..]).unwrap();
        assert_matches!(with.request, Request::Sotw(r) if r.error == Some(ErrorDetail::default()));
        let without = read(Variant::Sotw, &b""[..]).unwrap();
        assert_matches!(without.request, Request::Sotw(r) if r.error.is_none());
        assert!(without.node.is_none());
    }

    #[test]
    fn c010_unknown_fields_are_ignored() {
        let inbound = read(Variant::Sotw, &b"\xa2\x06\x01x\x22\x01t\x98\x06\x05"[..]).unwrap();
        assert_matches!(inbound.request, Request::Sotw(r) if r.type_url == "t");
    }

    #[test]
    fn c010_the_fields_of_an_unknown_group_are_ignored() {
        let inbound = read(Variant::Sotw, &b"\x22\x01t\x7b\x22\x01u\x7c"[..]).unwrap();
        assert_matches!(inbound.request, Request::Sotw(r) if r.type_url == "t");
    }

    #[test]
    fn errors_contain_the_reason_and_the_field() {
        let wrong = |variant, message: &'static [u8]| {
            let error = read(variant, message).expect_err("not a request");
            error.to_string()
        };
        assert_eq!(
            wrong(Variant::Sotw, b"\x22\x01\xff"),
            "DiscoveryRequest.type_url is not valid UTF-8"
        );
        assert_eq!(
            wrong(Variant::Delta, b"\x12\x09t"),
            "DeltaDiscoveryRequest is not valid protobuf: a field that is longer than the message at byte 2"
        );
        assert_eq!(
            wrong(Variant::Delta, b"\x2a\x01\x0a"),
            "DeltaDiscoveryRequest.initial_resource_versions is not valid protobuf: a number that is cut off at byte 1"
        );
    }

    #[test]
    fn the_message_of_a_nack_can_end_inside_a_character() {
        let inbound = read(Variant::Sotw, &b"\x32\x04\x12\x02a\xc3"[..]).unwrap();
        let Request::Sotw(request) = inbound.request else {
            panic!("not a SotW request");
        };
        assert_eq!(request.error.unwrap().message, "a\u{fffd}");
    }

    #[test]
    fn names_are_counted_while_they_are_read() {
        let too_many = RequestError::TooManyNames { max: BOUNDS.names };
        let names = b"\x1a\x00".repeat(6);
        assert_eq!(read(Variant::Sotw, names).unwrap_err(), too_many);
        let names = b"\x1a\x00\x22\x00\x2a\x00".repeat(2);
        assert_eq!(read(Variant::Delta, names).unwrap_err(), too_many);
        let locators = b"\x3a\x00".repeat(6);
        assert_eq!(read(Variant::Sotw, locators).unwrap_err(), too_many);
        let locators = b"\x42\x00\x4a\x00".repeat(3);
        assert_eq!(read(Variant::Delta, locators).unwrap_err(), too_many);
    }

    #[test]
    fn names_share_the_memory_of_the_message() {
        let message = Bytes::from_static(b"\x1a\x01a");
        let at = message[2..].as_ptr();
        let inbound = read(Variant::Sotw, message).unwrap();
        assert_matches!(inbound.request, Request::Sotw(r) if r.names[0].as_ptr() == at);
    }

    fn some_request() -> impl Strategy<Value = discovery::DeltaDiscoveryRequest> {
        let text = "[a-zé]{0,3}";
        let names = || prop::collection::vec(text, 0..2);
        let versions = prop::collection::btree_map(text, text, 0..2);
        let locators = || prop::collection::vec(text.prop_map(|name| locator(&name)), 0..2);
        let locators = (locators(), locators());
        let error = prop::option::of((any::<i32>(), text));
        (text, names(), names(), locators, versions, text, error).prop_map(
            |(type_url, subscribe, unsubscribe, locators, versions, nonce, error)| {
                discovery::DeltaDiscoveryRequest {
                    node: None,
                    type_url,
                    resource_names_subscribe: subscribe,
                    resource_names_unsubscribe: unsubscribe,
                    resource_locators_subscribe: locators.0,
                    resource_locators_unsubscribe: locators.1,
                    initial_resource_versions: versions,
                    response_nonce: nonce,
                    error_detail: error.map(|(code, message)| rpc::Status {
                        code,
                        message,
                        details: Vec::new(),
                    }),
                }
            },
        )
    }

    fn sorted(names: &[Bytes]) -> Vec<String> {
        let texts = names.iter().map(|n| String::from_utf8(n.to_vec()).unwrap());
        let mut texts: Vec<_> = texts.collect();
        texts.sort_unstable();
        texts
    }

    /// All names, including those of locators, sorted.
    fn all(mut names: Vec<String>, locators: Vec<discovery::ResourceLocator>) -> Vec<String> {
        names.extend(locators.into_iter().map(|locator| locator.name));
        names.sort_unstable();
        names
    }

    proptest! {
        /// This reader and the generated one must agree on every message that the generated one accepts, even on damaged ones.
        #[test]
        fn requests_are_decoded_according_to_the_schema(
            request in some_request(),
            damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
        ) {
            let mut message = request.encode_to_vec();
            for (at, byte) in &damage {
                if !message.is_empty() {
                    let at = at.index(message.len());
                    message[at] = *byte;
                }
            }
            let theirs = discovery::DeltaDiscoveryRequest::decode(&message[..]);
            let bounds = Bounds { size: 1 << 20, names: 100 };
            let ours = super::read(Variant::Delta, message.into(), bounds);
            prop_assert!(theirs.is_err() || ours.is_ok());
            if let (Ok(theirs), Ok(Inbound { request: Request::Delta(ours), .. })) = (theirs, ours) {
                prop_assert_eq!(&ours.type_url, &theirs.type_url);
                prop_assert_eq!(&ours.nonce, &theirs.response_nonce);
                let subscribe = all(theirs.resource_names_subscribe, theirs.resource_locators_subscribe);
                prop_assert_eq!(sorted(&ours.subscribe), subscribe);
                let unsubscribe = all(theirs.resource_names_unsubscribe, theirs.resource_locators_unsubscribe);
                prop_assert_eq!(sorted(&ours.unsubscribe), unsubscribe);
                let versions = ours.initial_versions.iter().map(|(name, version)| {
                    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                    (text(name), text(version))
                });
                prop_assert_eq!(
                    versions.collect::<std::collections::BTreeMap<_, _>>(),
                    theirs.initial_resource_versions
                );
                let error = theirs.error_detail.map(|e| ErrorDetail::new(e.code, e.message));
                prop_assert_eq!(ours.error, error);
            }
        }
    }
}
