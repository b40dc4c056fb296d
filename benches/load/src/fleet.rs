use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::ads::BUFFER;
use crate::{Proxy, ProxyStream};

/// Clients that connect at once, until the fleet is dropped. A client that loses its stream tries the next server within
/// 500 ms, the first interval of Envoy's backoff.
#[derive(Debug)]
pub struct Fleet {
    progress: watch::Sender<Progress>,
    _clients: JoinSet<()>,
}

/// Sums over the clients of a [`Fleet`].
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Progress {
    /// Clients with a response on their current stream.
    pub served: usize,
    /// Responses.
    pub responses: usize,
    /// Resources in the responses.
    pub resources: usize,
    /// Bytes of the responses.
    pub received: usize,
    /// Bytes that the clients wrote.
    pub sent: usize,
    /// Streams that ended without a response.
    pub denied: usize,
    /// The longest time from the start of a client, or the loss of its stream, to the next response.
    pub longest_wait: Duration,
}

impl Fleet {
    /// Starts the clients. They are distributed evenly over the servers, and over the groups `g0`, `g1` and so on.
    #[must_use]
    pub fn start(proxy: &Proxy, servers: &[SocketAddr], clients: usize, groups: usize) -> Self {
        let progress = watch::Sender::new(Progress::default());
        let servers: Arc<[_]> = servers.into();
        let client = |number| {
            let client = Client {
                number,
                progress: progress.clone(),
                waits_since: Some(Instant::now()),
            };
            client.run(
                proxy.clone(),
                Arc::clone(&servers),
                format!("g{}", number % groups),
            )
        };
        Self {
            _clients: (0..clients).map(client).collect(),
            progress,
        }
    }

    /// Starts clients without HTTP/2, which count a response for every `len` bytes.
    #[must_use]
    pub fn start_raw(server: SocketAddr, clients: usize, len: usize) -> Self {
        let progress = watch::Sender::new(Progress::default());
        let client = |_| {
            let progress = progress.clone();
            async move {
                let _ended = count_bytes(server, len, &progress).await;
                progress.send_modify(|progress| progress.denied += 1);
            }
        };
        Self {
            _clients: (0..clients).map(client).collect(),
            progress,
        }
    }

    /// The current sums.
    #[must_use]
    pub fn progress(&self) -> Progress {
        *self.progress.borrow()
    }

    /// Starts to count again, except for the served clients.
    pub fn reset(&self) {
        let served = self.progress().served;
        self.progress.send_replace(Progress {
            served,
            ..Progress::default()
        });
    }

    /// Waits for a condition.
    pub async fn until(&self, condition: impl FnMut(&Progress) -> bool) {
        // This cannot fail, because `self` contains a sender.
        let _ = self.progress.subscribe().wait_for(condition).await;
    }
}

async fn count_bytes(
    server: SocketAddr,
    len: usize,
    progress: &watch::Sender<Progress>,
) -> io::Result<()> {
    let (socket, mut received) = (TcpStream::connect(server).await?, 0);
    loop {
        socket.readable().await?;
        received += match BUFFER.with_borrow_mut(|buffer| socket.try_read(buffer)) {
            Ok(0) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            read => read?,
        };
        if received >= len {
            progress.send_modify(|progress| progress.responses += received / len);
            received %= len;
        }
    }
}

struct Client {
    number: usize,
    progress: watch::Sender<Progress>,
    /// `None` while the client is served.
    waits_since: Option<Instant>,
}

impl Client {
    async fn run(mut self, proxy: Proxy, servers: Arc<[SocketAddr]>, group: String) {
        for attempt in self.number..usize::MAX {
            let server = servers[attempt % servers.len()];
            if let Ok(stream) = proxy.connect(server, self.number, &group).await {
                self.follow(stream).await;
            }
            sleep(Duration::from_millis(attempt as u64 * 7919 % 500)).await;
        }
    }

    async fn follow(&mut self, mut stream: ProxyStream) {
        while let Ok(response) = stream.next().await {
            self.progress.send_modify(|progress| {
                progress.responses += 1;
                progress.resources += response.resources;
                progress.received += response.len;
                progress.sent += std::mem::take(&mut stream.ads.written);
                if let Some(since) = self.waits_since.take() {
                    progress.served += 1;
                    progress.longest_wait = progress.longest_wait.max(since.elapsed());
                }
            });
        }
        self.progress.send_modify(|progress| {
            progress.sent += stream.ads.written;
            match self.waits_since {
                Some(_) => progress.denied += 1,
                None => progress.served -= 1,
            }
        });
        self.waits_since.get_or_insert_with(Instant::now);
    }
}
