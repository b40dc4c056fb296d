//! The tests that show most mistakes within seconds: unit tests, and the conversations of the protocol on one source.

use anyhow::Result;

use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    // The whole workspace is selected, so that its dependencies have the same features as in other builds and are not
    // compiled again.
    let mut units = workspace.cargo(["test", "--quiet", "--workspace", "--lib"]);
    // These tests build sets of 10,000 resources, which takes seconds.
    succeed(units.args(["--", "--skip", "heap_tests::"]))?;
    let conversations = ["test", "--quiet", "--workspace", "--test", "conformance"];
    succeed(
        workspace
            .cargo(conversations)
            .args(["--", "--quiet", "snapshot_cache::"]),
    )?;
    Ok(String::new())
}
