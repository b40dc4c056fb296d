//! Decides which clients may read the status of all nodes.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Once};

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::middleware::{Next, from_fn, map_request};
use axum::response::{IntoResponse, Response};
use http::{Extensions, HeaderMap, StatusCode, header};
use portolan_core::Peer;
use portolan_server::XdsServer;
use portolan_server::internal::{is_authenticated, is_local};
use tonic::Status;

use crate::reply::Problem;

/// The clients that may use the routes.
#[derive(Clone, Default)]
pub(crate) enum Operators {
    /// The default: like `WithoutCertificate`, but only on this machine.
    #[default]
    Local,
    /// The default if the routes require a token. On a port with mutual TLS, each proxy has a valid certificate, and must not read the
    /// resources of other tenants.
    WithoutCertificate,
    /// Those that the user's function accepts.
    Chosen(Arc<dyn Fn(&Peer) -> bool + Send + Sync>),
}

/// Why a client may not use the routes.
#[derive(Clone, Copy, Debug)]
enum Denial {
    Remote,
    UnknownAddress,
    HasCertificate,
    NoOperator,
}

impl Operators {
    /// Denies the requests of all other clients, on a server of the user.
    pub(crate) fn guard(&self, xds: &XdsServer, routes: Router) -> Router {
        let operators = self.clone();
        let xds = xds.clone();
        // The remedy is the same for all clients, and any of them could fill the log.
        let warning = Arc::new(Once::new());
        routes.route_layer(from_fn(move |request: Request, next: Next| {
            let verdict = operators.check(&xds, request.extensions());
            if let Err(denial @ (Denial::Remote | Denial::UnknownAddress)) = verdict {
                let reason = denial.reason();
                warning.call_once(|| tracing::warn!(reason, "fleet page denied a client"));
            }
            async move {
                match verdict {
                    Ok(()) => next.run(request).await,
                    Err(denial) => denial.response(request.headers()),
                }
            }
        }))
    }

    /// Like [`guard`](Self::guard), on a listener of our own without TLS. Its requests have a [`ConnectInfo`].
    pub(crate) fn guard_listener(&self, xds: &XdsServer, routes: Router) -> Router {
        // No client has a certificate here. The function of `with_peer` may expect another transport, so the defaults do not call it.
        match self {
            Self::Local => self.guard(xds, routes).layer(map_request(as_own_listener)),
            Self::WithoutCertificate => routes.layer(map_request(as_own_listener)),
            Self::Chosen(_) => self.guard(xds, routes),
        }
    }

    fn check(&self, xds: &XdsServer, extensions: &Extensions) -> Result<(), Denial> {
        let peer = peer(xds, extensions).ok_or(Denial::NoOperator)?;
        if let Self::Chosen(is_operator) = self {
            return match crate::panics::contain("the operator check", || is_operator(&peer)) {
                Some(true) => Ok(()),
                Some(false) | None => Err(Denial::NoOperator),
            };
        }
        if is_authenticated(&peer, extensions) {
            return Err(Denial::HasCertificate);
        }
        if matches!(self, Self::Local) && !is_local(&peer, extensions) {
            return Err(match peer.address() {
                Some(_) => Denial::Remote,
                None => Denial::UnknownAddress,
            });
        }
        Ok(())
    }
}

impl fmt::Debug for Operators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Operators")
    }
}

impl Denial {
    fn reason(self) -> &'static str {
        match self {
            Self::Remote => {
                "the client may be on another machine, because it does not connect from 127.0.0.1 or ::1 to a loopback address; to admit it, call `Admin::with_token` or `Admin::with_operators`"
            }
            Self::UnknownAddress => {
                "the client's address is unknown, so it counts as remote; on an axum server, use `into_make_service_with_connect_info::<SocketAddr>()`; to admit remote clients, call `Admin::with_token` or `Admin::with_operators`"
            }
            Self::HasCertificate => {
                "the client is not an operator; a client with a certificate or an identity needs a rule in `Admin::with_operators`"
            }
            Self::NoOperator => "the client is not an operator",
        }
    }

    /// A gRPC client would read a body of JSON as a damaged message, and report that instead of the denial.
    fn response(self, request: &HeaderMap) -> Response {
        if !is_grpc(request) {
            return Problem::denied(self.reason()).into_response();
        }
        let mut response = Status::permission_denied(self.reason()).into_http();
        *response.status_mut() = StatusCode::FORBIDDEN;
        response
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

pub(crate) fn is_grpc(request: &HeaderMap) -> bool {
    let content_type = request.get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// The address of the client according to axum.
fn address_of(extensions: &Extensions) -> Option<SocketAddr> {
    let ConnectInfo(address) = extensions.get()?;
    Some(*address)
}
