//! A plain tonic server that sends encoded responses to each stream, and discards the requests.

use std::convert::{Infallible, identity};
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes};
use portolan_load::{Error, FloorResponses, run_floor};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::{Grpc, NamedService, StreamingService};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

fn main() -> Result<(), Error> {
    run_floor(identity, |listener, response| async {
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let server = Server::builder().add_service(Ads(response));
        Ok(server.serve_with_incoming(incoming).await?)
    })
}

#[derive(Clone)]
struct Ads(watch::Receiver<FloorResponses>);

impl Ads {
    async fn answer(
        mut self,
        mut requests: Streaming<()>,
        responses: mpsc::Sender<Result<Bytes, Status>>,
    ) -> Result<(), Error> {
        let first = self.0.borrow_and_update().first.clone();
        for response in first {
            requests.message().await?;
            responses.send(Ok(response)).await?;
        }
        loop {
            tokio::select! {
                request = requests.message() => request?.ok_or("the stream has ended")?,
                Ok(()) = self.0.changed() => {
                    let response = self.0.borrow().change.clone();
                    responses.send(Ok(response)).await?;
                }
            }
        }
    }
}

impl NamedService for Ads {
    const NAME: &'static str = "envoy.service.discovery.v3.AggregatedDiscoveryService";
}

impl Service<http::Request<Body>> for Ads {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let ads = self.clone();
        Box::pin(async { Ok(Grpc::new(Raw).streaming(ads, request).await) })
    }
}

impl StreamingService<()> for Ads {
    type Response = Bytes;
    type ResponseStream = ReceiverStream<Result<Bytes, Status>>;
    type Future = std::future::Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<()>>) -> Self::Future {
        let (sender, responses) = mpsc::channel(1);
        tokio::spawn(self.clone().answer(request.into_inner(), sender));
        std::future::ready(Ok(Response::new(responses.into())))
    }
}

struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, response: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(response);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, request: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        request.advance(request.remaining());
        Ok(Some(()))
    }
}
