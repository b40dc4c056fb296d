//! Checks the assumptions of a gathering connection about hyper and h2. If an update of these crates fails a test here, the module is wrong.

use std::convert::Infallible;
use std::future::{Ready, pending, ready};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use portolan_core::{Announced, Node, Peer, Source, StreamError, View};
use portolan_harness::{Delta, connect};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tower_service::Service;

use super::{Gathered, Lenders, MAX_SLICES};
use crate::XdsServer;
use crate::transport::{Incoming, Serve};

const FRAME: usize = 16 * 1024;

/// Two full queues and a rest, which only a later flush or read can write.
const FRAMES: usize = MAX_SLICES + 5;

/// The calls that reached the socket.
#[derive(Debug, Default)]
struct Calls {
    /// Writes with at least one full frame.
    long_writes: AtomicUsize,
    is_shut_down: AtomicBool,
}

struct Socket(DuplexStream, Arc<Calls>);

impl Connected for Socket {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, out)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.0).poll_write_vectored(cx, slices);
        if let Poll::Ready(Ok(FRAME..)) = written {
            self.1.long_writes.fetch_add(1, Ordering::Relaxed);
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.1.is_shut_down.store(true, Ordering::Relaxed);
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Answers each request with these bytes.
#[derive(Clone)]
struct Answer(Bytes);

impl<B> Service<Request<B>> for Answer {
    type Response = Response<Full<Bytes>>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<B>) -> Self::Future {
        ready(Ok(Response::new(Full::new(self.0.clone()))))
    }
}

/// Serves one large response, and then shuts down.
///
/// The client's windows hold the whole response, so it sends nothing that would make the server read. The clock is paused, so
/// a timeout means that all tasks wait.
async fn serve_one_response(lenders: Option<Lenders>) -> Arc<Calls> {
    let sent: Bytes = (0..FRAMES * FRAME).map(|at| (at % 251) as u8).collect();
    let ((near, far), calls) = (duplex(2 * sent.len()), Arc::<Calls>::default());
    let gathered = Gathered::new(Socket(far, Arc::clone(&calls)), lenders);
    let _offered = gathered
        .lender
        .offer(std::slice::from_ref(&sent), sent.len());
    let incoming = tokio_stream::once(Ok::<_, io::Error>(gathered)).chain(tokio_stream::pending());
    let (stop, stopped) = oneshot::channel::<()>();
    let signal = async { drop(stopped.await) };
    let server =
        Server::builder().serve_with_incoming_shutdown(Answer(sent.clone()), incoming, signal);
    let server = tokio::spawn(server);

    let mut client = h2::client::Builder::new();
    client
        .initial_window_size(1 << 24)
        .initial_connection_window_size(1 << 24);
    let (mut requests, mut connection) = client.handshake::<_, Bytes>(near).await.unwrap();
    // The task returns the socket, which so stays open for the last frames of the server.
    let _client = tokio::spawn(async move { ((&mut connection).await, connection) });
    // The exchange of the settings ends, so that it cannot make the server read later.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let request = Request::post("http://xds/").body(()).unwrap();
    let (response, _) = requests.send_request(request, true).unwrap();
    let receive = async {
        let (mut body, mut received) = (response.await.unwrap().into_body(), Vec::new());
        while let Some(frame) = body.data().await {
            received.extend_from_slice(&frame.unwrap());
        }
        received
    };
    let received = timeout(Duration::from_secs(1), receive).await;
    assert!(received.expect("the end of the response stays in the queue") == sent);
    drop(stop);
    server.await.unwrap().unwrap();
    calls
}

#[tokio::test(start_paused = true)]
async fn hyper_lends_its_frames_polls_again_and_shuts_down() {
    let calls = serve_one_response(Some(Lenders::default())).await;
    assert_eq!(calls.long_writes.load(Ordering::Relaxed), 3);
    assert!(calls.is_shut_down.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn without_gathering_each_frame_has_its_own_write() {
    let calls = serve_one_response(None).await;
    assert_eq!(calls.long_writes.load(Ordering::Relaxed), FRAMES);
}

#[derive(Debug)]
struct NoResources;

impl Source for NoResources {
    fn open(&self, _: &Arc<Node>, _: &Peer, _: Waker) -> Result<Box<dyn View>, StreamError> {
        Err(StreamError::denied("no resources"))
    }

    fn register_announcer(&self, _: Waker) {}

    fn announce(&self, _: usize) -> Announced {
        Announced::All
    }
}

/// A real socket does not count its writes. The tests above show that the lenders decide their number.
async fn a_connection_has_a_lender(configure: fn(Serve) -> Serve) -> bool {
    let xds = XdsServer::builder(Arc::new(NoResources)).build();
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let address = incoming.local_addr().unwrap();
    tokio::spawn(configure(xds.serve(incoming)).until(pending::<()>()));
    let channel = connect(address).await.unwrap();
    let _stream = Delta::open(channel, "n", &[]).await.unwrap();
    !xds.lenders().is_empty()
}

#[tokio::test]
async fn a_server_gathers_frames_unless_that_is_switched_off() {
    assert!(a_connection_has_a_lender(|serve| serve).await);
    assert!(!a_connection_has_a_lender(Serve::without_gathered_frames).await);
}
