//! A network between a client and its servers, with faults.

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, sink, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_rustls::TlsAcceptor;

use crate::{ClosedPort, Identity, TestError};

/// The number of reads that a delay line holds. Beyond that, the sender waits, as it does for a full TCP window.
const MAX_IN_FLIGHT: usize = 1024;

/// Forwards the TCP connections of loopback ports to servers. Dropping it closes the ports and the connections.
pub struct Forwarder {
    /// Each own address with its server.
    routes: Vec<(SocketAddr, SocketAddr)>,
    tls: Option<TlsAcceptor>,
    shape: watch::Sender<Shape>,
    tasks: JoinSet<()>,
    /// Hold the ports while they are closed. The system would otherwise give them to a concurrent case.
    reservations: Vec<ClosedPort>,
}

/// The faults of the connections.
#[derive(Clone, Copy, Debug, Default)]
struct Shape {
    /// The number of cuts so far, which a connection notices also after a short one.
    cuts: usize,
    is_cut: bool,
    /// The number of moves so far, and the server of the last one.
    moves: usize,
    moved_to: Option<SocketAddr>,
    bytes_per_second: Option<u32>,
    /// Responses with this text wait.
    held: Option<&'static str>,
    is_holding: bool,
    /// The delay in each direction.
    latency: Duration,
}

impl Forwarder {
    /// Forwards to one server.
    pub async fn to(server: SocketAddr) -> Result<Self, TestError> {
        Self::start([server], None).await
    }

    /// Forwards to these ports of the loopback address. Each gets a port of its own, and all share the faults.
    pub async fn to_ports(ports: &[u16]) -> Result<Self, TestError> {
        Self::start(ports.iter().map(|port| loopback(*port)), None).await
    }

    /// Accepts TLS in front of a server without TLS.
    pub async fn with_tls(server: SocketAddr, identity: &Identity) -> Result<Self, TestError> {
        Self::start([server], Some(identity.acceptor(None)?)).await
    }

    /// Forwards to one server, and delays each direction by half of `round_trip`. [`limit`](Self::limit) and
    /// [`hold`](Self::hold) have no effect on these connections.
    pub async fn with_round_trip(
        server: SocketAddr,
        round_trip: Duration,
    ) -> Result<Self, TestError> {
        let forwarder = Self::to(server).await?;
        forwarder
            .shape
            .send_modify(|shape| shape.latency = round_trip / 2);
        Ok(forwarder)
    }

    async fn start(
        servers: impl IntoIterator<Item = SocketAddr>,
        tls: Option<TlsAcceptor>,
    ) -> Result<Self, TestError> {
        let mut forwarder = Self {
            routes: servers.into_iter().map(|to| (loopback(0), to)).collect(),
            tls,
            shape: watch::Sender::default(),
            tasks: JoinSet::new(),
            reservations: Vec::new(),
        };
        forwarder.reopen().await?;
        Ok(forwarder)
    }

    /// The address that leads to the first server.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.routes[0].0
    }

    /// The addresses that lead to the servers, as URLs.
    #[must_use]
    pub fn urls(&self) -> Vec<String> {
        let url = |(own, _): &_| format!("http://{own}");
        self.routes.iter().map(url).collect()
    }

    /// Closes all connections, and refuses new ones.
    pub async fn close(&mut self) {
        self.tasks.shutdown().await;
        for (own, _) in &self.routes {
            // If a port is lost nevertheless, `reopen` reports it.
            self.reservations
                .extend(ClosedPort::reserve(*own).await.ok());
        }
    }

    /// Accepts connections again after [`close`](Self::close), on the same ports.
    pub async fn reopen(&mut self) -> Result<(), TestError> {
        self.reservations.clear();
        for (own, server) in &mut self.routes {
            let listener = TcpListener::bind(*own).await?;
            *own = listener.local_addr()?;
            let (server, tls, shape) = (*server, self.tls.clone(), self.shape.clone());
            self.tasks.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((client, _)) = listener.accept().await {
                    connections.spawn(accept(client, server, tls.clone(), shape.clone()));
                    while connections.try_join_next().is_some() {}
                }
            });
        }
        Ok(())
    }

    /// Closes all connections, and replaces the first server.
    pub async fn redirect(&mut self, server: SocketAddr) -> Result<(), TestError> {
        self.close().await;
        self.routes[0].1 = server;
        self.reopen().await
    }

    /// Closes the connections of the clients, and forwards new ones to this server. The former server does not notice, as behind a
    /// load balancer that has lost its state.
    pub fn move_silently(&self, server: SocketAddr) {
        self.shape
            .send_modify(|shape| (shape.moves, shape.moved_to) = (shape.moves + 1, Some(server)));
    }

    /// Stops forwarding silently, as if packets were dropped. The affected connections never recover.
    pub fn cut(&self) {
        self.shape
            .send_modify(|shape| (shape.cuts, shape.is_cut) = (shape.cuts + 1, true));
    }

    /// Forwards new connections again after [`cut`](Self::cut).
    pub fn heal(&self) {
        self.shape.send_modify(|shape| shape.is_cut = false);
    }

    /// Limits the rate of the responses on each connection.
    pub fn limit(&self, bytes_per_second: u32) {
        let rate = Some(bytes_per_second);
        self.shape
            .send_modify(|shape| shape.bytes_per_second = rate);
    }

    /// Stops the next response with this text until [`release`](Self::release). The future waits for this response.
    pub fn hold(&self, text: &'static str) -> impl Future<Output = ()> + use<> {
        self.shape.send_modify(|shape| shape.held = Some(text));
        let mut shape = self.shape.subscribe();
        async move { drop(shape.wait_for(|shape| shape.is_holding).await) }
    }

    /// Forwards the stopped response.
    pub fn release(&self) {
        self.shape
            .send_modify(|shape| (shape.held, shape.is_holding) = (None, false));
    }
}

impl fmt::Debug for Forwarder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Forwarder").field(&self.routes).finish()
    }
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

async fn accept(
    mut client: TcpStream,
    server: SocketAddr,
    tls: Option<TlsAcceptor>,
    shape: watch::Sender<Shape>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let (start, mut changes) = (*shape.borrow(), shape.subscribe());
    let is_cut = |shape: &Shape| shape.is_cut || shape.cuts > start.cuts;
    let mut connection = None;
    let forward = async {
        let server = start.moved_to.unwrap_or(server);
        match tls {
            Some(tls) => {
                let client = tls.accept(&mut client).await?;
                let server = connection.insert(TcpStream::connect(server).await?);
                forward(client, server, &shape).await
            }
            None => {
                let server = connection.insert(TcpStream::connect(server).await?);
                forward(&mut client, server, &shape).await
            }
        }
    };
    tokio::select! {
        biased;
        _ = changes.wait_for(|shape| is_cut(shape) || shape.moves > start.moves) => {}
        result = forward => return result,
    }
    if is_cut(&shape.borrow()) {
        drop(connection);
        // The client must not notice a cut, so its socket stays open.
        return pending().await;
    }
    drop(client);
    match connection {
        Some(mut server) => copy(&mut server, &mut sink()).await.map(drop),
        None => Ok(()),
    }
}

async fn forward(
    client: impl AsyncRead + AsyncWrite,
    server: &mut TcpStream,
    shape: &watch::Sender<Shape>,
) -> io::Result<()> {
    server.set_nodelay(true)?;
    let (mut requests, mut to_client) = split(client);
    let (mut responses, mut to_server) = server.split();
    let latency = shape.borrow().latency;
    if !latency.is_zero() {
        let requests = delay_line(requests, to_server, latency);
        let responses = delay_line(responses, to_client, latency);
        return tokio::try_join!(requests, responses).map(drop);
    }
    let requests = async {
        copy(&mut requests, &mut to_server).await?;
        to_server.shutdown().await
    };
    let responses = async {
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = responses.read(&mut buffer).await? {
            delay(&buffer[..length], shape).await;
            to_client.write_all(&buffer[..length]).await?;
            to_client.flush().await?;
        }
        to_client.shutdown().await
    };
    tokio::try_join!(requests, responses).map(drop)
}

/// Writes all bytes `latency` after their arrival. Reading continues meanwhile, so the delays of successive messages do not add up.
async fn delay_line(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    latency: Duration,
) -> io::Result<()> {
    let (sender, mut in_flight) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_IN_FLIGHT);
    let read = async move {
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = from.read(&mut buffer).await? {
            let chunk = (Instant::now() + latency, buffer[..length].to_vec());
            sender.send(chunk).await.map_err(io::Error::other)?;
        }
        Ok::<_, io::Error>(())
    };
    let write = async {
        while let Some((due, bytes)) = in_flight.recv().await {
            sleep_until(due).await;
            to.write_all(&bytes).await?;
            to.flush().await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

async fn delay(response: &[u8], shape: &watch::Sender<Shape>) {
    let now = *shape.borrow();
    if (now.held).is_some_and(|text| String::from_utf8_lossy(response).contains(text)) {
        shape.send_modify(|shape| shape.is_holding = true);
        let mut changes = shape.subscribe();
        drop(changes.wait_for(|shape| shape.held.is_none()).await);
    }
    if let Some(rate) = now.bytes_per_second {
        sleep(Duration::from_secs(response.len() as u64) / rate).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::{Backend, get};

    /// Long enough for a response that is not withheld to arrive, on most machines. A slow one cannot fail the test.
    const QUIET: Duration = Duration::from_millis(100);

    #[tokio::test(start_paused = true)]
    async fn the_delays_of_successive_messages_do_not_add_up() -> Result<(), TestError> {
        let (mut sender, from) = tokio::io::duplex(16);
        let (to, mut receiver) = tokio::io::duplex(16);
        tokio::spawn(delay_line(from, to, Duration::from_millis(20)));
        let started = Instant::now();
        sender.write_u8(1).await?;
        sleep(Duration::from_millis(5)).await;
        sender.write_u8(2).await?;
        for expected in [(1, 20), (2, 25)] {
            let byte = receiver.read_u8().await?;
            assert_eq!((byte, started.elapsed().as_millis()), expected);
        }
        Ok(())
    }

    #[tokio::test]
    async fn each_fault_stops_responses_until_it_ends() -> Result<(), TestError> {
        let backend = Backend::start("one").await?;
        let mut forwarder = Forwarder::to_ports(&[backend.address().port()]).await?;
        let address = forwarder.address();

        let (held, reply) = (forwarder.hold("one"), tokio::spawn(get(address, "/")));
        held.await;
        sleep(QUIET).await;
        assert!(!reply.is_finished());
        forwarder.release();
        assert_eq!(reply.await??.body, "one");

        let (held, reply) = (forwarder.hold("one"), tokio::spawn(get(address, "/")));
        held.await;
        forwarder.cut();
        assert!(timeout(QUIET, get(address, "/")).await.is_err());
        forwarder.heal();
        forwarder.release();
        assert!(timeout(QUIET, reply).await.is_err(), "it has recovered");
        assert_eq!(get(address, "/").await?.body, "one");

        forwarder.close().await;
        get(address, "/").await.unwrap_err();
        forwarder.reopen().await?;
        assert_eq!(get(address, "/").await?.body, "one");
        Ok(())
    }
}
