//! The limit for any xDS server: writes prepared HTTP/2 frames to each connection, and discards the bytes of the requests.
//!
//! Raw TCP spares the clients all frames and ACKs, so this program shows better what an HTTP/2 implementation of our own could save.
//! It replaces the column of Portolan:
//!
//! ```text
//! cargo xtask compare --only full,eds --server target/lto/frames-server
//! ```

use std::cell::RefCell;
use std::io::ErrorKind;

use bytes::{BufMut, Bytes};
use portolan_load::{Error, FloorResponses, run_floor, server_frames, server_preface};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::watch;

thread_local! {
    static DISCARDED: RefCell<Vec<u8>> = RefCell::new(vec![0; 256 << 10]);
}

fn main() -> Result<(), Error> {
    run_floor(frames, |listener, responses| async move {
        loop {
            tokio::spawn(send(listener.accept().await?.0, responses.clone()));
        }
    })
}

fn frames(response: Bytes) -> Bytes {
    let mut message = vec![0];
    message.put_u32(response.len() as u32);
    message.put(response);
    server_frames(&message)
}

async fn send(
    mut socket: TcpStream,
    mut responses: watch::Receiver<FloorResponses>,
) -> Result<(), Error> {
    socket.set_nodelay(true)?;
    socket.write_all(&server_preface()).await?;
    let first = responses.borrow_and_update().first.clone();
    for response in first {
        socket.write_all(&response).await?;
    }
    loop {
        tokio::select! {
            _ = socket.readable() => match DISCARDED.with_borrow_mut(|buffer| socket.try_read(buffer)) {
                Ok(0) => return Ok(()),
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error.into()),
                _ => {}
            },
            Ok(()) = responses.changed() => {
                let response = responses.borrow().change.clone();
                socket.write_all(&response).await?;
            }
        }
    }
}
