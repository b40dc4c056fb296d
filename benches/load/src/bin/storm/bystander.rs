use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use portolan::server::Variant;
use portolan_load::{Error, Proxy, Server};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(20);

/// A client that was connected before the storm. It measures the time from a change of its cluster to the response. It has
/// its own thread, so that it does not wait for the other clients in this process.
pub(crate) struct Bystander {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Result<Vec<Duration>, Error>>,
}

impl Bystander {
    pub(crate) async fn connect(server: &Server) -> Result<Self, Error> {
        let (address, input) = (server.address(), server.input());
        let (stop, stopped) = oneshot::channel();
        let (connected, is_connected) = oneshot::channel();
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let thread =
            thread::spawn(move || runtime.block_on(follow(address, &input, connected, stopped)));
        is_connected
            .await
            .map_err(|_| "the bystander was not served")?;
        Ok(Self { stop, thread })
    }

    /// The times in ascending order. A change without a response counts with its time so far.
    pub(crate) fn finish(self) -> Result<Vec<Duration>, Error> {
        drop(self.stop);
        let mut times = self.thread.join().map_err(|_| "the bystander panicked")??;
        times.sort_unstable();
        Ok(times)
    }
}

async fn follow(
    server: SocketAddr,
    mut input: &File,
    connected: oneshot::Sender<()>,
    mut stopped: oneshot::Receiver<()>,
) -> Result<Vec<Duration>, Error> {
    let mut publish = |revision| input.write_all(format!("bystander {revision}\n").as_bytes());
    publish(0)?;
    let mut stream = Proxy::new(Variant::Sotw)
        .connect(server, 0, "bystander")
        .await?;
    stream.next().await?;
    let _ = connected.send(());
    let mut times = Vec::new();
    loop {
        sleep(PAUSE).await;
        let start = Instant::now();
        publish(times.len() + 1)?;
        let response = tokio::select! {
            response = stream.next() => Some(response?),
            _ = &mut stopped => None,
        };
        times.push(start.elapsed());
        if response.is_none() {
            return Ok(times);
        }
    }
}
