//! Injects faults into two replicas on three members of etcd, while the model changes and Envoys serve requests.

mod changes;
mod fleet;
mod proxy;
mod servers;

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use portolan_adapter_examples::replica;
use portolan_harness::TestError;
use tokio::time::{Instant, sleep};

use crate::changes::Changes;
use crate::fleet::Fleet;
use crate::servers::{Fault, Servers};

/// Fails if a request is lost, an unchanged resource is re-sent, or a node does not reach the latest version.
#[derive(Debug, Parser)]
struct Args {
    /// The binary of Envoy.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    /// The number of Envoys. They alternate between two node groups, and between the legacy and the unified mux.
    #[arg(long, default_value_t = 8)]
    envoys: usize,
    /// How many of the Envoys use SotW instead of delta.
    #[arg(long, default_value_t = 0)]
    sotw: usize,
    /// Requests per second to each Envoy.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..10_000))]
    rate: u32,
    /// The number of simulated nodes. Each needs a file descriptor.
    #[arg(long, default_value_t = 2000)]
    nodes: usize,
    /// The number of node groups. Every second, the two groups of the Envoys and one other group change.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(3..))]
    groups: u16,
    /// The faults.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "kill-replica,kill-leader,cut-replica,kill-etcd"
    )]
    faults: Vec<Fault>,
    /// How long a fault lasts. A replaced backend stops after 30 s.
    #[arg(long, value_name = "SECONDS", default_value_t = 40)]
    hold: u64,
    /// Choose faults and shorter durations at random for this time, instead of injecting each fault once.
    #[arg(long)]
    minutes: Option<u64>,
    /// The seed of the random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main]
async fn main() -> Result<(), TestError> {
    if replica::run_if_requested().await? {
        return Ok(());
    }
    let args = Args::parse();
    let mut servers = Servers::start().await?;
    let changes = Changes::start(&servers, args.groups.into()).await?;
    let fleet = Fleet::start(&args, &servers.addresses(), &changes.groups).await?;
    fleet.reached(&vec![0; changes.groups.len()]).await?;
    let result = tokio::select! {
        result = changes.run() => result,
        result = inject(&args, &mut servers, &changes, &fleet) => result,
    };
    let verdict = fleet.verdict();
    result.and(verdict).inspect_err(|_| servers.keep_logs())
}

async fn inject(
    args: &Args,
    servers: &mut Servers,
    changes: &Changes,
    fleet: &Fleet,
) -> Result<(), TestError> {
    fleet.on_owners().await?;
    let (start, mut random) = (Instant::now(), fastrand::Rng::with_seed(args.seed));
    for round in 0.. {
        let (fault, hold) = match args.minutes {
            Some(minutes) if start.elapsed().as_secs() / 60 >= minutes => break,
            Some(_) => (random.choice(&args.faults), random.u64(..=args.hold)),
            None => (args.faults.get(round), args.hold),
        };
        let Some(&fault) = fault else { break };
        servers
            .inject(fault, random.usize(..2), Duration::from_secs(hold))
            .await?;
        let healed = Instant::now();
        fleet.reached(&changes.next().await?).await?;
        println!(
            "{:>4} s: {fault:?} for {hold} s; all nodes on the latest {:.1?} after healing; {}",
            start.elapsed().as_secs(),
            healed.elapsed(),
            fleet.summary(),
        );
        // The next fault can hit while clients move back to their owner.
        sleep(Duration::from_secs(
            random.u64(args.hold / 8..=args.hold * 3 / 4),
        ))
        .await;
    }
    fleet.on_owners().await?;
    println!("all nodes are on their owner; {}", fleet.summary());
    Ok(())
}
