//! Gate: the checks give Envoy's verdict on written cases, on generated everyday mistakes and on unusual
//! variations, and Envoy's size for regular expressions.

use std::path::PathBuf;

use anyhow::Result;

use crate::clients_lane::interop;
use crate::program::{self, Profile};
use crate::python;
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let envoy = interop::envoy(workspace)?;
    let mut written_cases = program::command(workspace, "verdicts")?;
    succeed(written_cases.arg("--envoy").arg(&envoy))?;

    let python = python(workspace)?;
    let mut command = workspace.command(&python.to_string_lossy());
    command.args(["-B", "tests/real/mistakes/compare.py"]);
    command
        .arg("--portolan")
        .arg(program::binary(workspace, "portolan", Profile::Test)?);
    command.arg("--envoy").arg(envoy);
    succeed(&mut command)?;
    Ok(String::new())
}

/// A Python that reads YAML and descriptors.
pub(crate) fn python(workspace: &Workspace) -> Result<PathBuf> {
    let packages = ["PyYAML==6.0.5", "protobuf==7.37.1"];
    python::with_packages(workspace, "yaml", &packages, "import yaml, google.protobuf")
}
