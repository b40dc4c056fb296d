use std::fmt;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use dashmap::DashMap;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::handshake::{Handshake, Handshakes, Layers};

/// The open connections of an [`Incoming`](super::Incoming).
#[derive(Clone, Debug)]
pub struct Connections(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    open: watch::Sender<usize>,
    closed: watch::Sender<bool>,
    /// Closes the connection from an address.
    peers: DashMap<SocketAddr, Arc<Notify>>,
    handshakes: Arc<Handshakes>,
}

impl Connections {
    pub(super) fn new() -> Self {
        Self(Arc::new(Shared {
            open: watch::Sender::new(0),
            closed: watch::Sender::new(false),
            peers: DashMap::new(),
            handshakes: Arc::default(),
        }))
    }

    /// Number of open connections.
    #[must_use]
    pub fn open(&self) -> usize {
        *self.0.open.borrow()
    }

    /// Closes all current and future connections. Clients lose pending responses, and their calls end without a status,
    /// so use it as a last resort.
    pub fn close(&self) {
        self.0.closed.send_replace(true);
    }

    /// Closes the connection from this address and port, if there is one. Its calls end without a status. Unlike after the
    /// end of a stream, the client can then reach another replica behind a load balancer.
    pub fn close_peer(&self, peer: SocketAddr) {
        if let Some((_, close)) = self.0.peers.remove(&peer) {
            close.notify_one();
        }
    }

    /// Admits a connection. If there are `max`, it replaces one with an unfinished handshake, or is closed if there
    /// is none.
    pub(super) fn admit(
        &self,
        stream: TcpStream,
        max: usize,
        handshake_timeout: Duration,
        layers: Layers,
    ) -> Option<Connection> {
        let shared = &self.0;
        if self.open() >= max && !shared.handshakes.cancel_one() {
            return None;
        }
        shared.open.send_modify(|open| *open += 1);
        let (peer, close) = (stream.peer_addr().ok(), Arc::default());
        if let Some(peer) = peer {
            shared.peers.insert(peer, Arc::clone(&close));
        }
        Some(Connection {
            stream,
            closed: self.closed(close),
            handshake: Some(shared.handshakes.start(peer, handshake_timeout, layers)),
            _open: Open(self.clone(), peer),
        })
    }

    pub(crate) fn handshakes(&self) -> &Arc<Handshakes> {
        &self.0.handshakes
    }

    fn closed(&self, close: Arc<Notify>) -> Closed {
        let mut closed = self.0.closed.subscribe();
        Box::pin(async move {
            tokio::select! {
                biased;
                // This cannot fail, because the connection contains the sender.
                _ = closed.wait_for(|closed| *closed) => {}
                () = close.notified() => {}
            }
        })
    }
}

type Closed = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Counts a connection until it is dropped.
#[derive(Debug)]
struct Open(Connections, Option<SocketAddr>);

impl Drop for Open {
    fn drop(&mut self) {
        if let Some(peer) = &self.1 {
            self.0.0.peers.remove(peer);
        }
        self.0.0.open.send_modify(|open| *open -= 1);
    }
}

/// An accepted TCP connection, which [`Connections::close`] can close.
///
/// tonic treats it like its own connections, so the peer's address and TLS certificates are available in the same way.
pub struct Connection {
    stream: TcpStream,
    closed: Closed,
    /// `None` after it was completed.
    handshake: Option<Handshake>,
    _open: Open,
}

impl Connection {
    /// The TCP stream.
    #[must_use]
    pub fn get_ref(&self) -> &TcpStream {
        &self.stream
    }

    /// Returns the TCP stream, unless the connection was closed. Closing it wakes the waiting task.
    fn stream(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut TcpStream>> {
        if *self._open.0.0.closed.borrow() || self.closed.as_mut().poll(cx).is_ready() {
            // A completed future must not be polled again.
            self.closed = Box::pin(std::future::ready(()));
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if let Some(handshake) = &mut self.handshake
            && handshake.poll_end(cx)?.is_ready()
        {
            self.handshake = None;
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    /// tonic calls it once, after the TLS handshake.
    fn connect_info(&self) -> TcpConnectInfo {
        if let Some(handshake) = &self.handshake {
            handshake.secured();
        }
        self.stream.connect_info()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(self.stream(cx)?.poll_read(cx, buf))?;
        let len = buf.filled().len() - before;
        self.handshake.take_if(|handshake| handshake.received(len));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream(cx)?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // This never waits, so it need not notice that the connection was closed.
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(cx)?.poll_shutdown(cx)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peer: Option<SocketAddr> = self.stream.peer_addr().ok();
        f.debug_struct("Connection")
            .field("peer", &peer)
            .finish_non_exhaustive()
    }
}
