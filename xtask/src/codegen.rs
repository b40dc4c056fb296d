//! Code generation. It is a separate package, so that other commands do not have to build its dependencies.

use anyhow::Result;

use crate::workspace::{Workspace, succeed};

const RUN: [&str; 5] = ["run", "--quiet", "--package", "xtask-codegen", "--"];

/// Rewrites the generated code.
pub(crate) fn write(workspace: &Workspace) -> Result<()> {
    succeed(&mut workspace.cargo(RUN))
}

/// Gate: the committed code equals the output of [`write()`].
pub(crate) fn check(workspace: &Workspace) -> Result<String> {
    succeed(workspace.cargo(RUN).arg("--check"))?;
    Ok(String::new())
}
