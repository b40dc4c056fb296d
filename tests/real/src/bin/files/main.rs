//! Checks with a real Envoy that files are read as it reads them, and that it follows the files that we write.
//!
//! ```text
//! cargo xtask interop
//! ```

mod following;
mod generate;
mod reading;
mod render;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan::resources::build::BootstrapExt as _;
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_files::to_yaml;
use portolan_tests::{Envoy, Runner, Selection, TestError};

/// Only reached if a case fails.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Compares the reader of files with a real Envoy, and lets one follow written files.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to start.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    /// The seed of the first generated file. Each further file has the next seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The number of generated files.
    #[arg(long, default_value_t = 600)]
    files: u64,
    #[command(flatten)]
    selection: Selection,
}

fn main() -> ExitCode {
    let args: &Args = Box::leak(Box::new(Args::parse()));
    let mut runner = Runner::new(&args.selection);
    runner.add("Envoy follows written files", async || {
        following::run(&args.envoy).await
    });
    runner.add("files are read as Envoy reads them", async || {
        Box::pin(reading::run(&args.envoy, args.seed..args.seed + args.files)).await
    });
    runner.finish(1)
}

async fn start(envoy: &Path, bootstrap: Bootstrap) -> Result<Envoy, TestError> {
    let bootstrap = bootstrap.with_admin((Ipv4Addr::LOCALHOST, 0).into());
    Envoy::start_yaml(envoy, &to_yaml(&bootstrap)?).await
}
