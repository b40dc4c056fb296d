//! An HTTP server with limits, for the ports beside xDS.
//!
//! `axum::serve` keeps each connection for as long as its client does. A prober that leaks connections would take all file
//! descriptors, and the control plane could neither read its source nor accept a proxy.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::serve::Listener;
use http::Request;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use portolan_core::internal::lock;
use portolan_server::internal::max_http_connections;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::transport::server::Connected;
use tower::ServiceExt as _;

use crate::wrong_port::WrongPortLog;

/// Longer than the default interval of Prometheus, so that a scrape does not meet a closing connection.
const MAX_IDLE: Duration = Duration::from_secs(75);
/// The further time for a slow client to read the end of its last response.
const GRACE: Duration = Duration::from_mins(5);

/// Serves HTTP/1.1 and HTTP/2 until the future is dropped. Each request has a [`ConnectInfo`] with a [`SocketAddr`], and tonic's
/// `TcpConnectInfo`, which also has the address of the server.
pub async fn serve_http(listener: TcpListener, routes: Router) -> Infallible {
    serve(listener, routes, max_http_connections()).await
}

async fn serve(
    mut listener: impl Listener<Addr = SocketAddr, Io: Connected>,
    routes: Router,
    max_connections: usize,
) -> Infallible {
    let mut open = OpenConnections::default();
    let wrong_port = Arc::new(WrongPortLog::new());
    loop {
        let (stream, peer) = listener.accept().await;
        // A refusal would let leaked connections lock out the liveness probe and the operator.
        open.reduce_below(max_connections).await;
        let usage = Usage::new();
        let connection = serve_connection(
            stream,
            peer,
            routes.clone(),
            usage.clone(),
            Arc::clone(&wrong_port),
        );
        let task = open.tasks.spawn(connection);
        open.by_id.insert(task.id(), (task, usage));
    }
}

async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Connected + Send + Unpin + 'static,
    peer: SocketAddr,
    routes: Router,
    usage: Usage,
    wrong_port: Arc<WrongPortLog>,
) {
    let of_requests = usage.clone();
    let addresses = stream.connect_info();
    let service = service_fn(move |mut request: Request<Incoming>| {
        let open_request = of_requests.open_request();
        wrong_port.note_request(peer, request.uri().path());
        request.extensions_mut().insert(ConnectInfo(peer));
        request.extensions_mut().insert(addresses.clone());
        let response = routes.clone().oneshot(request);
        async move {
            let Ok(response) = response.await;
            // The body owns the request, because a CSDS stream lasts as long as its body.
            let response = response.map(|body| {
                body.map_err(move |error| {
                    let _ = &open_request;
                    error
                })
            });
            Ok::<_, Infallible>(response)
        }
    });
    let builder = Builder::new(TokioExecutor::new());
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    // An error concerns only this client.
    tokio::select! {
        _ = connection.as_mut() => return,
        () = usage.idle_too_long() => {}
    }
    connection.as_mut().graceful_shutdown();
    let _ = timeout(GRACE, connection).await;
}

#[derive(Default)]
struct OpenConnections {
    tasks: JoinSet<()>,
    by_id: HashMap<Id, (AbortHandle, Usage)>,
}

impl OpenConnections {
    /// Returns when the descriptor of the closed connection is free, so a burst cannot exceed the limit.
    async fn reduce_below(&mut self, max: usize) {
        while let Some(ended) = self.tasks.try_join_next_with_id() {
            self.forget(ended);
        }
        if self.tasks.len() < max {
            return;
        }
        let connections = self.by_id.values();
        let least_used = connections.min_by_key(|(_, usage)| {
            let state = usage.state();
            (state.is_busy(), state.changed)
        });
        if let Some((task, _)) = least_used {
            task.abort();
        }
        if let Some(ended) = self.tasks.join_next_with_id().await {
            self.forget(ended);
        }
    }

    fn forget(&mut self, ended: Result<(Id, ()), JoinError>) {
        let id = match ended {
            Ok((id, ())) => id,
            Err(error) => error.id(),
        };
        self.by_id.remove(&id);
    }
}

/// The requests of one connection.
#[derive(Clone)]
struct Usage(Arc<Mutex<UsageState>>);

#[derive(Clone, Copy)]
struct UsageState {
    open_requests: usize,
    /// The time at which the connection was accepted, or its last request started or ended.
    changed: Instant,
}

/// Counts a request until it is dropped.
struct OpenRequest(Usage);

impl Usage {
    fn new() -> Self {
        Self(Arc::new(Mutex::new(UsageState {
            open_requests: 0,
            changed: Instant::now(),
        })))
    }

    fn state(&self) -> UsageState {
        *lock(&self.0)
    }

    fn open_request(&self) -> OpenRequest {
        let mut state = lock(&self.0);
        state.open_requests += 1;
        state.changed = Instant::now();
        OpenRequest(self.clone())
    }

    async fn idle_too_long(&self) {
        loop {
            let now = Instant::now();
            let state = self.state();
            let idle_since = if state.is_busy() { now } else { state.changed };
            if now >= idle_since + MAX_IDLE {
                return;
            }
            sleep_until(idle_since + MAX_IDLE).await;
        }
    }
}

impl UsageState {
    fn is_busy(self) -> bool {
        self.open_requests > 0
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut state = lock(&self.0.0);
        state.open_requests -= 1;
        state.changed = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use axum::body::Body;
    use axum::routing::get;
    use futures_util::stream;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const HOUR: Duration = Duration::from_hours(1);

    struct InMemory(UnboundedReceiver<DuplexStream>);

    impl Listener for InMemory {
        type Io = DuplexStream;
        type Addr = SocketAddr;

        async fn accept(&mut self) -> (DuplexStream, SocketAddr) {
            (self.0.recv().await.unwrap(), self.local_addr().unwrap())
        }

        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(([127, 0, 0, 1], 1).into())
        }
    }

    struct Server(UnboundedSender<DuplexStream>);

    impl Server {
        fn start(max_connections: usize) -> Self {
            let late = || async {
                sleep(HOUR).await;
                Ok::<_, Infallible>("done")
            };
            let routes = Router::new()
                .route("/", get(async || "done"))
                .route("/late-head", get(late))
                .route(
                    "/late-body",
                    get(move || async move { Body::from_stream(stream::once(late())) }),
                );
            let (sender, receiver) = unbounded_channel();
            tokio::spawn(serve(InMemory(receiver), routes, max_connections));
            Self(sender)
        }

        /// Connects, sends the text, and lets a second pass.
        async fn connect(&self, text: &str) -> DuplexStream {
            let (mut client, server) = duplex(4096);
            self.0.send(server).unwrap();
            client.write_all(text.as_bytes()).await.unwrap();
            sleep(SECOND).await;
            client
        }
    }

    fn request(path: &str) -> String {
        format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n")
    }

    /// All that the server sends, and the time until it closes the connection.
    async fn until_closed(mut client: DuplexStream) -> (String, Duration) {
        let start = Instant::now();
        let mut bytes = Vec::new();
        let read = timeout(HOUR * 2, client.read_to_end(&mut bytes)).await;
        read.expect("the server closes the connection").unwrap();
        (String::from_utf8_lossy(&bytes).into(), start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_without_a_request_is_closed() {
        let server = Server::start(8);
        for sent in ["", &request("/")] {
            let (_, waited) = until_closed(server.connect(sent).await).await;
            assert_eq!(waited + SECOND, MAX_IDLE, "{sent:?}");
        }
        for unfinished in ["GET / HT", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
            let (_, waited) = until_closed(server.connect(unfinished).await).await;
            assert!(waited <= MAX_IDLE + GRACE, "{unfinished:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_request_is_not_idle() {
        let server = Server::start(8);
        for path in ["/late-head", "/late-body"] {
            let (text, waited) = until_closed(server.connect(&request(path)).await).await;
            assert!(text.contains("done"), "{path}: {text}");
            assert_eq!(waited + SECOND, HOUR + MAX_IDLE);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn at_the_limit_a_new_connection_replaces_the_one_that_was_idle_longest() {
        let server = Server::start(3);
        let busy = server.connect(&request("/late-head")).await;
        let oldest = server.connect(&request("/")).await;
        let younger = server.connect("").await;
        let new = server.connect(&request("/")).await;
        assert_eq!(until_closed(oldest).await.1, Duration::ZERO);
        assert_eq!(until_closed(younger).await.1, MAX_IDLE - 2 * SECOND);
        assert!(until_closed(new).await.0.ends_with("done"));
        assert!(until_closed(busy).await.0.ends_with("done"));
    }
}
