use std::future::pending;
use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Forwards local ports. A cut is silent, as if packets were dropped, and its connections never recover.
#[derive(Debug, Default)]
pub struct Network {
    /// The port that forwards to each target.
    pub ports: Vec<u16>,
    is_cut: watch::Sender<bool>,
    shape: watch::Sender<Shape>,
    tasks: JoinSet<()>,
}

/// How the responses of the servers travel.
#[derive(Clone, Copy, Debug, Default)]
struct Shape {
    bytes_per_second: Option<u32>,
    /// Responses with this text wait.
    held: Option<&'static str>,
    is_holding: bool,
}

impl Network {
    /// Starts to forward to these ports.
    pub async fn to(targets: &[u16]) -> io::Result<Self> {
        let mut network = Self::default();
        for &target in targets {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            network.ports.push(listener.local_addr()?.port());
            let is_cut = network.is_cut.subscribe();
            let shape = network.shape.clone();
            network.tasks.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((client, _)) = listener.accept().await {
                    connections.spawn(forward(client, target, is_cut.clone(), shape.clone()));
                }
            });
        }
        Ok(network)
    }

    /// The ports as URLs.
    pub fn urls(&self) -> Vec<String> {
        let url = |port| format!("http://127.0.0.1:{port}");
        self.ports.iter().map(url).collect()
    }

    /// Stops forwarding.
    pub fn cut(&self) {
        self.is_cut.send_replace(true);
    }

    /// Forwards new connections again.
    pub fn heal(&self) {
        self.is_cut.send_replace(false);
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

async fn forward(
    mut client: TcpStream,
    target: u16,
    mut is_cut: watch::Receiver<bool>,
    shape: watch::Sender<Shape>,
) -> io::Result<()> {
    let relay = async {
        let mut server = TcpStream::connect(("127.0.0.1", target)).await?;
        server.set_nodelay(true)?;
        client.set_nodelay(true)?;
        let ((mut requests, to_client), (responses, mut to_server)) =
            (client.split(), server.split());
        let requests = async {
            copy(&mut requests, &mut to_server).await?;
            to_server.shutdown().await
        };
        tokio::try_join!(requests, respond(responses, to_client, &shape))
    };
    tokio::select! {
        biased;
        _ = is_cut.wait_for(|is_cut| *is_cut) => {}
        copied = relay => return copied.map(drop),
    }
    pending().await
}

async fn respond(
    mut server: ReadHalf<'_>,
    mut client: WriteHalf<'_>,
    shape: &watch::Sender<Shape>,
) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    loop {
        let length = server.read(&mut buffer).await?;
        if length == 0 {
            return client.shutdown().await;
        }
        let (bytes, now) = (&buffer[..length], *shape.borrow());
        if (now.held).is_some_and(|text| String::from_utf8_lossy(bytes).contains(text)) {
            shape.send_modify(|shape| shape.is_holding = true);
            drop(
                shape
                    .subscribe()
                    .wait_for(|shape| shape.held.is_none())
                    .await,
            );
        }
        if let Some(rate) = now.bytes_per_second {
            sleep(Duration::from_secs(length as u64) / rate).await;
        }
        client.write_all(bytes).await?;
    }
}
