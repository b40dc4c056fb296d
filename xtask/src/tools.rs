//! Programs that gates need besides Rust. `.ci/install` provides them; a gate installs only packages, and only into `target/`.

use anyhow::{Context, Result};

use crate::workspace::{Workspace, capture};

/// Returns the first line of the version of `program`, or an error that explains how to get it.
pub(crate) fn require(workspace: &Workspace, program: &str) -> Result<String> {
    let version = capture(workspace.command(program).arg("--version")).with_context(|| {
        format!(
            "no {program}; install it, or run `.ci/install` (for a nightly gate with `nightly`)"
        )
    })?;
    Ok(version.lines().next().unwrap_or_default().to_owned())
}
