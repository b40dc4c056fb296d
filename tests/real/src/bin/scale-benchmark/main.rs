//! Finds the highest rate of changes that a fleet of service discovery clients can follow. It needs Linux.
//!
//! ```text
//! cargo xtask compare scale                      # through the translator
//! cargo xtask compare scale --linear             # with the endpoints in a `LinearCache`
//! ```

mod clients;
mod real;
mod schedule;
mod server;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Parser;
use portolan_load::Server;
use portolan_tests::TestError;
use tokio::time::timeout;

use crate::clients::Clients;
use crate::schedule::{Order, Step};

/// The limit for the p99 from a change to its receipt.
const LIMIT: Duration = Duration::from_secs(1);

/// The longest time without a receipt while some are missing.
const PATIENCE: Duration = Duration::from_secs(30);

/// Prints a row for each rate, until the p99 from a change to its receipt reaches 1 s.
#[derive(Debug, Parser)]
struct Args {
    /// Run as the server, on this address.
    #[arg(hide = true)]
    serve: Option<SocketAddr>,
    /// The Envoy to run.
    #[arg(long, value_name = "PATH", required_unless_present = "serve")]
    envoy: Option<PathBuf>,
    /// A Python with `grpcio`.
    #[arg(long, value_name = "PATH", required_unless_present = "serve")]
    python: Option<PathBuf>,
    /// The number of simulated streams. Ten of them share a connection.
    #[arg(long, value_name = "N", default_value_t = 50_000)]
    streams: usize,
    /// The number of clusters and of assignments.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(10..))]
    resources: u32,
    /// The changes per second of each step.
    #[arg(long, value_name = "N,…", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(default_value = "100,1000,2000,3000,4000,5000,6000,8000,10000,15000,20000")]
    rates: Vec<u32>,
    /// The duration of each step.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// Write the endpoints to a `LinearCache` beside the translator.
    #[arg(long)]
    linear: bool,
}

fn main() -> Result<(), TestError> {
    let args = Args::parse();
    if let Some(address) = args.serve {
        return server::run(address, args.resources as usize, args.linear);
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(measure(&args))
}

async fn measure(args: &Args) -> Result<(), TestError> {
    let order = Arc::new(Order::new(args.resources as usize));
    let mut options = vec![format!("--resources={}", args.resources)];
    options.extend(args.linear.then(|| "--linear".to_owned()));
    let server = Server::start_with(&std::env::current_exe()?, 0, &options).await?;
    println!("without streams: {} MiB", server.peak_memory()?);

    let (start, before) = (Instant::now(), server.cpu()?);
    let mut clients = Clients::connect(server.address(), args.streams, &order).await?;
    let (time, cpu, memory) = (
        start.elapsed(),
        server.cpu()? - before,
        server.peak_memory()?,
    );
    println!(
        "{} streams connected in {time:.1?}, with {cpu:.1?} of CPU time: {memory} MiB\n",
        args.streams
    );
    let (envoy, python) = args
        .envoy
        .as_ref()
        .zip(args.python.as_ref())
        .ok_or("no real clients")?;
    let _grpc = real::grpc(python, server.address())?;
    let _envoy = real::envoy(envoy, server.address(), order.len()).await?;
    server.command("ready").await?;

    println!(
        "| changes/s | receipts/s | median, ms | p99, ms | Envoy, ms | gRPC, ms | cores | CPU per receipt, µs | memory, MiB |"
    );
    println!("|--:|--:|--:|--:|--:|--:|--:|--:|--:|");
    let mut first = 0;
    for &rate in &args.rates {
        let step = Step {
            changes: first..first + rate as usize * args.seconds as usize,
            rate,
            start: SystemTime::now(),
        };
        first = step.changes.end;
        if run(&step, &order, &server, &mut clients).await? >= LIMIT {
            break;
        }
    }
    Ok(())
}

/// Prints the row of a step, and returns its p99. Fails if a stream misses a change.
async fn run(
    step: &Step,
    order: &Order,
    server: &Server,
    clients: &mut Clients,
) -> Result<Duration, TestError> {
    let subscribers = |change| clients.subscribers[order.index(change)];
    let (expected, before) = (step.changes.clone().map(subscribers).sum(), server.cpu()?);
    let start = step.start.duration_since(UNIX_EPOCH)?.as_micros();
    let command = format!(
        "step {} {} {} {start}",
        step.changes.start, step.changes.end, step.rate
    );
    let receive = async {
        let mut delays = Vec::with_capacity(expected);
        while delays.len() < expected {
            let receipt = timeout(PATIENCE, clients.receipts.recv())
                .await
                .ok()
                .flatten();
            let (change, at) =
                receipt.ok_or_else(|| format!("{} of {expected} receipts", delays.len()))??;
            delays.push(at.duration_since(step.due(change))?);
        }
        Ok::<_, TestError>(delays)
    };
    let (real, mut delays) = tokio::try_join!(server.query(&command), receive)?;
    let (cpu, time) = (server.cpu()? - before, step.start.elapsed()?);
    delays.sort_unstable();
    let percentile = |percent| {
        delays
            .get(expected * percent / 100)
            .copied()
            .unwrap_or_default()
    };
    let (envoy, grpc) = real.split_once(' ').ok_or("no times of the real clients")?;
    println!(
        "| {} | {} | {} | {} | {} | {} | {:.2} | {} | {} |",
        step.rate,
        expected * step.rate as usize / step.changes.len(),
        percentile(50).as_millis(),
        percentile(99).as_millis(),
        envoy.parse::<u64>()? / 1000,
        grpc.parse::<u64>()? / 1000,
        cpu.div_duration_f64(time),
        cpu.as_micros() / expected.max(1) as u128,
        server.peak_memory()?,
    );
    Ok(percentile(99))
}
