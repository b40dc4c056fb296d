//! Decides which clients may read the status of all nodes.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::middleware::{Next, from_fn, map_request};
use axum::response::{IntoResponse, Response};
use http::{Extensions, HeaderMap, StatusCode, header};
use portolan_core::Peer;
use portolan_server::XdsServer;
use portolan_server::transport::has_client_certificate;
use tonic::Status;
use tonic::transport::server::TcpConnectInfo;

use crate::reply::Problem;

/// The clients that may use the routes.
#[derive(Clone, Default)]
pub(crate) enum Operators {
    /// On a port with mutual TLS, each proxy has a valid certificate. It must not read the resources of other tenants.
    #[default]
    WithoutCertificate,
    /// Those that the user's function accepts.
    Chosen(Arc<dyn Fn(&Peer) -> bool + Send + Sync>),
}

impl Operators {
    /// Denies the requests of all other clients, on a server of the user.
    pub(crate) fn guard(&self, xds: &XdsServer, routes: Router) -> Router {
        let operators = self.clone();
        let xds = xds.clone();
        routes.route_layer(from_fn(move |request: Request, next: Next| {
            let is_allowed = operators.include(&xds, request.extensions());
            async move {
                if is_allowed {
                    next.run(request).await
                } else {
                    denial(request.headers())
                }
            }
        }))
    }

    /// Like [`guard`](Self::guard), on a listener of our own without TLS. Its requests have a [`ConnectInfo`].
    pub(crate) fn guard_listener(&self, xds: &XdsServer, routes: Router) -> Router {
        match self {
            // No client has a certificate here. The function of `with_peer` may expect another transport, so it is not called.
            Self::WithoutCertificate => routes.layer(map_request(as_own_listener)),
            Self::Chosen(_) => self.guard(xds, routes).layer(map_request(as_from_tonic)),
        }
    }

    fn include(&self, xds: &XdsServer, extensions: &Extensions) -> bool {
        let Some(peer) = peer(xds, extensions) else {
            return false;
        };
        match self {
            // The function of `with_peer` may leave out the certificates of the connection.
            Self::WithoutCertificate => {
                let is_known = peer.identity().is_some() || !peer.certificates().is_empty();
                !is_known && !has_client_certificate(extensions)
            }
            Self::Chosen(is_operator) => {
                crate::panics::contain("the operator check", || is_operator(&peer)).unwrap_or(false)
            }
        }
    }
}

impl fmt::Debug for Operators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Operators")
    }
}

/// The client of a request. `None` if the function of `with_peer` panics.
pub(crate) fn peer(xds: &XdsServer, extensions: &Extensions) -> Option<Peer> {
    let peer = match extensions.get::<OwnListener>() {
        Some(_) => Peer::unknown(),
        None => xds.peer_of(extensions)?,
    };
    Some(match peer.address().or_else(|| address_of(extensions)) {
        Some(address) => peer.with_address(address),
        None => peer,
    })
}

/// Marks a request for which the function of `with_peer` is not called.
#[derive(Clone)]
struct OwnListener;

async fn as_own_listener(mut request: Request) -> Request {
    request.extensions_mut().insert(OwnListener);
    request
}

/// A gRPC client would read a body of JSON as a damaged message, and report that instead of the denial.
fn denial(request: &HeaderMap) -> Response {
    const REASON: &str = "the client is not an operator";
    if !is_grpc(request) {
        return Problem::denied(REASON).into_response();
    }
    let mut response = Status::permission_denied(REASON).into_http();
    *response.status_mut() = StatusCode::FORBIDDEN;
    response
}

pub(crate) fn is_grpc(request: &HeaderMap) -> bool {
    let content_type = request.get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// The address of the client according to axum.
fn address_of(extensions: &Extensions) -> Option<SocketAddr> {
    let ConnectInfo(address) = extensions.get()?;
    Some(*address)
}

/// Adds the address in the form that a function for `with_peer` usually reads.
async fn as_from_tonic(mut request: Request) -> Request {
    let info = TcpConnectInfo {
        local_addr: None,
        remote_addr: address_of(request.extensions()),
    };
    request.extensions_mut().insert(info);
    request
}
