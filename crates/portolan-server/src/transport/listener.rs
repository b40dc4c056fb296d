//! The socket on which a server listens.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use tokio::net::{TcpListener, TcpStream};

use super::accept::Accept;

#[derive(Debug)]
pub(super) enum Listener {
    Tcp(TcpListener),
    #[cfg(unix)]
    Unix(tokio::net::UnixListener),
}

impl Listener {
    pub(super) fn is_tcp(&self) -> bool {
        matches!(self, Self::Tcp(_))
    }

    pub(super) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tcp(listener) => listener.local_addr(),
            #[cfg(unix)]
            Self::Unix(_) => Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "a Unix socket has no IP address",
            )),
        }
    }
}

impl Accept for Listener {
    type Io = TcpStream;

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<TcpStream>> {
        match self {
            Self::Tcp(listener) => Accept::poll_accept(listener, cx),
            #[cfg(unix)]
            Self::Unix(listener) => listener
                .poll_accept(cx)
                .map(|accepted| unix::as_tcp(accepted?.0)),
        }
    }
}

#[cfg(unix)]
pub(super) mod unix {
    use std::fs;
    use std::io::{self, ErrorKind};
    use std::os::fd::OwnedFd;
    use std::os::unix::fs::FileTypeExt;
    use std::path::Path;

    use socket2::{Domain, SockAddr, Socket, Type};
    use tokio::net::{TcpStream, UnixListener, UnixStream};

    pub(in crate::transport) fn listen(path: &Path, backlog: i32) -> io::Result<UnixListener> {
        let address = SockAddr::unix(path)?;
        let socket = new_socket()?;
        match socket.bind(&address) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && is_stale(path, &address)? => {
                fs::remove_file(path)?;
                socket.bind(&address)?;
            }
            bound => bound?,
        }
        socket.listen(backlog)?;
        UnixListener::from_std(OwnedFd::from(socket).into())
    }

    /// Whether the file is a socket on which no process listens. A connection to another kind of file is refused as well.
    fn is_stale(path: &Path, address: &SockAddr) -> io::Result<bool> {
        let is_refused = |error: io::Error| error.kind() == ErrorKind::ConnectionRefused;
        Ok(fs::symlink_metadata(path)?.file_type().is_socket()
            && new_socket()?.connect(address).is_err_and(is_refused))
    }

    fn new_socket() -> io::Result<Socket> {
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    }

    /// The public [`Connection`](crate::transport::Connection) contains a `TcpStream`. That type makes the same system calls
    /// for all stream sockets, and only those for addresses and TCP options fail. So both kinds share TLS and all limits.
    pub(super) fn as_tcp(stream: UnixStream) -> io::Result<TcpStream> {
        TcpStream::from_std(OwnedFd::from(stream.into_std()?).into())
    }
}
