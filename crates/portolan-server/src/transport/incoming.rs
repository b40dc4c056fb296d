use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::net::{TcpListener, TcpStream};

use super::accept::Acceptor;
use super::listener::Listener;
use super::{Connection, Connections};
use crate::limited_line::Limited;
use crate::limits::file_descriptors::max_connections;
use crate::limits::handshakes::Layers;
use crate::limits::refusals::Refusals;
use crate::observe::Refusal;

/// Maximum number of connections that wait in the kernel. Many proxies can reconnect at once. The kernel may have a
/// lower limit (`net.core.somaxconn`).
const BACKLOG: i32 = 16_384;

/// Interval between TCP keepalive probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// Accepts the connections of clients, on TCP or on a [Unix socket](Self::bind_unix).
///
/// Pass it to [`XdsServer::serve`](crate::XdsServer::serve), or to `serve_with_incoming_shutdown` of your own tonic server:
///
/// ```no_run
/// use portolan_server::XdsServer;
/// use portolan_server::transport::{Incoming, shutdown_signal};
///
/// # async fn example(xds: XdsServer) -> Result<(), Box<dyn std::error::Error>> {
/// let incoming = Incoming::bind("127.0.0.1:18000")?;
/// xds.serve(incoming).until(shutdown_signal()).await?;
/// # Ok(())
/// # }
/// ```
///
/// Unlike tonic's own listener, it pauses when file descriptors run out, and [limits](Self::with_max_connections) the number of
/// connections. It also sets `TCP_NODELAY` and TCP keepalive, and lets you [close](Connections::close) connections. On TCP, a
/// server that is [not ready](crate::XdsServer::set_ready) can close the connections of the clients that it refuses.
#[derive(Debug)]
#[must_use = "it accepts when it is polled"]
pub struct Incoming {
    acceptor: Acceptor<Listener>,
    connections: Connections,
    nodelay: bool,
    keepalive: Option<Duration>,
    max_connections: usize,
    handshake_timeout: Duration,
    refused: Limited,
}

impl Incoming {
    /// Listens on an address. Port 0 chooses a free port. If a host name resolves to several addresses, `bind` uses the
    /// first one that works. Resolving a host name blocks the thread; an IP address does not.
    ///
    /// # Errors
    /// Returns an error that names the address and the error of the operating system, for example if the address is in
    /// use.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn bind(address: impl ToSocketAddrs) -> io::Result<Self> {
        let mut result = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in address.to_socket_addrs()? {
            result = Self::listen(address).map_err(|error| {
                io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
            });
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Listens on a Unix socket. The call replaces a socket on which no process listens, but no other file. The file remains
    /// after the server has ended.
    ///
    /// The permissions of the file and of its directory decide which users can connect. The clients have no
    /// [address](portolan_core::Peer::address), so they count as one in the limits for each address.
    ///
    /// For clients on gRPC's C core, end the path with `@localhost`. They send the percent-encoded path as `:authority`, which
    /// is otherwise invalid.
    ///
    /// # Errors
    /// Returns an error that names the path and the error of the operating system, for example if the path is in use or too
    /// long.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    #[cfg(unix)]
    pub fn bind_unix(path: impl AsRef<std::path::Path>) -> io::Result<Self> {
        let path = path.as_ref();
        let listener = super::listener::unix::listen(path, BACKLOG).map_err(|error| {
            let text = format!("cannot listen on {}: {error}", path.display());
            io::Error::new(error.kind(), text)
        })?;
        Ok(Self::from_unix(listener))
    }

    /// Accepts on an existing Unix socket, such as one from systemd. See [`bind_unix`](Self::bind_unix).
    #[cfg(unix)]
    pub fn from_unix(listener: tokio::net::UnixListener) -> Self {
        Self::on(Listener::Unix(listener))
    }

    fn on(listener: Listener) -> Self {
        Self {
            acceptor: Acceptor::new(listener),
            connections: Connections::new(),
            nodelay: true,
            keepalive: Some(Duration::from_mins(1)),
            max_connections: max_connections(),
            handshake_timeout: Duration::from_secs(20),
            refused: Limited::default(),
        }
    }

    /// Whether the connections have addresses.
    pub(crate) fn is_tcp(&self) -> bool {
        self.acceptor.get_ref().is_tcp()
    }

    /// Lets the status of a server show the connections that this listener refuses.
    pub(crate) fn reporting_to(mut self, refusals: &Arc<Refusals>) -> Self {
        self.acceptor.refusals = Arc::clone(refusals);
        self
    }

    fn listen(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(
            Domain::for_address(address),
            Type::STREAM,
            Some(Protocol::TCP),
        )?;
        // On Windows, this option would allow another process to use the port.
        #[cfg(not(windows))]
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        TcpListener::from_std(socket.into()).map(Self::from)
    }

    /// Sets `TCP_NODELAY`. Default: `true`.
    pub fn with_nodelay(mut self, on: bool) -> Self {
        self.nodelay = on;
        self
    }

    /// Sets the idle time after which TCP keepalive probes start. `None` disables them. Default: 60 s, with an interval
    /// of 10 s. They also detect lost clients before HTTP/2 keepalive starts, for example during a handshake.
    pub fn with_keepalive(mut self, after: Option<Duration>) -> Self {
        self.keepalive = after;
        self
    }

    /// Limits the number of connections. Default: seven eighths of the file descriptors that the process may open, so that
    /// some are left for everything else. Raise the soft limit of the process (`ulimit -n`) for more.
    ///
    /// At the limit, a new connection replaces one with an unfinished handshake: the oldest of the address that has the most. With
    /// [`XdsServer::serve`](crate::XdsServer::serve), it can also replace each connection that never had an admitted discovery or
    /// LRS stream, even if it uses other services. If no connection can be replaced, the server closes the new connection at once,
    /// so that its client tries another replica. The log and the metric `portolan_connections_refused_total` report that, and with
    /// `XdsServer::serve` the fleet page does too.
    pub fn with_max_connections(mut self, max: usize) -> Self {
        self.max_connections = max;
        self
    }

    /// Sets how long a client may take for its handshake, from the accepted connection to the HTTP/2 preface. With tonic it
    /// includes the TLS handshake. Default: 20 s.
    pub fn with_handshake_timeout(mut self, timeout: Duration) -> Self {
        self.handshake_timeout = timeout;
        self
    }

    /// Accepts TLS connections with these certificates. [`Serve::with_tls`](super::Serve::with_tls) does the same.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    #[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
    pub fn with_tls(self, tls: super::Tls) -> super::TlsIncoming {
        super::TlsIncoming::new(self, tls)
    }

    /// The local address.
    ///
    /// # Errors
    /// Returns the error of the operating system. A Unix socket has no such address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.acceptor.get_ref().local_addr()
    }

    /// The open connections.
    #[must_use]
    pub fn connections(&self) -> Connections {
        self.connections.clone()
    }

    /// Accepts the next connection, for servers other than tonic's.
    pub async fn accept(&mut self) -> Connection {
        poll_fn(|cx| self.poll_accept(cx, Layers::Http)).await
    }

    pub(super) fn poll_accept(&mut self, cx: &mut Context<'_>, layers: Layers) -> Poll<Connection> {
        loop {
            let stream = ready!(self.acceptor.poll_accept(cx));
            if let Some(connection) = self.admit(stream, layers) {
                return Poll::Ready(connection);
            }
        }
    }

    fn admit(&self, stream: TcpStream, layers: Layers) -> Option<Connection> {
        if self.is_tcp()
            && let Err(error) = self.set_up(&stream)
        {
            tracing::debug!(%error, "connection setup failed");
        }
        let peer = stream.peer_addr().ok().map(tracing::field::display);
        let connection =
            self.connections
                .admit(stream, self.max_connections, self.handshake_timeout, layers);
        if connection.is_none() {
            let max = self.max_connections;
            let refusals = &self.acceptor.refusals;
            refusals.record(Refusal::TooManyConnections { max });
            self.refused.write((), |suppressed| {
                tracing::warn!(
                    peer,
                    max,
                    suppressed,
                    "connection closed: too many connections"
                )
            });
        }
        connection
    }

    fn set_up(&self, stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(self.nodelay)?;
        let Some(after) = self.keepalive else {
            return Ok(());
        };
        let keepalive = TcpKeepalive::new().with_time(after);
        #[cfg(any(
            target_os = "linux",
            target_os = "android",
            target_vendor = "apple",
            windows
        ))]
        let keepalive = keepalive.with_interval(PROBE_INTERVAL);
        SockRef::from(stream).set_tcp_keepalive(&keepalive)
    }
}

impl From<TcpListener> for Incoming {
    fn from(listener: TcpListener) -> Self {
        Self::on(Listener::Tcp(listener))
    }
}

impl Stream for Incoming {
    type Item = Result<Connection, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let connection = self.poll_accept(cx, Layers::TlsAndHttp);
        connection.map(|connection| Some(Ok(connection)))
    }
}
