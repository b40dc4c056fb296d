//! Gate: a program can use Portolan beside other versions of our dependencies. Our lock file hides such conflicts from all other
//! gates.

use anyhow::Result;

use crate::workspace::{Workspace, succeed};

/// Gate: a program builds with the newest rusqlite, sqlx and exporter of metrics, and with older ones. It fails when a dependency
/// has a release that we do not support yet.
pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let mut script = workspace.command("bash");
    // The gate `install` builds the same dependencies there.
    script
        .arg("tests/packaging/other_dependencies.sh")
        .env("CARGO_TARGET_DIR", workspace.path("target/install"))
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .env("CARGO_INCREMENTAL", "0");
    succeed(&mut script)?;
    Ok(String::new())
}
