//! The REST variant of the xDS protocol.
//!
//! Envoy uses it if the `api_type` of a `ConfigSource` is `REST`, for example behind a network that passes only plain HTTP. It
//! then requests each type again and again: every `refresh_delay`, it sends a discovery request as JSON, and receives a
//! discovery response, or the status 304 if nothing has changed. An assignment with `endpoint_stale_after` is sent in each
//! response, which renews it. Keep `refresh_delay` below a quarter of that time. The server holds a poll without changes
//! for 0.8 s, so raise `request_timeout` from its default of 1 s, or a busy server loses renewals.
//!
//! Use gRPC where you can. With REST, updates arrive late, the server cannot order them, and Envoy sends no NACKs. If an
//! Envoy still has its old version after three equal responses, the server reports a NACK to its log, metrics and
//! callbacks. The reason is only in Envoy's log.
//!
//! ```no_run
//! use portolan::{Incoming, XdsServer, shutdown_signal};
//!
//! # async fn example(xds: XdsServer) -> Result<(), Box<dyn std::error::Error>> {
//! let routes = xds.routes().into_axum_router().merge(portolan::rest::routes(&xds));
//! xds.serve(Incoming::bind("[::]:18000")?)
//!     // Without it, clients need HTTP/2.
//!     .with_transport(xds.transport().accept_http1(true))
//!     .with_routes(routes.into())
//!     .until(shutdown_signal())
//!     .await?;
//! # Ok(())
//! # }
//! ```
//!
//! The server handles a request like a [`Fetch`](portolan_server::Method::Fetch) call: the same admission, limits, callbacks
//! and metrics apply. A client that is [refused a secret](portolan_server::AdmitAll) gets the status 403.
//!
//! | path | resources |
//! |---|---|
//! | `/v3/discovery:listeners` | listeners |
//! | `/v3/discovery:routes` | route configurations |
//! | `/v3/discovery:scoped-routes` | scoped routes |
//! | `/v3/discovery:clusters` | clusters |
//! | `/v3/discovery:endpoints` | endpoints |
//! | `/v3/discovery:secrets` | secrets |
//! | `/v3/discovery:runtime` | runtime layers |
//! | `/v3/discovery:extension_configs` | extension configurations |
//!
//! An error has the body `{"error": "…"}`. The resources of a response must be messages of the xDS APIs.
//! A request can have 4 MiB and 100,000 values, and must arrive within 10 s. A node without a snapshot gets the status 503.

mod call;
mod conversion;
mod leases;
mod problem;
mod request;

/// The version of `axum` whose types are in the API of this module.
#[doc(no_inline)]
pub use axum;
use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use http::{StatusCode, header};
use portolan_server::XdsServer;
use portolan_server::service::{Cds, Ecds, Eds, Lds, Rds, Rtds, Sds, ServiceKind, Srds};
use prost::Message as _;

use crate::rest::conversion::Conversion;
use crate::rest::problem::Problem;
use crate::rest::request::RequestReader;

/// The routes for a server, see the [module documentation](self).
pub fn routes(xds: &XdsServer) -> Router {
    Router::new()
        .route("/v3/discovery:listeners", post(discover::<Lds>))
        .route("/v3/discovery:routes", post(discover::<Rds>))
        .route("/v3/discovery:scoped-routes", post(discover::<Srds>))
        .route("/v3/discovery:clusters", post(discover::<Cds>))
        .route("/v3/discovery:endpoints", post(discover::<Eds>))
        .route("/v3/discovery:secrets", post(discover::<Sds>))
        .route("/v3/discovery:runtime", post(discover::<Rtds>))
        .route("/v3/discovery:extension_configs", post(discover::<Ecds>))
        .with_state((
            xds.clone(),
            RequestReader::new(),
            Conversion::of_responses(),
        ))
}

async fn discover<K: ServiceKind>(
    State((xds, reader, conversion)): State<(XdsServer, RequestReader, Conversion)>,
    request: Request,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let request = reader.read(body).await?;
    let version = request.version_info.clone();
    let response = call::fetch::<K>(&xds, head, request).await?;
    let is_unchanged = response.version_info == version && !version.is_empty();
    if is_unchanged && !response.resources.iter().any(leases::has_lease) {
        return Ok(StatusCode::NOT_MODIFIED.into_response());
    }
    let len = response.encoded_len();
    let json = conversion.run(len, move || portolan_files::to_json(&response));
    let json = json.await.map_err(|error| call::failed(&error))?;
    let headers = [(header::CONTENT_TYPE, "application/json")];
    Ok((headers, json).into_response())
}
