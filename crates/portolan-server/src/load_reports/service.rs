//! The service does not use the generated stub, which would decode reports before admission and without limits.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::try_unfold;
use http::{Request, Response};
use portolan_types::envoy::service::load_stats::v3::LoadStatsResponse;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{EncodeBody, EncodeBuf, Encoder};
use tonic::server::NamedService;
use tower_service::Service;

use super::LoadReports;
use super::stream::LoadStream;
use crate::grpc_status::Rejection;
use crate::peer::connection_of;
use crate::service::grpc_response;

/// The gRPC service of [`LoadReports`].
#[derive(Clone, Debug)]
pub struct LoadService(pub(super) LoadReports);

impl LoadService {
    fn open(&self, request: Request<Body>) -> Result<Response<Body>, Rejection> {
        if !request.uri().path().ends_with("/StreamLoadStats") {
            return Err(Rejection::NoSuchMethod);
        }
        let stream = LoadStream::open(Arc::clone(&self.0.0), request)?;
        let responses = try_unfold(stream, |mut stream| async {
            Ok(stream.next().await?.map(|response| (response, stream)))
        });
        let body =
            EncodeBody::new_server(ResponseEncoder, responses, None, Default::default(), None);
        Ok(grpc_response(Body::new(body)))
    }
}

impl NamedService for LoadService {
    const NAME: &'static str = "envoy.service.load_stats.v3.LoadReportingService";
}

impl<B> Service<Request<B>> for LoadService
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let peer = connection_of(request.extensions());
        ready(Ok(self.open(request.map(Body::new)).unwrap_or_else(
            |rejection| {
                self.0.0.server.log.not_opened(peer, Self::NAME, rejection);
                rejection.status().into_http()
            },
        )))
    }
}

struct ResponseEncoder;

impl Encoder for ResponseEncoder {
    type Item = LoadStatsResponse;
    type Error = Status;

    fn encode(&mut self, response: Self::Item, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        prost::Message::encode(&response, out).map_err(|error| Status::internal(error.to_string()))
    }
}
