//! Gate: a server continues to serve while hostile clients attack it.

use anyhow::Result;

use crate::ci::Outcome;
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<Outcome> {
    run_with(workspace, &[])?;
    Ok(Outcome::passed())
}

/// Runs the program `attack` with these arguments. The long forms are optimized, because their tables contain times.
pub(crate) fn run_with(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let run = ["run", "--quiet", "-p", "portolan-tests", "--bin", "attack"];
    let mut program = workspace.cargo(run);
    if arguments.contains(&"--full") || arguments.contains(&"--soak") {
        program.arg("--release");
    }
    succeed(program.arg("--").args(arguments))
}
