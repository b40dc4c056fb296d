use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use portolan::server::Variant;
use tokio::io::Interest;
use tokio::net::TcpSocket;
use tokio::task::coop::consume_budget;
use tokio_rustls::rustls::ClientConfig;

use crate::http2::Calls;
use crate::response::{Response, ResponseReader};
use crate::tls::Socket;

thread_local! {
    /// All connections share this buffer, so that it stays in the processor's cache.
    pub(crate) static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 256 << 10]);
}

/// A connection with ADS streams.
#[derive(Debug)]
pub(crate) struct AdsStreams {
    socket: Socket,
    calls: Calls,
    /// One for each stream.
    pub(crate) readers: Vec<ResponseReader>,
    complete: VecDeque<Response>,
    /// The bytes that were written since the owner reset this number.
    pub(crate) written: usize,
}

impl AdsStreams {
    pub(crate) async fn open(
        from: Ipv4Addr,
        server: SocketAddr,
        variant: Variant,
        streams: usize,
        tls: Option<&Arc<ClientConfig>>,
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
            socket: Socket::new(socket, tls)?,
            calls: Calls::new(&path, streams),
            readers: (0..streams).map(|_| ResponseReader::default()).collect(),
            complete: VecDeque::new(),
            written: 0,
        })
    }

    /// Sends a request. It consists of encoded fields of its own, and of fields that streams share.
    pub(crate) fn send(&mut self, stream: usize, own: &[u8], shared: &Bytes) -> io::Result<()> {
        let mut head = vec![0];
        head.put_u32((own.len() + shared.len()) as u32);
        head.extend(own);
        self.calls.send(stream, head.into());
        if !shared.is_empty() {
            self.calls.send(stream, shared.clone());
        }
        self.write().map(drop)
    }

    /// Waits for the next response. Dropping the future loses no data.
    pub(crate) async fn next(&mut self) -> io::Result<Response> {
        loop {
            if let Some(response) = self.complete.pop_front() {
                return Ok(response);
            }
            consume_budget().await;
            let interest = self.write()?;
            self.socket.tcp.ready(interest).await?;
            let receive = |bytes: &[u8]| {
                self.calls.receive(bytes, |stream, data| {
                    self.readers[stream].read(data);
                    for mut response in self.readers[stream].complete.drain(..) {
                        response.stream = stream;
                        self.complete.push_back(response);
                    }
                })
            };
            match BUFFER.with_borrow_mut(|buffer| self.socket.read(buffer, receive)) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                read => read?,
            }
        }
    }

    /// Returns the bytes that the server has sent since the previous call, including HTTP/2 and TLS.
    pub(crate) fn take_received(&mut self) -> usize {
        std::mem::take(&mut self.socket.received)
    }

    /// Writes as much as possible, and returns the events to wait for.
    fn write(&mut self) -> io::Result<Interest> {
        loop {
            let output = self.calls.output();
            match self.socket.write(output) {
                Ok(0) => return Ok(Interest::READABLE),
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
