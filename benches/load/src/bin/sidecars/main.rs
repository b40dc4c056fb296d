//! The whole product under a mesh of sidecars with a group each, beside go-control-plane with a snapshot for each node. Run it with
//! `cargo xtask sidecars`; `docs/benchmarks.md` explains the tables.
//!
//! Both servers are a [`Server`](portolan_load::Server) for the [mesh](portolan_load::mesh), with these commands:
//!
//! | command | effect |
//! |---|---|
//! | `load N G S E R` | creates the mesh for N sidecars in groups of G, with S services, revision E of the common and the edited service, and revision R of the routes |
//! | `endpoints E` | changes the endpoints of the edited service |
//! | `routes R` | changes the routes of all groups; with a further word `urgent`, without debounce and rollout |
//! | `add` | adds a service to all groups |
//! | `http` | answers with the address of the fleet page and the metrics; only Portolan |

mod envoy;
mod operator;
mod run;
mod setup;
mod tables;

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use portolan_load::Error;

use crate::setup::Setup;

/// The files that a process needs beside its connections.
const OTHER_FILES: usize = 200;

/// Measures a control plane with connected sidecars.
#[derive(Debug, Parser)]
struct Args {
    /// The program from `benches/peers/go/sidecars`. Without it, the setups `go` and `go-groups` are skipped.
    #[arg(long, value_name = "PATH")]
    peer: Option<PathBuf>,
    /// Makes the first sidecar a real Envoy.
    #[arg(long, value_name = "PATH")]
    envoy: Option<PathBuf>,
    /// Another build of `sidecar-server`.
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// A `sidecar-server` that was built with another release of the library. Without it, the setup `baseline` is skipped.
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(2..))]
    sidecars: u32,
    /// The setups to measure. Default: all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Setup>,
    /// The number of endpoint edits in the quiet fleet.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..))]
    edits: u16,
    /// Leaves out the versions 5 to 20 of the routes, which take long in a large mesh.
    #[arg(long)]
    skip_versions: bool,
    /// The sidecars use SotW instead of delta.
    #[arg(long)]
    sotw: bool,
    /// Logs the start of each phase, for example to attach a profiler.
    #[arg(long)]
    verbose: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let args = Args::parse();
    check_open_files(args.sidecars as usize + OTHER_FILES)?;
    let mut rows = Vec::new();
    for &setup in Setup::value_variants() {
        let program = match (setup, &args.server) {
            (Setup::Go | Setup::GoGroups, _) => args.peer.clone(),
            (Setup::Baseline, _) => args.baseline.clone(),
            (_, Some(server)) => Some(server.clone()),
            _ => Some(std::env::current_exe()?.with_file_name("sidecar-server")),
        };
        let is_selected = args.only.is_empty() || args.only.contains(&setup);
        if let Some(program) = program.filter(|_| is_selected) {
            match run::measure(setup, &program, &args).await {
                Ok(figures) => rows.push((setup, figures)),
                Err(error) => {
                    tables::print(&rows);
                    return Err(format!("{}: {error}", setup.name()).into());
                }
            }
        }
    }
    tables::print(&rows);
    Ok(())
}

/// The server inherits the limit.
fn check_open_files(needed: usize) -> Result<(), Error> {
    let limits = std::fs::read_to_string("/proc/self/limits")?;
    let limit = limits.lines().find_map(|line| {
        let values = line.strip_prefix("Max open files")?;
        values.split_whitespace().next()?.parse::<usize>().ok()
    });
    match limit {
        Some(limit) if limit < needed => {
            Err(format!("the limit of open files is {limit}; run `ulimit -n {needed}`").into())
        }
        _ => Ok(()),
    }
}
