//! Checks with a real Envoy that the builders and the documented patches have their effects, and that each bootstrap of the command connects.
//!
//! ```text
//! cargo xtask interop
//! ```

mod bootstraps;
mod builders;
mod gateway;
mod patches;
#[cfg(unix)]
mod renewals;
mod routes;
mod rules;
mod upstreams;
mod versions;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan_tests::{Runner, Selection, TestError};

/// Only reached if a case fails.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Checks the defaults of the builders and of `portolan bootstrap` with a real Envoy.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to start.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    /// The command `portolan`.
    #[arg(long, value_name = "PATH")]
    portolan: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

fn main() -> Result<ExitCode, TestError> {
    let args: &Args = Box::leak(Box::new(Args::parse()));
    let mut runner = Runner::new(&args.selection);
    runner.add("access rules and rate limits", async || {
        rules::run(&args.envoy).await
    });
    runner.add("TLS and ejection of upstreams", async || {
        upstreams::run(&args.envoy).await
    });
    runner.add("matches and actions of routes", async || {
        routes::run(&args.envoy).await
    });
    builders::add(&mut runner, &args.envoy);
    patches::add(&mut runner, &args.envoy);
    bootstraps::add(&mut runner, args);
    versions::add(&mut runner, args)?;
    runner.run(1);
    // These cases mostly wait for an expiry.
    bootstraps::add_unconfigured(&mut runner, args);
    #[cfg(unix)]
    renewals::add(&mut runner, args);
    Ok(runner.finish(3))
}
