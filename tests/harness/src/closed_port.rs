use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};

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
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        let client = TcpStream::connect(address).await?;
        loop {
            let (accepted, peer) = listener.accept().await?;
            // A client of the port's former server can have reconnected first.
            if peer == client.local_addr()? {
                return Ok(Self {
                    address,
                    _connection: [client, accepted],
                });
            }
        }
    }

    /// The reserved address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}
