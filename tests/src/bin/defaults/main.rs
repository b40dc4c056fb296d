//! Checks with a real Envoy that the access rules of the builders hold, and that each bootstrap of the command connects.
//!
//! ```text
//! cargo xtask interop
//! ```

mod authority;
mod bootstraps;
mod gateway;
mod rules;
mod upstreams;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan_tests::TestError;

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
}

/// Counts and prints the results.
#[derive(Default)]
struct Report {
    cases: usize,
    failed: usize,
}

impl Report {
    fn add(&mut self, name: &str, result: Result<(), TestError>) {
        self.cases += 1;
        self.failed += usize::from(result.is_err());
        match result {
            Ok(()) => println!("ok      {name}"),
            Err(error) => println!("FAILED  {name}: {error}"),
        }
    }
}

fn ensure(is_right: bool, found: impl std::fmt::Debug) -> Result<(), TestError> {
    is_right
        .then_some(())
        .ok_or_else(|| format!("{found:?}").into())
}

#[tokio::main]
async fn main() -> Result<ExitCode, TestError> {
    let args = Args::parse();
    let mut report = Report::default();
    rules::run(&args.envoy, &mut report).await?;
    upstreams::run(&args.envoy, &mut report).await?;
    bootstraps::run(&args, &mut report).await?;
    println!("{} cases, {} failed", report.cases, report.failed);
    Ok(ExitCode::from(u8::from(report.failed > 0)))
}
