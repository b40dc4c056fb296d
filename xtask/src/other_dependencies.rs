//! Gates: a program can use Portolan beside other versions of our dependencies. Our lock file hides such conflicts from all other
//! gates.

use anyhow::Result;

use crate::interop;
use crate::workspace::{Workspace, succeed};

/// The workspace with a second version of tonic, which the gates for each change do not compile.
pub(crate) const OTHER_TONIC: &str = "tests/packaging/other_tonic";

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

/// Gate: ADS works on a server of an incompatible tonic, with a real Envoy.
pub(crate) fn tonic(workspace: &Workspace) -> Result<String> {
    let manifest = format!("--manifest-path={OTHER_TONIC}/Cargo.toml");
    let mut cargo = workspace.cargo(["test", "--quiet", "--locked", &manifest, "--target-dir"]);
    cargo.arg(workspace.path("target/clients/other_tonic"));
    succeed(cargo.env("ENVOY_BIN", interop::envoy(workspace)?))?;
    Ok(String::new())
}
