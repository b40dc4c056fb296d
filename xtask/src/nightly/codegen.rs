//! Code generation. It is a separate package, so that other commands do not have to build its dependencies.

use anyhow::Result;

use crate::clients_lane::interop;
use crate::nightly::verdicts;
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

/// Gate: our schema has each field that the descriptors in Envoy's binary have, and each further field is listed.
pub(crate) fn fields(workspace: &Workspace) -> Result<String> {
    let mut command = workspace.command(&verdicts::python(workspace)?.to_string_lossy());
    command.args(["-B", "tests/real/fields/compare.py"]);
    command.arg("--envoy").arg(interop::envoy(workspace)?);
    command.args(["--unreleased", "proto/unreleased.txt"]);
    command.arg("crates/portolan-types/src/generated/descriptors.bin");
    succeed(&mut command)?;
    Ok(String::new())
}
