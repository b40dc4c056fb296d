use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};

use crate::TestError;

/// A loopback address on which another process can listen with `SO_REUSEADDR`, as Envoy does.
///
/// # Errors
/// There is no free port.
pub async fn free_address() -> Result<SocketAddr, TestError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    // The side that closes first remains in TIME_WAIT. For a minute, no socket that binds port 0 then gets this port.
    let _client = TcpStream::connect(address).await?;
    drop(listener.accept().await?);
    Ok(address)
}
