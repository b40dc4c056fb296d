//! Reserves ports for another process. `tests/support/harness` includes this file, so it must not use the rest of the crate.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::{Mutex, MutexGuard};

use portolan_core::internal::lock;

/// Each reservation takes a file descriptor, and macOS allows a process 256 by default.
const MAX_RESERVATIONS: usize = 64;

/// How many TCP ports are tried before giving up on one that is also free for UDP.
const MAX_ATTEMPTS: usize = 100;

/// Returns a loopback address that Envoy can listen on, and that no parallel test gets, even in another process.
///
/// Use it for every listener in a test. Envoy binds with `SO_REUSEPORT`, so two Envoys on one port would split its
/// connections without an error.
///
/// The port is free for TCP and UDP. Even without a listener, the TCP port stays reserved until this process has
/// requested 64 more addresses, and for at least the system's `TIME_WAIT` period (a minute on Linux). To bind it
/// yourself, set `SO_REUSEADDR`, as `std` and Tokio do on Unix.
///
/// # Errors
/// The system has run out of ports or file descriptors.
pub fn free_address() -> io::Result<SocketAddr> {
    let mut reservations = lock_reservations();
    let listener = bind_free_port()?;

    // The kernel does not assign a port that a connection uses. The side that closes first stays in TIME_WAIT, which
    // needs no file descriptor but expires. The side that stays open lasts, however slow the test is.
    let (accepted, client) = connect(&listener)?;
    drop(accepted);
    drop(client);
    let (kept_open, _client) = connect(&listener)?;
    reservations.truncate(MAX_RESERVATIONS - 1);
    reservations.push_front(kept_open);

    listener.local_addr()
}

/// The sockets that reserve ports, newest first. `free_address` listens only while it holds this lock.
pub(super) fn lock_reservations() -> MutexGuard<'static, VecDeque<TcpStream>> {
    static RESERVATIONS: Mutex<VecDeque<TcpStream>> = Mutex::new(VecDeque::new());
    lock(&RESERVATIONS)
}

fn bind_free_port() -> io::Result<TcpListener> {
    for _ in 0..MAX_ATTEMPTS {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        match UdpSocket::bind(listener.local_addr()?) {
            Ok(_) => return Ok(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

/// Returns the accepted side and the client side of a new connection.
fn connect(listener: &TcpListener) -> io::Result<(TcpStream, TcpStream)> {
    let client = TcpStream::connect(listener.local_addr()?)?;
    loop {
        let (accepted, peer) = listener.accept()?;
        // A client of the port's former server may have reconnected first.
        if peer == client.local_addr()? {
            return Ok((accepted, client));
        }
    }
}
