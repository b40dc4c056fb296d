//! The authorization service: a request needs a key of the tenant that its route names.

use portolan::tonic::{Code, Request, Response, Status, async_trait};
use portolan::types::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use portolan::types::envoy::service::auth::v3::authorization_server::Authorization;
use portolan::types::envoy::service::auth::v3::check_response::HttpResponse;
use portolan::types::envoy::service::auth::v3::{
    AttributeContext, CheckRequest, CheckResponse, DeniedHttpResponse, OkHttpResponse,
};
use portolan::types::envoy::r#type::v3::HttpStatus;
use portolan::types::google::rpc;
use portolan::types::prost_types::value::Kind;

use crate::keys::Keys;
use crate::translate::METADATA;

pub(crate) struct Authorizer(pub(crate) Keys);

#[async_trait]
impl Authorization for Authorizer {
    async fn check(
        &self,
        request: Request<CheckRequest>,
    ) -> Result<Response<CheckResponse>, Status> {
        let attributes = request.into_inner().attributes.unwrap_or_default();
        let (Some(tenant), Some(key)) = (route_tenant(&attributes), api_key(&attributes)) else {
            return Ok(deny());
        };
        match self.0.is_valid(tenant, key).await {
            Some(true) => Ok(allow(tenant)),
            Some(false) => Ok(deny()),
            None => Err(Status::unavailable("no model yet")),
        }
    }
}

fn route_tenant(attributes: &AttributeContext) -> Option<&str> {
    let metadata = &attributes.route_metadata_context.as_ref()?.filter_metadata;
    match &metadata.get(METADATA)?.fields.get("tenant")?.kind {
        Some(Kind::StringValue(tenant)) => Some(tenant),
        _ => None,
    }
}

fn api_key(attributes: &AttributeContext) -> Option<&str> {
    let http = attributes.request.as_ref()?.http.as_ref()?;
    http.headers.get("x-api-key").map(String::as_str)
}

fn allow(tenant: &str) -> Response<CheckResponse> {
    // This replaces any `x-tenant` that the client sent.
    let header = HeaderValueOption {
        header: Some(HeaderValue {
            key: "x-tenant".to_owned(),
            value: tenant.to_owned(),
            ..HeaderValue::default()
        }),
        ..HeaderValueOption::default()
    };
    let allowed = OkHttpResponse {
        headers: vec![header],
        headers_to_remove: vec!["x-api-key".to_owned()],
        ..OkHttpResponse::default()
    };
    respond(Code::Ok, HttpResponse::OkResponse(allowed))
}

fn deny() -> Response<CheckResponse> {
    let denied = DeniedHttpResponse {
        status: Some(HttpStatus { code: 401 }),
        ..DeniedHttpResponse::default()
    };
    respond(Code::Unauthenticated, HttpResponse::DeniedResponse(denied))
}

/// Only `status` decides. Without it, Envoy allows the request despite a `DeniedResponse`.
fn respond(code: Code, http_response: HttpResponse) -> Response<CheckResponse> {
    Response::new(CheckResponse {
        status: Some(rpc::Status {
            code: code.into(),
            ..rpc::Status::default()
        }),
        http_response: Some(http_response),
        ..CheckResponse::default()
    })
}
