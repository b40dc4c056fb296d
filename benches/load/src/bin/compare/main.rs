//! Compares Portolan with both caches of go-control-plane, a plain tonic server and raw TCP. `docs/benchmarks.md` has the results.
//!
//! go-control-plane is tuned (`benches/peers/go/README.md`), and runs with its `SnapshotCache` and with a `LinearCache` for each group and type. The
//! plain tonic server and raw TCP send prepared responses to all clients, and raw TCP has no ACKs. TLS is mutual TLS 1.3 with P-256
//! certificates, X25519 and AES-128-GCM, without resumption.

mod run;
mod scenario;
mod table;

use std::path::PathBuf;

use clap::Parser;
use portolan_load::Error;

use crate::scenario::{Contender, Kind, SCENARIOS};

/// Prints a Markdown table with the medians and ranges of several runs.
#[derive(Debug, Parser)]
struct Args {
    /// The program of `benches/peers/go/load`.
    #[arg(long, value_name = "PATH")]
    peer: Option<PathBuf>,
    /// Use this program as Portolan's server, for example another build of `load-server`.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// The number of runs of each server in each scenario.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Run only these scenarios.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = SCENARIOS.map(|scenario| scenario.name))]
    only: Vec<String>,
    /// Use at most this number of clients.
    #[arg(long, value_name = "N", default_value_t = u16::MAX, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// Publish this number of changes in each run, instead of the scenario's own.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    changes: Option<u16>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let (args, own) = (Args::parse(), std::env::current_exe()?);
    let program = |contender, kind| match contender {
        Contender::Portolan if kind == Kind::Publish => Some(own.with_file_name("plane-server")),
        Contender::Portolan => args
            .server
            .clone()
            .or_else(|| Some(own.with_file_name("load-server"))),
        Contender::GoSnapshot | Contender::GoLinear => args.peer.clone(),
        Contender::Tonic => Some(own.with_file_name("tonic-server")),
        Contender::Tcp => Some(own.with_file_name("tcp-server")),
    };
    let mut skipped = Vec::from_iter(args.peer.is_none().then_some("go-control-plane"));
    println!("{}", table::HEAD);
    for mut scenario in SCENARIOS {
        if !args.only.is_empty() && !args.only.iter().any(|name| name == scenario.name) {
            skipped.push(scenario.name);
            continue;
        }
        scenario.clients = scenario.clients.min(args.clients.into());
        let mut samples = Contender::ALL.map(|_| Vec::new());
        // The servers alternate, so that a slow period of the machine affects all of them.
        for _ in 0..args.runs {
            for (contender, samples) in Contender::ALL.into_iter().zip(&mut samples) {
                if let Some(program) =
                    program(contender, scenario.kind).filter(|_| scenario.includes(contender))
                {
                    let changes = args
                        .changes
                        .map_or_else(|| scenario.changes(contender), usize::from);
                    let sample = run::measure(&scenario, contender, &program, changes).await;
                    samples.push(
                        sample.map_err(|error| {
                            format!("{}, {contender:?}: {error}", scenario.name)
                        })?,
                    );
                }
            }
        }
        table::print(&scenario, &samples);
    }
    if !skipped.is_empty() {
        println!("\nSkipped: {}", skipped.join(", "));
    }
    Ok(())
}
