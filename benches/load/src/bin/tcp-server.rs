//! The physical limit: writes one buffer to each connection, without HTTP/2, and reads no ACKs.

use std::convert::identity;

use portolan_load::{Error, FloorResponses, run_floor};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::watch;

fn main() -> Result<(), Error> {
    run_floor(identity, |listener, response| async move {
        loop {
            tokio::spawn(send(listener.accept().await?.0, response.clone()));
        }
    })
}

async fn send(
    mut socket: TcpStream,
    mut response: watch::Receiver<FloorResponses>,
) -> Result<(), Error> {
    socket.set_nodelay(true)?;
    loop {
        let bytes = response.borrow_and_update().change.clone();
        socket.write_all(&bytes).await?;
        response.changed().await?;
    }
}
