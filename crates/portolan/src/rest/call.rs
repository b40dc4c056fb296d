//! Calls the unary method of a discovery service, as a gRPC client does.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::request::Parts;
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::BodyExt;
use portolan_server::XdsServer;
use portolan_server::service::ServiceKind;
use portolan_types::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;

use crate::rest::problem::Problem;

/// The header of a gRPC message: a flag for compression, and the length.
const HEADER: usize = 5;

/// Fetches resources. `head` has the headers and extensions of the HTTP request, such as the address of the client.
pub(crate) async fn fetch<K: ServiceKind>(
    xds: &XdsServer,
    mut head: Parts,
    request: DiscoveryRequest,
) -> Result<DiscoveryResponse, Problem> {
    let method = K::FETCH.unwrap_or_default();
    let path = format!("/{}/{method}", K::NAME);
    head.uri = path.parse().expect("names of services are paths");
    head.method = Method::POST;
    let body = Body::new(http_body_util::Full::new(frame(request)));
    let response = xds
        .service::<K>()
        .call(Request::from_parts(head, body))
        .await;
    let (head, body) = response.unwrap_or_else(|never| match never {}).into_parts();
    let collected = body.collect().await.map_err(|error| failed(&error))?;
    let trailers = collected.trailers().cloned().unwrap_or_default();
    let message = message(collected.to_bytes());
    match (status(&head.headers, &trailers), message) {
        (Some(status), _) if status.code() != tonic::Code::Ok => Err(Problem::of_call(&status)),
        (_, Some(message)) => DiscoveryResponse::decode(message).map_err(|error| failed(&error)),
        _ => Err(failed(&"the server sent no response")),
    }
}

fn frame(request: DiscoveryRequest) -> Bytes {
    let len = request.encoded_len();
    let mut frame = BytesMut::with_capacity(HEADER + len);
    frame.put_u8(0);
    // A request is smaller than its JSON, whose size is limited.
    frame.put_u32(len as u32);
    request.encode(&mut frame).expect("the buffer grows");
    frame.freeze()
}

/// The only message of a response.
fn message(mut body: Bytes) -> Option<Bytes> {
    if body.len() < HEADER {
        return None;
    }

    body.advance(HEADER);
    Some(body)
}

/// The status of a call that the server rejected is in the headers.
fn status(headers: &HeaderMap, trailers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(trailers).or_else(|| Status::from_header_map(headers))
}

pub(crate) fn failed(error: &dyn std::fmt::Display) -> Problem {
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}
