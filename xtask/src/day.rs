//! Gate: a day of the example `multi_tenant_gateway` with four Envoys, judged from outside.

use std::time::SystemTime;

use anyhow::{Context, Result};

use crate::interop;
use crate::program::{self, Profile};
use crate::workspace::{Workspace, succeed};

/// Each incident once. The machine can be busy, so each time limit is up to five times the stated one.
pub(crate) fn short(workspace: &Workspace) -> Result<String> {
    run_with(workspace, &["--slack", "5", "--test-threads", "2"])?;
    Ok(String::new())
}

/// Each incident four times, and then ten minutes of churn, with the number of today as the seed.
pub(crate) fn long(workspace: &Workspace) -> Result<String> {
    let seed = (SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 86_400).to_string();
    run_with(workspace, &["--seed", &seed, "--passes", "4"])?;
    run_with(workspace, &["--seed", &seed, "--churn-minutes", "10"])?;
    Ok(format!("seed {seed}"))
}

pub(crate) fn run_with(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let gateway = program::binary(workspace, "multi_tenant_gateway", Profile::Test)?;
    let mut day = program::command(workspace, "day")?;
    day.arg("--envoy").arg(interop::envoy(workspace)?);
    succeed(day.arg("--gateway").arg(gateway).args(arguments)).context("the day failed: see above")
}
