//! Gate: formatting, in all cargo workspaces.

use anyhow::Result;

use crate::clients::{JUNCTION, TONIC_CANARY};
use crate::lint::WORKSPACES;
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    for directory in WORKSPACES.into_iter().chain([JUNCTION, TONIC_CANARY]) {
        succeed(
            workspace
                .cargo(["fmt", "--check"])
                .current_dir(workspace.path(directory)),
        )?;
    }
    Ok(String::new())
}
