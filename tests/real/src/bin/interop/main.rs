//! Runs a real Envoy against a control plane in this process, and checks its traffic and its admin interface.
//!
//! ```text
//! cargo xtask interop
//! ```

mod fleet;
mod listener;
mod scenario;
mod steps;
mod tls;
mod types;
mod world;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use portolan_tests::{Bootstrap, EnvoyVersion, Runner, Selection, TestError};

/// Runs a real Envoy against this project's control plane.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to run.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

/// The maximum number of concurrent Envoys, except in a fleet. More would slow each other down.
const AT_ONCE: usize = 12;

const VARIANTS: [Bootstrap; 6] = [
    Bootstrap::SOTW,
    Bootstrap::DELTA,
    Bootstrap::SOTW.unified_mux(),
    Bootstrap::DELTA.unified_mux(),
    Bootstrap::SOTW.per_type(),
    Bootstrap::DELTA.per_type(),
];

fn main() -> Result<ExitCode, TestError> {
    let args = Args::parse();
    let (envoy, mut runner): (&Path, _) =
        (Box::leak(args.envoy.into()), Runner::new(&args.selection));
    let version = EnvoyVersion::of(envoy)?;
    for variant in VARIANTS {
        let name = format!("steps of one Envoy over {}", variant.name());
        runner.add(name, async move || scenario::run(envoy, variant).await);
    }
    types::add(&mut runner, envoy, version, types::PROMPT_CHECKS);
    for variant in [Bootstrap::SOTW, Bootstrap::DELTA] {
        let name = format!("a fleet over {}", variant.name());
        runner.add(name, async move || fleet::run(envoy, variant).await);
    }
    // These cases have short time limits, so each runs alone.
    runner.run(1);
    types::add(&mut runner, envoy, version, types::LASTING_CHECKS);
    Ok(runner.finish(AT_ONCE))
}
