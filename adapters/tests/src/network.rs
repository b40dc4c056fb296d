use std::future::pending;
use std::io;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Forwards local ports. A cut is silent, as if packets were dropped, and its connections never recover.
#[derive(Debug, Default)]
pub struct Network {
    /// The port that forwards to each target.
    pub ports: Vec<u16>,
    is_cut: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Network {
    /// Starts to forward to these ports.
    pub async fn to(targets: &[u16]) -> io::Result<Self> {
        let mut network = Self::default();
        for &target in targets {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            network.ports.push(listener.local_addr()?.port());
            let is_cut = network.is_cut.subscribe();
            network.tasks.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((client, _)) = listener.accept().await {
                    connections.spawn(forward(client, target, is_cut.clone()));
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
}

async fn forward(
    mut client: TcpStream,
    target: u16,
    mut is_cut: watch::Receiver<bool>,
) -> io::Result<()> {
    let copy = async {
        let mut server = TcpStream::connect(("127.0.0.1", target)).await?;
        server.set_nodelay(true)?;
        client.set_nodelay(true)?;
        copy_bidirectional(&mut client, &mut server).await
    };
    tokio::select! {
        biased;
        _ = is_cut.wait_for(|is_cut| *is_cut) => {}
        copied = copy => return copied.map(drop),
    }
    pending().await
}
