//! Gate: `typos` finds no misspelled word. `.typos.toml` has the exceptions.

use anyhow::Result;

use crate::tools;
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let version = tools::require(workspace, "typos")?;
    succeed(workspace.command("typos").args(["--format", "brief"]))?;
    Ok(version)
}
