//! Gate: a day of the example `multi_tenant_gateway` with four Envoys, judged from outside.

use std::time::SystemTime;

use anyhow::{Context, Result};

use crate::clients_lane::interop;
use crate::program::{self, Profile};
use crate::workspace::{Workspace, succeed};

/// Each incident once. The machine can be busy, so each time limit is up to five times the stated one.
pub(crate) fn short(workspace: &Workspace) -> Result<String> {
    let arguments = ["--slack", "5", "--test-threads", "2"];
    play(workspace, Profile::Test, &arguments)?;
    Ok(String::new())
}

/// Each incident four times, and then ten minutes of churn, with the number of today as the seed.
pub(crate) fn long(workspace: &Workspace) -> Result<String> {
    let seed = (SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 86_400).to_string();
    run_with(workspace, &["--seed", &seed, "--passes", "4"])?;
    run_with(workspace, &["--seed", &seed, "--churn-minutes", "10"])?;
    Ok(format!("seed {seed}"))
}

/// Uses release builds, because the stated time limits are for a gateway as users deploy it. Unoptimized builds of the gateway
/// and the judge take CPU from the four Envoys, and that delays the verdicts.
pub(crate) fn run_with(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    play(workspace, Profile::Release, arguments)
}

fn play(workspace: &Workspace, profile: Profile, arguments: &[&str]) -> Result<()> {
    let gateway = program::binary(workspace, "multi_tenant_gateway", profile)?;
    let judge = program::binary(workspace, "day", profile)?;
    let mut day = workspace.command(&judge.to_string_lossy());
    day.arg("--envoy").arg(interop::envoy(workspace)?);
    succeed(day.arg("--gateway").arg(gateway).args(arguments)).context("the day failed: see above")
}
