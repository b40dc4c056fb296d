//! Gate: `tests/first_contact.sh` follows the first steps of README.md with the command and a real Envoy.

use anyhow::Result;

use crate::interop;
use crate::program::{self, Profile};
use crate::workspace::{Workspace, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let mut script = workspace.command("bash");
    script
        .arg("tests/first_contact.sh")
        .env(
            "PORTOLAN",
            program::binary(workspace, "portolan", Profile::Test)?,
        )
        .env("ENVOY_BIN", interop::envoy(workspace)?);
    succeed(&mut script)?;
    Ok(String::new())
}
