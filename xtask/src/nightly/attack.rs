//! Gate: a server continues to serve while hostile clients attack it.

use anyhow::Result;

use crate::program::{self, Profile};
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    run_with(workspace, &[])?;
    Ok(String::new())
}

/// Runs the program `attack` with these arguments. The long forms are optimized, because their tables contain times.
pub(crate) fn run_with(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let is_long = arguments.contains(&"--full") || arguments.contains(&"--soak");
    let profile = if is_long {
        Profile::Release
    } else {
        Profile::Test
    };
    let program = program::binary(workspace, "attack", profile)?;
    succeed(
        workspace
            .command(&program.to_string_lossy())
            .args(arguments),
    )
}
