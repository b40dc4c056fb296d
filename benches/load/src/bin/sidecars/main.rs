//! The whole product under a mesh of sidecars or a fleet of gateways, beside go-control-plane. Run it with
//! `cargo xtask sidecars`; `benches/README.md` explains the tables.
//!
//! Both servers are a [`Server`](portolan_load::Server) for the [mesh], with these commands:
//!
//! | command | effect |
//! |---|---|
//! | `load N G S E R` | creates the mesh for N sidecars in groups of G, with S services, revision E of the common and the edited service, and revision R of the routes. For the gateway, the number of edits of one route follows, and then the number of moves, if there were any |
//! | `endpoints E` | changes the endpoints of the edited service |
//! | `service S E` | changes the endpoints of the service S; only a `ControlPlane` |
//! | `routes R` | changes the routes of all groups; with a further word `urgent`, without debounce and rollout |
//! | `route N` | makes edit N of one route; only for the gateway |
//! | `move N` | makes move N of one route: adds a cluster, and deletes the previous one; only for the gateway |
//! | `move-to-empty N` | the same without endpoints for the new cluster |
//! | `fill N` | gives the cluster of move N its endpoints |
//! | `add` | adds a further service to all groups |
//! | `http` | answers with the address of the fleet page and the metrics; only Portolan |
//! | `allocations` | answers with the number of allocations so far; only `sidecar-server-counting` |

mod constant;
mod envoy;
mod figures;
mod meter;
mod operator;
mod run;
mod setup;
mod tables;

use std::path::PathBuf;

use clap::{Parser, ValueEnum, value_parser};
use portolan_load::Error;
use portolan_load::mesh::{self, Layout};

use crate::figures::Row;
use crate::meter::Measure;
use crate::setup::{Selection, Setup};

/// The files that a process needs beside its connections.
const OTHER_FILES: usize = 200;
/// Each endpoint edit uses the next port.
const MAX_EDITS: u32 = 50_000;
const MAX_CONSTANT_SERVICES: i64 = 1000;

/// Measures a control plane with connected sidecars.
#[derive(Debug, Parser)]
struct Args {
    /// The program from `benches/peers/go/sidecars`. Without it, the rows `go`, `go-groups` and `go-plain` are skipped.
    #[arg(long, value_name = "PATH")]
    peer: Option<PathBuf>,
    /// Makes the first sidecar a real Envoy.
    #[arg(long, value_name = "PATH")]
    envoy: Option<PathBuf>,
    /// Measures a gateway instead of a mesh: the proxies are in two groups, and have all services.
    #[arg(long)]
    gateway: bool,
    /// Each virtual host of the gateway is a resource of its own, in all rows. VHDS needs delta.
    #[arg(long, requires = "gateway", conflicts_with = "sotw")]
    vhds: bool,
    /// The number of proxies. With `--gateway`, the default is 500.
    #[arg(long, visible_alias = "proxies", value_parser = value_parser!(u32).range(2..))]
    #[arg(default_value_t = 2000, default_value_if("gateway", "true", "500"))]
    sidecars: u32,
    /// The proxies in each group, for all rows.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    group_size: Option<u32>,
    /// The rows, such as `go,cache,defaults`. `all@PATH` is the row `all` with another build of `sidecar-server`. Default: each row.
    #[arg(long, value_delimiter = ',', value_name = "ROWS")]
    only: Vec<Selection>,
    /// How often each server starts and restarts. The rows take turns. With 0, the program only counts allocations.
    #[arg(long, default_value_t = 3)]
    starts: u16,
    /// The endpoint edits after each start.
    #[arg(long, default_value_t = 3)]
    edits: u16,
    /// The changes of all routes after each start.
    #[arg(long, default_value_t = 2)]
    route_changes: u16,
    /// The edits of one route after each start of a gateway.
    #[arg(long, default_value_t = 2, requires = "gateway")]
    route_edits: u16,
    /// The moves of one route to a new cluster after each start of a gateway. As many further moves wait for their endpoints, with
    /// one endpoint edit of another service in each. The servers up to release 0.1.5 need 0.
    #[arg(long, default_value_t = 2, requires = "gateway")]
    #[arg(value_parser = value_parser!(u16).range(..=mesh::MAX_MOVES as i64 / 2))]
    moves: u16,
    /// The duration of the constant endpoint changes. 0 leaves this phase out.
    #[arg(long, default_value_t = 10)]
    constant_seconds: u16,
    /// The endpoint edits per second in that phase. With `--gateway`, the default is 10.
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    #[arg(default_value_t = 5, default_value_if("gateway", "true", "10"))]
    rate: u16,
    /// The edits of that phase go to this number of services in turn. More than 1 needs a row from `defaults` on, and gives no delays.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..=MAX_CONSTANT_SERVICES))]
    constant_services: u16,
    /// After the endpoint edits, waits ten minutes for the store to write its indexes. Use the row `store`, which is idle otherwise.
    #[arg(long)]
    late_writes: bool,
    /// The new services after each start. The server of release 0.1.3 can only add one.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u16).range(..=mesh::MAX_ADDED as i64))]
    new_services: u16,
    /// Starts each server once, and counts no allocations.
    #[arg(long, conflicts_with = "starts")]
    quick: bool,
    /// Leaves out the further start in which `sidecar-server-counting` counts allocations.
    #[arg(long)]
    skip_allocations: bool,
    /// Measures the changes without filling the history first, which takes long in a large mesh.
    #[arg(long)]
    skip_versions: bool,
    /// Leaves out the restarts.
    #[arg(long)]
    skip_restart: bool,
    /// Portolan restarts without any re-send, as go-control-plane does.
    #[arg(long, conflicts_with = "skip_restart")]
    no_resend: bool,
    /// Also measures an idle second, and endpoint edits during a change of all routes.
    #[arg(long)]
    extras: bool,
    /// The sidecars use SotW instead of delta.
    #[arg(long)]
    sotw: bool,
    /// Logs each measurement, with the options that select it for `perf report`. Run this program under `perf record -g -k mono`.
    #[arg(long)]
    verbose: bool,
}

impl Args {
    fn layout(&self) -> Layout {
        if self.vhds {
            Layout::Vhds
        } else if self.gateway {
            Layout::Gateway
        } else {
            Layout::Mesh
        }
    }

    fn group_size(&self, setup: Setup) -> usize {
        match self.group_size {
            Some(size) => size as usize,
            None if self.gateway => self.sidecars.div_ceil(2) as usize,
            None => setup.group_size(),
        }
    }

    /// The number of proxies that have the edited service.
    fn subscribers(&self, setup: Setup) -> usize {
        let size = self.group_size(setup);
        let groups = (0..self.sidecars as usize).map(|proxy| proxy - proxy % size);
        groups
            .filter(|&group| self.layout().has_edited(group))
            .count()
    }

    fn constant_edits(&self) -> u32 {
        u32::from(self.rate) * u32::from(self.constant_seconds)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let mut args = Args::parse();
    if args.quick {
        args.starts = 1;
        args.skip_allocations = true;
    }
    if args.constant_edits() + u32::from(args.edits) > MAX_EDITS {
        return Err(format!("a start can have at most {MAX_EDITS} endpoint edits").into());
    }
    check_open_files(args.sidecars as usize + OTHER_FILES)?;
    let mut rows = select_rows(&args)?;
    let measured = measure(&mut rows, &args).await;
    // The figures before an error are still of use.
    tables::print(&rows, &args);
    measured
}

fn select_rows(args: &Args) -> Result<Vec<Row>, Error> {
    let is_possible = |setup: Setup| !(args.gateway && setup.is_only_for_mesh());
    let mut selections = args.only.clone();
    if selections.is_empty() {
        let setups = Setup::value_variants()
            .iter()
            .filter(|&&setup| is_possible(setup));
        selections.extend(setups.map(|&setup| Selection::from(setup)));
    }
    let own_server = std::env::current_exe()?.with_file_name("sidecar-server");
    let mut rows = Vec::new();
    for Selection { setup, program } in selections {
        let name = setup.name();
        if !is_possible(setup) {
            return Err(format!("a gateway has no row `{name}`").into());
        }
        if let Some(program) = program {
            let name = format!("{name}: {}", program.display());
            rows.push(Row::new(name, setup, program));
        } else if !setup.is_go() {
            rows.push(Row::new(name.to_owned(), setup, own_server.clone()));
        } else if let Some(peer) = &args.peer {
            rows.push(Row::new(name.to_owned(), setup, peer.clone()));
        }
    }
    Ok(rows)
}

async fn measure(rows: &mut [Row], args: &Args) -> Result<(), Error> {
    // The speed of a machine drifts, so the rows take turns.
    for _ in 0..args.starts {
        for row in &mut *rows {
            let run = run::measure(row, Measure::CpuTime, args).await;
            let run = run.map_err(|error| format!("{}: {error}", row.name))?;
            row.timed.push(run);
        }
    }
    for row in rows {
        if args.skip_allocations || row.setup.is_go() {
            continue;
        }
        let program = row.program(Measure::Allocations);
        if !program.exists() {
            eprintln!("allocations are skipped: there is no {}", program.display());
            continue;
        }
        let run = run::measure(row, Measure::Allocations, args).await;
        row.counted = Some(run.map_err(|error| format!("{}: {error}", row.name))?);
    }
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
