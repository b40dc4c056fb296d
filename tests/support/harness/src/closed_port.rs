use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};

use crate::{ensure, eventually};

/// How long a dropped listener may stay open. A process that another test spawns holds a copy of it until `exec`.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A port that refuses connections. While this value lives, no socket that binds port 0 gets the port.
///
/// An established connection holds the port. A socket that is only bound would hold it too, but macOS then drops each SYN silently.
#[derive(Debug)]
pub struct ClosedPort {
    address: SocketAddr,
    _connection: [TcpStream; 2],
}

impl ClosedPort {
    /// Reserves a loopback address. Port 0 chooses a free port.
    ///
    /// # Errors
    /// Another socket listens on the address.
    pub async fn reserve(address: SocketAddr) -> io::Result<Self> {
        let bound = eventually("a free port", CLOSE_TIMEOUT, || TcpListener::bind(address));
        let listener = bound.await.map_err(io::Error::other)?;
        let address = listener.local_addr()?;
        let client = TcpStream::connect(address).await?;
        let accepted = loop {
            let (accepted, peer) = listener.accept().await?;
            // A client of the port's former server can have reconnected first.
            if peer == client.local_addr()? {
                break accepted;
            }
        };
        drop(listener);
        let closed = eventually("a closed port", CLOSE_TIMEOUT, || async {
            let result = TcpStream::connect(address).await;
            let is_refused =
                result.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
            ensure(is_refused, "it still listens")
        });
        closed.await.map_err(io::Error::other)?;
        Ok(Self {
            address,
            _connection: [client, accepted],
        })
    }

    /// The reserved address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::Command;
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn port_can_be_reopened_while_other_tests_spawn_processes() -> io::Result<()> {
        let mut listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let spawner = thread::spawn(|| {
            for _ in 0..100 {
                Command::new("true").status().unwrap();
            }
        });
        for _ in 0..500 {
            drop(listener);
            let _closed = ClosedPort::reserve(address).await?;
            listener = TcpListener::bind(address).await?;
        }
        spawner.join().unwrap();
        Ok(())
    }
}
