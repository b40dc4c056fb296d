use portolan_engine::{ErrorDetail, Variant};
use portolan_server::{CloseReason, RequestError};
use portolan_types::envoy::service::discovery::v3::{DeltaDiscoveryRequest, DiscoveryRequest};
use portolan_types::google::rpc;
use prost::{DecodeError, Message};

use super::recorder::Seen;
use super::talk::{MAX_NAMES, MAX_REQUEST, Talk, run};

/// The first message of a SotW stream: if the server and the generated decoder both accept it, they read the same.
pub fn sotw_request(message: &[u8]) {
    let theirs = DiscoveryRequest::decode(message).map(|request| Read {
        type_url: request.type_url,
        nonce: request.response_nonce,
        error: request.error_detail.map(error),
        names: request.resource_names.len() + request.resource_locators.len(),
        unsubscribed: 0,
        total: request.resource_names.len() + request.resource_locators.len(),
    });
    run(compare(Variant::Sotw, message, theirs));
}

/// The first message of a delta stream: if the server and the generated decoder both accept it, they read the same.
pub fn delta_request(message: &[u8]) {
    let theirs = DeltaDiscoveryRequest::decode(message).map(|request| {
        let (names, unsubscribed) = (
            request.resource_names_subscribe.len() + request.resource_locators_subscribe.len(),
            request.resource_names_unsubscribe.len() + request.resource_locators_unsubscribe.len(),
        );
        Read {
            type_url: request.type_url,
            nonce: request.response_nonce,
            error: request.error_detail.map(error),
            names,
            unsubscribed,
            total: names + unsubscribed + request.initial_resource_versions.len(),
        }
    });
    run(compare(Variant::Delta, message, theirs));
}

/// The content of a request according to the generated decoder.
#[derive(Debug)]
struct Read {
    type_url: String,
    nonce: String,
    error: Option<ErrorDetail>,
    names: usize,
    unsubscribed: usize,
    /// The number of names in all lists.
    total: usize,
}

fn error(status: rpc::Status) -> ErrorDetail {
    ErrorDetail::new(status.code, status.message)
}

async fn compare(variant: Variant, message: &[u8], theirs: Result<Read, DecodeError>) {
    let mut talk = Talk::open(variant).await;
    talk.publish(3, 0);
    talk.send(message);
    talk.end().await;
    let recorded = talk.recorder.recorded();
    match (recorded.requests.as_slice(), theirs) {
        ([ours], Ok(theirs)) => assert_alike(ours, &theirs),
        ([], Ok(theirs)) => assert_refusable(&recorded.closed[0], message.len(), &theirs),
        // The server skips fields that it does not need, so it may accept more.
        ([_] | [], Err(_)) => {}
        (more, _) => panic!("one message was {} requests", more.len()),
    }
}

fn assert_alike(ours: &Seen, theirs: &Read) {
    assert_eq!(ours.type_url, theirs.type_url);
    assert_eq!(ours.nonce, theirs.nonce);
    assert_eq!(ours.error, theirs.error);
    assert_eq!(ours.names, theirs.names);
    assert_eq!(ours.unsubscribed, theirs.unsubscribed);
}

/// If the generated decoder accepts a request, the server may deny it only because of a limit.
fn assert_refusable(reason: &CloseReason, len: usize, theirs: &Read) {
    let refusable = match reason {
        CloseReason::Unreadable(RequestError::TooLarge { .. }) => len > MAX_REQUEST,
        // Repeated entries, of which the last one counts, are limited too.
        CloseReason::Unreadable(RequestError::TooManyNames { .. }) => {
            theirs.total > MAX_NAMES || len > 2 * MAX_NAMES
        }
        _ => false,
    };
    assert!(refusable, "{reason} {theirs:?}");
}
