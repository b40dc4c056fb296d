//! The backend of the clients' calls.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use portolan_tests::TestError;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::Service;

/// A gRPC server whose only method returns its name. Stops when dropped.
#[derive(Debug)]
pub(crate) struct Backend {
    pub(crate) address: SocketAddr,
    calls: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Backend {
    /// Starts on a free port of the loopback address.
    pub(crate) async fn start(name: &'static str) -> Result<Self, TestError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let calls = Arc::default();
        let serve = Server::builder()
            .add_service(Name(name, Arc::clone(&calls)))
            .serve_with_incoming(incoming);
        let task = tokio::spawn(async move { drop(serve.await) });
        Ok(Self {
            address,
            calls,
            task,
        })
    }

    /// The number of answered calls.
    pub(crate) fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Clone, Debug)]
struct Name(&'static str, Arc<AtomicU64>);

impl NamedService for Name {
    const NAME: &'static str = "portolan.test.Backend";
}

/// A `google.protobuf.Empty` is answered by a `google.protobuf.StringValue`.
impl UnaryService<()> for Name {
    type Response = String;
    type Future = Ready<Result<Response<String>, Status>>;

    fn call(&mut self, _: Request<()>) -> Self::Future {
        self.1.fetch_add(1, Ordering::Relaxed);
        ready(Ok(Response::new(self.0.to_owned())))
    }
}

impl Service<http::Request<Body>> for Name {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let name = self.clone();
        Box::pin(async move {
            let codec = ProstCodec::<String, ()>::default();
            Ok(Grpc::new(codec).unary(name, request).await)
        })
    }
}
