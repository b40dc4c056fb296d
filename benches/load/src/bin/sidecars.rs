//! The time from an edit to the last ACK, for sidecars with a group each, beside go-control-plane with a snapshot for each node.
//!
//! ```text
//! cargo build --release -p portolan-load
//! go build -C benches/peers/go -o ../../../target/go-sidecars ./sidecars
//! target/release/sidecars --peer target/go-sidecars
//! ```
//!
//! Each sidecar has 100 of 2,000 services, and all of them have service 0. It subscribes to its clusters and their endpoints. The
//! time ends when the last client has written its ACK. Both servers are a [`Server`] with these commands:
//!
//! | command | effect |
//! |---|---|
//! | `load G N` | creates N services for the groups `g0` to `g<G-1>` |
//! | `endpoints S R` | changes the endpoints of service S to revision R |

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Parser;
use portolan::server::Variant;
use portolan_load::{Error, Proxy, SIDECAR_SERVICES, Server, sidecar_services};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Only reached if a server fails.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The clients that connect at the same time.
const BATCH: usize = 200;

/// Measures changes of endpoints with connected sidecars.
#[derive(Debug, Parser)]
struct Args {
    /// The program from `benches/peers/go/sidecars`.
    #[arg(long, value_name = "PATH")]
    peer: Option<PathBuf>,
    #[arg(long, default_value_t = 2000)]
    sidecars: usize,
    /// The changes for each figure, of which the median time counts.
    #[arg(long, default_value_t = 11, value_parser = clap::value_parser!(u16).range(1..))]
    changes: u16,
    /// Leaves out SotW.
    #[arg(long)]
    only_delta: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let args = Args::parse();
    let own = std::env::current_exe()?.with_file_name("sidecar-server");
    let peer = args.peer.iter().map(|peer| ("go-control-plane", peer));
    println!(
        "| server | variant | sidecars with the service | to the last ACK | CPU time | peak memory |\n|---|---|--:|--:|--:|--:|"
    );
    for (name, program) in [("Portolan", &own)].into_iter().chain(peer) {
        for variant in [Variant::Delta, Variant::Sotw]
            .into_iter()
            .take(if args.only_delta { 1 } else { 2 })
        {
            measure(name, program, variant, &args).await?;
        }
    }
    Ok(())
}

async fn measure(name: &str, program: &Path, variant: Variant, args: &Args) -> Result<(), Error> {
    let server = Server::start(program, 0).await?;
    server
        .command(&format!("load {} {SIDECAR_SERVICES}", args.sidecars))
        .await?;
    let (acked, mut acks) = mpsc::unbounded_channel();
    let mut wait_for = async |count: usize| {
        for _ in 0..count {
            timeout(TIMEOUT, acks.recv()).await?.ok_or("no client")??;
        }
        Ok::<_, Error>(())
    };
    let mut clients = JoinSet::new();
    for batch in Vec::from_iter(0..args.sidecars).chunks(BATCH) {
        for &number in batch {
            let proxy = Proxy::new(variant).with_endpoints_of(sidecar_services(number));
            let mut stream = proxy
                .connect(server.address(), number, &format!("g{number}"))
                .await?;
            let acked = acked.clone();
            clients.spawn(async move {
                loop {
                    let answered = stream.next().await.map(drop);
                    let has_ended = answered.is_err();
                    if acked.send(answered).is_err() || has_ended {
                        return;
                    }
                }
            });
        }
        // The clusters and their endpoints.
        wait_for(2 * batch.len()).await?;
    }
    let mut revision = 0;
    for service in [1, 0] {
        let has_service = |number: &usize| sidecar_services(*number).any(|own| own == service);
        let users = (0..args.sidecars).filter(has_service).count();
        // Each change follows a quiet period, in which the server has read all ACKs.
        let pause = || sleep(Duration::from_millis(300));
        pause().await;
        let (before, mut times) = (server.cpu()?, Vec::new());
        for _ in 0..args.changes {
            revision += 1;
            let (command, start) = (format!("endpoints {service} {revision}"), Instant::now());
            let last_ack = async { wait_for(users).await.map(|()| start.elapsed()) };
            times.push(tokio::try_join!(server.command(&command), last_ack)?.1);
            pause().await;
        }
        times.sort_unstable();
        let (time, cpu) = (
            times[times.len() / 2],
            (server.cpu()? - before) / u32::from(args.changes),
        );
        let memory = server.peak_memory()?;
        println!("| {name} | {variant:?} | {users} | {time:.1?} | {cpu:.1?} | {memory} MiB |");
    }
    match acks.try_recv() {
        Ok(more) => Err(format!("{name} sent more responses than expected: {more:?}").into()),
        Err(_) => Ok(()),
    }
}
