//! Runs real gRPC clients that call without pause while their configuration changes. No call may fail.
//!
//! ```text
//! cargo xtask grpc                # each once, as in CI
//! cargo xtask grpc --runs 20      # each more often
//! cargo xtask clients             # the matrix of all implementations
//! ```

mod client;
mod grpcio;
mod junction;
mod matrix;
mod peer;
mod relay;
mod scenario;
mod stage;
mod waits;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan_tests::{Runner, Selection, note};

use crate::client::Program;
use crate::scenario::Change;

/// Counts the calls of real gRPC clients that fail while their configuration changes.
#[derive(Debug, Parser)]
struct Args {
    /// A Python with the packages of `tests/real/clients/python`.
    #[arg(long, value_name = "PATH")]
    python: Option<PathBuf>,
    /// The program of `tests/real/clients/go`.
    #[arg(long, value_name = "PATH")]
    go: Option<PathBuf>,
    /// A Python with the old version of `grpcio`.
    #[arg(long, value_name = "PATH")]
    old_python: Option<PathBuf>,
    /// The directory with the class of `tests/real/clients/java` and its libraries.
    #[arg(long, value_name = "PATH")]
    java: Option<PathBuf>,
    /// The script of `tests/real/clients/node`, next to its packages.
    #[arg(long, value_name = "PATH")]
    node: Option<PathBuf>,
    /// The program of `tests/real/clients/rust`.
    #[arg(long, value_name = "PATH")]
    rust: Option<PathBuf>,
    /// The program of `tests/real/clients/junction`.
    #[arg(long, value_name = "PATH")]
    junction: Option<PathBuf>,
    /// Run only the matrix, and verify that clients still fail the scenarios that they are known to fail.
    #[arg(long)]
    matrix: bool,
    /// The program of `benches/peers/go`. Routes then move behind go-control-plane instead.
    #[arg(long, value_name = "PATH")]
    peer: Option<PathBuf>,
    /// The number of runs of each scenario.
    #[arg(long, value_name = "N", default_value_t = 1)]
    runs: usize,
    #[command(flatten)]
    selection: Selection,
}

/// The cluster of the clients' nodes.
const GROUP: &str = "grpc";

/// The target of the calls.
const TARGET: &str = "backend";

/// The latency of each message, in each direction.
const LATENCIES: [Duration; 2] = [Duration::ZERO, Duration::from_millis(25)];

/// The maximum number of clients that run concurrently.
const AT_ONCE: usize = 4;

fn main() -> ExitCode {
    let args = Args::parse();
    let (mut runner, programs) = (Runner::new(&args.selection), programs(&args));
    let matrix = matrix::Matrix::new(&programs);
    for _ in 0..args.runs {
        for program in programs.iter().filter(|_| !args.matrix) {
            add_changes(&mut runner, program, args.peer.as_deref());
            if program.name == "grpcio" {
                grpcio::add(&mut runner, program);
            }
        }
        for program in &programs {
            waits::add(&mut runner, program);
        }
        if let Some(path) = &args.junction {
            let (name, command) = ("junction", vec![path.clone()]);
            junction::add(&mut runner, &Program { name, command });
        }
        matrix.add(&mut runner, args.matrix);
    }
    let code = runner.finish(AT_ONCE);
    if !programs.is_empty() {
        print!("{matrix}");
    }
    code
}

fn add_changes(runner: &mut Runner, program: &Program, peer: Option<&Path>) {
    for latency in LATENCIES {
        for change in Change::ALL {
            let name = format!(
                "{}, {} ms, {}",
                program.name,
                latency.as_millis(),
                change.name()
            );
            let (program, peer) = (program.clone(), peer.map(Path::to_owned));
            runner.add(name.clone(), async move || {
                let calls = match peer {
                    Some(peer) => peer::run(&peer, &program, latency, change).await?,
                    None => scenario::run(&program, latency, change).await?,
                };
                note(format!("{name}: {calls} calls"));
                Ok(())
            });
        }
    }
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
