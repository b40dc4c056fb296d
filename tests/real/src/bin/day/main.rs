//! A busy day of the example `multi_tenant_gateway`: 50 tenants change their objects and make mistakes, while four Envoys serve
//! requests. The judge sees only responses, Envoy's admin interface, and the statements of the control plane.
//!
//! ```text
//! cargo xtask day                                          # the gate
//! cargo xtask day --only defaults --incident rollback -v   # one setting and one incident, with each event
//! cargo xtask day --churn-minutes 30                       # only the days with churn, on one replica and on two
//! ```
//!
//! `docs/internals/testing.md` describes the properties.

mod audit;
mod churn;
mod findings;
mod gateway;
mod ledger;
mod operator;
mod planted;
mod proxies;
mod replicas;
mod script;
mod tenant;
mod world;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::builder::RangedU64ValueParser;
use clap::{Parser, ValueEnum};
use portolan_tests::{Runner, Selection};

use crate::gateway::Setting;
use crate::script::Incident;
use crate::world::World;

/// Plays and judges a day of a gateway with many tenants.
#[derive(Clone, Debug, Parser)]
struct Args {
    /// The Envoy to start.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    /// The example `multi_tenant_gateway`.
    #[arg(long, value_name = "PATH")]
    gateway: PathBuf,
    /// Selects the order of the incidents, the tenants and the pauses. It does not determine the timing of the processes.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How often each incident happens.
    #[arg(long, default_value_t = 1, value_parser = RangedU64ValueParser::<usize>::new().range(1..=1000))]
    passes: usize,
    /// Multiplies each time limit, for a busy machine. Outside a rollout, no change gets more than 14 s.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    slack: u32,
    /// Play only this incident. Can be given several times.
    #[arg(long, value_enum)]
    incident: Vec<Incident>,
    /// Play only the days with churn, each for at least this long. The last pass is always completed.
    #[arg(long, value_name = "MINUTES", conflicts_with_all = ["incident", "passes"])]
    churn_minutes: Option<u32>,
    /// Fail for the known kinds of findings too.
    #[arg(long)]
    strict: bool,
    /// Print each event.
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    selection: Selection,
}

impl Args {
    /// Whether a day with churn that began at `started` ends after this pass, counted from 1.
    fn is_last_pass(&self, pass: usize, started: Instant) -> bool {
        match self.churn_minutes {
            Some(minutes) => started.elapsed() >= Duration::from_mins(minutes.into()),
            None => pass >= self.passes,
        }
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    let mut runner = Runner::new(&args.selection);
    if args.incident.is_empty() {
        let for_one = args.clone();
        runner.add("a day with churn and distance", async move || {
            churn::run(&for_one).await
        });
        let for_two = args.clone();
        runner.add("a day with two replicas", async move || {
            Box::pin(replicas::run(&for_two)).await
        });
    }
    if args.churn_minutes.is_some() {
        return runner.finish(1);
    }
    for setting in [Setting::Rollouts, Setting::Quarantine, Setting::Defaults] {
        let args = args.clone();
        runner.add(format!("a day with {setting}"), async move || {
            let incidents = match args.incident.is_empty() {
                true => Incident::value_variants(),
                false => &args.incident,
            };
            let world = World::start(&args, setting).await?;
            let played = world.play(incidents, args.passes).await;
            world.conclude(played).await
        });
    }
    if args.incident.is_empty() {
        runner.add("each planted fault is found", async move || {
            planted::run(args).await
        });
    }
    runner.finish(1)
}
