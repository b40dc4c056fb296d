//! Gate: `portolan check` gives Envoy's verdict on everyday mistakes, and Envoy's size for regular expressions.

use anyhow::Result;

use crate::program::{self, Profile};
use crate::workspace::{Workspace, succeed};
use crate::{interop, python};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let python = python::with_packages(workspace, "yaml", &["PyYAML==6.0.5"], "import yaml")?;
    let mut command = workspace.command(&python.to_string_lossy());
    command.args(["-B", "tests/mistakes/compare.py"]);
    command
        .arg("--portolan")
        .arg(program::binary(workspace, "portolan", Profile::Test)?);
    command.arg("--envoy").arg(interop::envoy(workspace)?);
    succeed(&mut command)?;
    Ok(String::new())
}
