//! The tests that show most mistakes within seconds: unit tests, and the conversations of the protocol on one source.

use anyhow::Result;

use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    // The whole workspace is selected, so that its dependencies have the same features as in other builds and are not
    // compiled again.
    succeed(&mut workspace.cargo(["test", "--quiet", "--workspace", "--lib"]))?;
    let conversations = ["test", "--quiet", "--workspace", "--test", "conformance"];
    succeed(
        workspace
            .cargo(conversations)
            .args(["--", "--quiet", "snapshot_cache::"]),
    )?;
    Ok(String::new())
}
