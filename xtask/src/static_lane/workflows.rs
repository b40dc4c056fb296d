//! Gate: the workflow files are valid.

use anyhow::Result;

use crate::tools;
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let version = tools::require(workspace, "actionlint")?;
    succeed(&mut workspace.command("actionlint"))?;
    Ok(format!("actionlint {version}"))
}
