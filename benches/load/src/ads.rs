use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};

use bytes::{Buf, BufMut, Bytes};
use portolan::server::Variant;
use tokio::io::Interest;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::coop::consume_budget;

use crate::http2::Call;
use crate::response::{Response, ResponseReader};

thread_local! {
    /// All connections share this buffer, so that it stays in the processor's cache.
    pub(crate) static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 256 << 10]);
}

/// An ADS stream with a connection of its own.
#[derive(Debug)]
pub(crate) struct AdsStream {
    socket: TcpStream,
    call: Call,
    pub(crate) responses: ResponseReader,
    /// The bytes that were written since the owner reset this number.
    pub(crate) written: usize,
}

impl AdsStream {
    pub(crate) async fn open(
        from: Ipv4Addr,
        server: SocketAddr,
        variant: Variant,
    ) -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((from, 0).into())?;
        let socket = socket.connect(server).await?;
        socket.set_nodelay(true)?;
        let method = match variant {
            Variant::Sotw => "StreamAggregatedResources",
            _ => "DeltaAggregatedResources",
        };
        let path = format!("/envoy.service.discovery.v3.AggregatedDiscoveryService/{method}");
        Ok(Self {
            socket,
            call: Call::new(&path),
            responses: ResponseReader::default(),
            written: 0,
        })
    }

    /// Sends a request. It consists of encoded fields of its own, and of fields that streams share.
    pub(crate) fn send(&mut self, own: &[u8], shared: &Bytes) -> io::Result<()> {
        let mut head = vec![0];
        head.put_u32((own.len() + shared.len()) as u32);
        head.extend(own);
        self.call.send(head.into());
        if !shared.is_empty() {
            self.call.send(shared.clone());
        }
        self.write().map(drop)
    }

    /// Waits for the next response. Dropping the future loses no data.
    pub(crate) async fn next(&mut self) -> io::Result<Response> {
        loop {
            if let Some(response) = self.responses.complete.pop_front() {
                return Ok(response);
            }
            consume_budget().await;
            let interest = self.write()?;
            self.socket.ready(interest).await?;
            BUFFER.with_borrow_mut(|buffer| match self.socket.try_read(buffer) {
                Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
                Ok(len) => self
                    .call
                    .receive(&buffer[..len], |data| self.responses.read(data)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
                Err(error) => Err(error),
            })?;
        }
    }

    /// Writes as much as possible, and returns the events to wait for.
    fn write(&mut self) -> io::Result<Interest> {
        loop {
            let output = self.call.output();
            if output.is_empty() {
                return Ok(Interest::READABLE);
            }
            match self.socket.try_write(output) {
                Ok(len) => {
                    output.advance(len);
                    self.written += len;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return Ok(Interest::READABLE | Interest::WRITABLE);
                }
                Err(error) => return Err(error),
            }
        }
    }
}
