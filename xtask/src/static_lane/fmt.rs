//! Gate: formatting, in all cargo workspaces.

use anyhow::Result;

use crate::nightly::clients::{JUNCTION, TONIC_CANARY};
use crate::nightly::docs::PUBLISHED;
use crate::static_lane::lint::OTHER_WORKSPACES;
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let directories = PUBLISHED.into_iter().chain(OTHER_WORKSPACES);
    for directory in directories.chain([JUNCTION, TONIC_CANARY]) {
        succeed(
            workspace
                .cargo(["fmt", "--check"])
                .current_dir(workspace.path(directory)),
        )?;
    }
    Ok(String::new())
}
