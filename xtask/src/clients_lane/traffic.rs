//! Gate: Envoy loses no requests under load while its configuration changes. Another command compares all scenarios
//! with go-control-plane.

use std::process::Command;

use anyhow::{Context, Result};

use crate::clients_lane::interop;
use crate::go;
use crate::program::{Profile, binary};
use crate::workspace::{Workspace, succeed};

/// Requests per second. This is less than the default, because the gate shares the machine with other programs.
const RATE: &str = "400";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    succeed(program(workspace, Profile::Test)?.args(["--gate", "--rate", RATE]))
        .context("requests were lost, or none where some must be: see above")?;
    Ok(String::new())
}

/// Gate: quarantine, rollouts, a rollback and restarts with a small fleet, and shared rollouts in a mesh.
pub(crate) fn steering(workspace: &Workspace) -> Result<String> {
    succeed(program(workspace, Profile::Test)?.arg("--steering"))?;
    succeed(program(workspace, Profile::Test)?.args(["--mesh", "2000"]))?;
    Ok(String::new())
}

/// Runs all scenarios, or the ones that the arguments select, and prints a table. Without Go or its modules, the table
/// does not include go-control-plane. Both servers are release builds.
pub(crate) fn table(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let mut program = program(workspace, Profile::Release)?;
    match go::build(workspace, "benches/peers/go", "go-control-plane") {
        Ok(peer) => {
            program.arg("--peer").arg(peer);
        }
        Err(error) => eprintln!("without go-control-plane beside: {error:#}"),
    }
    succeed(program.args(arguments))
}

fn program(workspace: &Workspace, profile: Profile) -> Result<Command> {
    let envoy = interop::envoy(workspace)?;
    let mut traffic = workspace.command(&binary(workspace, "traffic", profile)?.to_string_lossy());
    traffic.arg("--envoy").arg(envoy);
    Ok(traffic)
}
