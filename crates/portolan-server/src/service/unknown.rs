//! The answer to a call of a service that the routes do not have. tonic's own answer has no text, so Envoy logs only `12`.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;

use http::{Extensions, Uri};
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;

use crate::peer::connection_of;
use crate::shared::Shared;
use crate::text::{MAX_LOGGED, cut};

/// The start of each path of the REST variant.
const REST_PREFIX: &str = "/v3/discovery:";

/// Routes without services. Their fallback takes the place of tonic's, so a user can replace it in the same way.
pub(super) fn empty_routes(server: &Arc<Shared>) -> Routes {
    let server = Arc::clone(server);
    let answer = move |uri: Uri, extensions: Extensions| {
        ready(status(&server, connection_of(&extensions), uri.path()).into_http::<Body>())
    };
    Routes::from(Routes::default().into_axum_router().fallback(answer))
}

/// The `path` of a gRPC call is `/SERVICE/METHOD`. A poll with REST arrives here if its cluster has HTTP/2.
fn status(server: &Shared, peer: Option<SocketAddr>, path: &str) -> Status {
    if path.starts_with(REST_PREFIX) {
        server.log.unserved_rest(peer, cut(path, MAX_LOGGED));
    }
    let service = cut(path.split('/').nth(1).unwrap_or_default(), MAX_LOGGED);
    // Healthy clients try other services, such as reflection, and do without them.
    if !service.starts_with("envoy.") {
        return Status::unimplemented(format!("unknown service {service}"));
    }
    let remedy = if service.contains(".v2.") {
        "use version 3 of the API: set transport_api_version and resource_api_version to V3, or update the client"
    } else {
        "remove this service from the client's configuration, or add it to the server"
    };
    server.log.unknown_service(peer, service, remedy);
    Status::unimplemented(format!("unknown service {service}; {remedy}"))
}
