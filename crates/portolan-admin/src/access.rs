use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use portolan_core::Peer;
use portolan_server::XdsServer;

use crate::reply::Problem;

/// Decides which clients may read the status of all nodes.
#[derive(Clone)]
pub(crate) struct Operators(pub(crate) Arc<dyn Fn(&Peer) -> bool + Send + Sync>);

impl Operators {
    /// Denies the requests of all other clients.
    pub(crate) fn guard(&self, xds: &XdsServer, routes: Router) -> Router {
        let (is_operator, xds) = (Arc::clone(&self.0), xds.clone());
        routes.route_layer(from_fn(move |request: Request, next: Next| {
            let peer = xds.peer_of(request.extensions());
            let is_allowed = peer.is_some_and(|peer| is_operator(&peer));
            async move {
                match is_allowed {
                    true => next.run(request).await,
                    false => Problem::denied("the client is not an operator").into_response(),
                }
            }
        }))
    }
}

impl Default for Operators {
    /// On a port with mutual TLS, each proxy has a valid certificate. It must not read the resources of other tenants.
    fn default() -> Self {
        Self(Arc::new(|peer| {
            peer.identity().is_none() && peer.certificates().is_empty()
        }))
    }
}

impl fmt::Debug for Operators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Operators")
    }
}
