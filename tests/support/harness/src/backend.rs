//! The upstream of a proxy or of a gRPC client.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::HeaderValue;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_stream::StreamExt as _;

use crate::{Authority, Identity, TestError};

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// A server for HTTP/1.1 and HTTP/2 that responds with its name. A gRPC call of any method gets the name as a
/// `google.protobuf.StringValue`. The query of a request can delay the response:
///
/// | query | response |
/// |---|---|
/// | `late_head=MS` | is delayed |
/// | `late_body=MS` | its second half is delayed |
/// | `late_failure=MS` | is delayed, and has status 503 for Envoy's first attempt |
///
/// Dropping it closes its port and its connections.
#[derive(Debug)]
pub struct Backend {
    address: SocketAddr,
    calls: Arc<AtomicU64>,
    _task: JoinSet<()>,
}

impl Backend {
    /// Starts on a free port of the loopback address.
    pub async fn start(name: &str) -> Result<Self, TestError> {
        Self::start_on(LOOPBACK, name).await
    }

    /// Starts on a free port of another address of this machine.
    pub async fn start_on(host: IpAddr, name: &str) -> Result<Self, TestError> {
        Self::listen(host, None, named(name)).await
    }

    /// Like [`start`](Self::start), for clients that use TLS.
    pub async fn start_tls(name: &str, identity: &Identity) -> Result<Self, TestError> {
        Self::listen(LOOPBACK, Some(identity.acceptor(None)?), named(name)).await
    }

    /// Like [`start_tls`](Self::start_tls), for clients with a certificate of this authority.
    pub async fn start_mutual_tls(
        name: &str,
        identity: &Identity,
        clients: &Authority,
    ) -> Result<Self, TestError> {
        let tls = identity.acceptor(Some(clients))?;
        Self::listen(LOOPBACK, Some(tls), named(name)).await
    }

    /// Like [`start`](Self::start), with other responses than a name. The header `grpc-status` sets the status of a gRPC call.
    pub async fn answering(
        answer: impl Fn(&Request<Bytes>) -> Response<String> + Send + Sync + 'static,
    ) -> Result<Self, TestError> {
        Self::listen(LOOPBACK, None, Arc::new(answer)).await
    }

    async fn listen(
        host: IpAddr,
        tls: Option<TlsAcceptor>,
        answer: Answer,
    ) -> Result<Self, TestError> {
        let listener = TcpListener::bind((host, 0)).await?;
        let (address, calls) = (listener.local_addr()?, Arc::<AtomicU64>::default());
        let counter = Arc::clone(&calls);
        let service = service_fn(move |request| {
            counter.fetch_add(1, Ordering::Relaxed);
            respond(request, Arc::clone(&answer))
        });
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, service) = (tls.clone(), service.clone());
                // The client counts failed connections.
                connections.spawn(async move {
                    stream.set_nodelay(true)?;
                    let server = auto::Builder::new(TokioExecutor::new());
                    let Some(tls) = tls else {
                        return server.serve_connection(TokioIo::new(stream), service).await;
                    };
                    let stream = TokioIo::new(tls.accept(stream).await?);
                    server.serve_connection(stream, service).await
                });
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self {
            address,
            calls,
            _task: task,
        })
    }

    /// Its address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The number of requests so far.
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }
}

type Answer = Arc<dyn Fn(&Request<Bytes>) -> Response<String> + Send + Sync>;
type Body = BoxBody<Bytes, std::convert::Infallible>;

fn named(name: &str) -> Answer {
    let name = name.to_owned();
    Arc::new(move |_| Response::new(name.clone()))
}

async fn respond(request: Request<Incoming>, answer: Answer) -> hyper::Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let request = Request::from_parts(head, body.collect().await?.to_bytes());
    let mut response = answer(&request);
    let header = |name| request.headers().get(name).map(HeaderValue::as_bytes);
    if header("content-type").is_some_and(|kind| kind.starts_with(b"application/grpc")) {
        let kind = HeaderValue::from_static("application/grpc");
        response.headers_mut().insert("content-type", kind);
        let status = response.headers_mut().remove("grpc-status");
        let status = status.unwrap_or_else(|| HeaderValue::from_static("0"));
        return Ok(response.map(|text| grpc(text, status)));
    }
    let late = |way: &str| {
        let mut pairs = request.uri().query()?.split('&');
        let millis = pairs.find_map(|pair| pair.strip_prefix(way))?;
        millis.parse().ok().map(Duration::from_millis)
    };
    if let Some(late) = late("late_head=") {
        sleep(late).await;
    }
    let is_first = header("x-envoy-attempt-count").is_none_or(|count| count == b"1");
    if let Some(late) = late("late_failure=").filter(|_| is_first) {
        sleep(late).await;
        response = Response::default();
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(response.map(|body| match late("late_body=") {
        None => body.boxed(),
        Some(late) => in_two(body.into(), late),
    }))
}

/// One message, and the status.
fn grpc(text: String, status: HeaderValue) -> Body {
    let mut frame = vec![0];
    frame.put_u32(text.encoded_len() as u32);
    frame.extend(text.encode_to_vec());
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", status);
    let trailers = std::future::ready(Some(Ok(trailers)));
    Full::from(frame).with_trailers(trailers).boxed()
}

/// A body whose second half is delayed.
fn in_two(mut body: Bytes, late: Duration) -> Body {
    let first = tokio_stream::once(body.split_to(body.len() / 2));
    let second = tokio_stream::once(body).then(move |body| async move {
        sleep(late).await;
        body
    });
    let frames = first.chain(second).map(|part| Ok(Frame::data(part)));
    StreamBody::new(frames).boxed()
}
