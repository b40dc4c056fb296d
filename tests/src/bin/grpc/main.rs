//! Runs real gRPC clients that call without pause while their configuration changes. No call may fail.
//!
//! ```text
//! cargo xtask grpc                # each once, as in CI
//! cargo xtask grpc --runs 20      # each more often
//! cargo xtask clients             # the matrix of all implementations
//! ```

mod backend;
mod client;
mod matrix;
mod peer;
mod relay;
mod scenario;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::client::Program;
use crate::scenario::Change;

/// Counts the calls of real gRPC clients that fail while their configuration changes.
#[derive(Debug, Parser)]
struct Args {
    /// A Python with the packages of `tests/clients/python`.
    #[arg(long, value_name = "PATH")]
    python: Option<PathBuf>,
    /// The program of `tests/clients/go`.
    #[arg(long, value_name = "PATH")]
    go: Option<PathBuf>,
    /// A Python with the old version of `grpcio`.
    #[arg(long, value_name = "PATH")]
    old_python: Option<PathBuf>,
    /// The directory with the class of `tests/clients/java` and its libraries.
    #[arg(long, value_name = "PATH")]
    java: Option<PathBuf>,
    /// The script of `tests/clients/node`, next to its packages.
    #[arg(long, value_name = "PATH")]
    node: Option<PathBuf>,
    /// The program of `tests/clients/rust`.
    #[arg(long, value_name = "PATH")]
    rust: Option<PathBuf>,
    /// Run only the matrix, and verify that clients still fail the scenarios that they are known to fail.
    #[arg(long)]
    matrix: bool,
    /// The program of `benches/peers/go`. Routes then move behind go-control-plane instead.
    #[arg(long, value_name = "PATH")]
    peer: Option<PathBuf>,
    /// The number of runs of each scenario.
    #[arg(long, value_name = "N", default_value_t = 1)]
    runs: usize,
    /// Run only scenarios with this text in their name.
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
}

/// The cluster of the clients' nodes.
const GROUP: &str = "grpc";

/// The target of the calls.
const TARGET: &str = "backend";

/// The latency of each message, in each direction.
const LATENCIES: [Duration; 2] = [Duration::ZERO, Duration::from_millis(25)];

/// The maximum number of clients that run concurrently.
const AT_ONCE: usize = 4;

#[tokio::main]
async fn main() -> ExitCode {
    let args = Args::parse();
    let permits = Arc::new(Semaphore::new(AT_ONCE));
    let mut running = JoinSet::new();
    for (name, program, latency, change) in all(&args) {
        let (permits, peer) = (Arc::clone(&permits), args.peer.clone());
        running.spawn(async move {
            let _permit = permits.acquire_owned().await;
            let started = Instant::now();
            let result = match peer {
                Some(peer) => peer::run(&peer, &program, latency, change).await,
                None => scenario::run(&program, latency, change).await,
            };
            (name, started.elapsed(), result)
        });
    }
    let (mut ran, mut failed) = (0, 0);
    while let Some(ended) = running.join_next().await {
        let (name, took, result) = ended.expect("a scenario does not panic");
        ran += 1;
        let took = took.as_millis();
        match result {
            Ok(calls) => println!("  ok    {took:>5} ms  {name}: {calls} calls"),
            Err(error) => {
                failed += 1;
                println!("  FAIL  {took:>5} ms  {name}: {error}");
            }
        }
    }
    let matrix = matrix::Matrix::run(&programs(&args), &args).await;
    print!("{matrix}");
    let (ran, failed) = (ran + matrix.runs(), failed + matrix.unexpected());
    println!("{ran} runs, {failed} failed");
    match (ran, failed) {
        (1.., 0) => ExitCode::SUCCESS,
        (0, _) => {
            eprintln!(
                "error: there is no client, or nothing is called {:?}",
                args.only
            );
            ExitCode::FAILURE
        }
        _ => ExitCode::FAILURE,
    }
}

/// All runs, by name.
fn all(args: &Args) -> Vec<(String, Program, Duration, Change)> {
    let mut all = Vec::new();
    for program in programs(args) {
        for latency in LATENCIES {
            for change in Change::ALL {
                let name = format!(
                    "{}, {} ms, {}",
                    program.name,
                    latency.as_millis(),
                    change.name()
                );
                if !args.matrix && name.contains(&args.only) {
                    let run = (name, program.clone(), latency, change);
                    all.extend(std::iter::repeat_n(run, args.runs));
                }
            }
        }
    }
    all
}

fn programs(args: &Args) -> Vec<Program> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python/client.py");
    let python = |python| vec![python, script.into()];
    let java = |directory: PathBuf| {
        let classes = format!("{0}:{0}/*", directory.display());
        // The process ends before the optimizing compiler is of use.
        let command = ["java", "-XX:TieredStopAtLevel=1", "-cp", &classes, "Client"];
        command.map(PathBuf::from).into()
    };
    let commands = [
        ("grpcio", args.python.clone().map(python)),
        ("old grpcio", args.old_python.clone().map(python)),
        ("grpc-go", args.go.clone().map(|program| vec![program])),
        ("grpc-java", args.java.clone().map(java)),
        (
            "grpc-js",
            args.node.clone().map(|script| vec!["node".into(), script]),
        ),
        ("tonic-xds", args.rust.clone().map(|program| vec![program])),
    ];
    let program =
        |(name, command): (_, Option<_>)| command.map(|command| Program { name, command });
    commands.into_iter().filter_map(program).collect()
}
