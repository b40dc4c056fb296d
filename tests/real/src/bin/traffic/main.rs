//! Puts load on a real Envoy while its configuration changes, and counts the requests that it loses, sends to the wrong
//! backend, or lets pass a filter that should deny them.
//!
//! ```text
//! cargo xtask traffic                                       # the short form, as in CI
//! cargo xtask traffic --all --runs 5                        # all scenarios, with a peer if there is Go
//! cargo xtask traffic --steering                            # quarantine, rollouts and restarts; then a mesh
//! cargo run -p portolan-tests --bin traffic -- --envoy PATH --only moves
//! ```

mod cluster;
mod edge_gateway;
mod gate;
mod lab;
mod large_gateway;
mod mesh;
mod mode;
mod name_server;
mod plane;
mod report;
mod scenarios;
mod steering;
mod tally;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use portolan_tests::load::Mix;
use portolan_tests::{Bootstrap, Runner, Selection, TestError};

use crate::lab::Lab;
use crate::mode::Mode;
use crate::plane::Plane;
use crate::report::Report;
use crate::scenarios::Scenario;
use crate::tally::Tally;

/// Counts the requests that a real Envoy loses while its configuration changes.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to run.
    #[arg(long, value_name = "PATH", required_unless_present_any = ["list", "replica"])]
    envoy: Option<PathBuf>,
    /// The program of `benches/peers/go`, for comparison.
    #[arg(long, value_name = "PATH")]
    peer: Option<PathBuf>,
    /// The number of runs of each scenario; their counts are added. Runs without losses but with too little load are
    /// repeated, at most as often.
    #[arg(long, value_name = "N", default_value_t = 1)]
    runs: usize,
    /// Requests per second over kept connections; a tenth of that uses new connections.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    rate: u32,
    /// Run only the scenarios whose counts the docs state, in SotW, with `Safe` and with the peer.
    #[arg(long)]
    headline: bool,
    /// Run a few scenarios, and check their results.
    #[arg(long)]
    gate: bool,
    /// Check quarantine, rollouts, a rollback and restarts with several Envoys and two control plane processes.
    #[arg(long)]
    steering: bool,
    /// Check shared rollouts in this many groups of one node, 20 of them Envoys.
    #[arg(long, value_name = "GROUPS", value_parser = clap::value_parser!(u16).range(20..))]
    mesh: Option<u16>,
    /// Run as one of these processes.
    #[arg(long, hide = true, num_args = 1..)]
    replica: Vec<String>,
    /// Show the messages of runs that lost requests.
    #[arg(long)]
    trace: bool,
    // The name of a run consists of its scenario, its protocol and its mode.
    #[command(flatten)]
    selection: Selection,
}

const HEADLINE: [&str; 4] = [
    "move_and_retire",
    "thirty_moves",
    "endpoints_late",
    "busy_gateway",
];

/// The protocols of the Envoy, with their names in reports.
const PROTOCOLS: [(&str, Bootstrap); 4] = [
    ("sotw", Bootstrap::SOTW),
    ("delta", Bootstrap::DELTA),
    ("unified sotw", Bootstrap::SOTW.unified_mux()),
    ("unified delta", Bootstrap::DELTA.unified_mux()),
];

fn main() -> ExitCode {
    let args = Args::parse();
    if !args.replica.is_empty() {
        return replica(&args.replica);
    }
    let bench: &Bench = Box::leak(Box::new(Bench {
        envoy: args.envoy.clone().unwrap_or_default(),
        peer: args.peer.clone(),
        mix: Mix::of(args.rate),
        trace: args.trace,
    }));
    let mut runner = Runner::new(&args.selection);
    if args.steering {
        runner.add("steering", async || steering::run(&bench.envoy).await);
    } else if let Some(groups) = args.mesh {
        runner.add("mesh", async move || {
            mesh::run(&bench.envoy, groups.into()).await
        });
    } else if args.gate {
        gate::add(&mut runner, bench);
    } else if args.selection.is_list() {
        for scenario in scenarios::ALL {
            println!("{:<22} {}", scenario.name, scenario.about);
        }
    } else {
        return all(bench, &args);
    }
    runner.finish(2)
}

#[tokio::main]
async fn replica(arguments: &[String]) -> ExitCode {
    steering::exit(steering::serve(arguments).await)
}

/// The common parts of all runs.
struct Bench {
    envoy: PathBuf,
    peer: Option<PathBuf>,
    mix: Mix,
    trace: bool,
}

impl Bench {
    fn can(&self, mode: Mode) -> bool {
        mode != Mode::GoControlPlane || self.peer.is_some()
    }

    async fn run(
        &self,
        scenario: &Scenario,
        bootstrap: Bootstrap,
        mode: Mode,
    ) -> Result<Tally, TestError> {
        let plane = Plane::start(mode, self.peer.as_deref(), lab::NODE, lab::GROUP).await?;
        let mut lab = Lab::start(&self.envoy, bootstrap, plane, scenario.paths, self.mix).await?;
        lab.is_unsafe = mode == Mode::Ordered;
        (scenario.run)(&mut lab).await?;
        lab.settles().await?;
        let trace = lab.trace();
        let tally = lab.finish().await;
        if self.trace && tally.failed + tally.wrong() > 0 {
            println!("{trace}");
        }
        Ok(tally)
    }
}

/// Measures the selected scenarios, and prints a table.
#[tokio::main]
async fn all(bench: &Bench, args: &Args) -> ExitCode {
    let mut report = Report::default();
    for scenario in scenarios::ALL {
        for (protocol, bootstrap) in PROTOCOLS {
            let is_selected = |mode: &Mode| {
                let name = format!("{} {protocol} {}", scenario.name, mode.name());
                let is_headline = HEADLINE.contains(&scenario.name)
                    && bootstrap == Bootstrap::SOTW
                    && matches!(mode, Mode::Safe | Mode::GoControlPlane);
                bench.can(*mode) && (is_headline || !args.headline) && args.selection.has(&name)
            };
            let modes = Mode::ALL.into_iter().filter(is_selected);
            let mut modes: Vec<_> = modes.map(|mode| (mode, 0)).collect();
            // The modes alternate, so that a slow period of the machine affects all of them.
            for _ in 0..2 * args.runs {
                for (mode, runs) in modes.iter_mut().filter(|(_, runs)| *runs < args.runs) {
                    let result = bench.run(scenario, bootstrap, *mode).await;
                    *runs += usize::from(!result.as_ref().is_ok_and(Tally::is_inconclusive));
                    report.add(scenario.name, *mode, protocol, result);
                }
            }
        }
    }
    print!("{report}");
    match report.is_complete() {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}
