//! Measures a server while thousands of clients connect at once.

use anyhow::Result;

use crate::go;
use crate::workspace::{Workspace, succeed};

/// Prints the table of `docs/storms.md`. Without Go or its modules, the table does not include go-control-plane.
pub(crate) fn run(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let package = ["--quiet", "--release", "-p", "portolan-load"];
    // `storm` starts another program of the package.
    succeed(workspace.cargo(["build"]).args(package))?;
    let mut storm = workspace.cargo(["run"]);
    storm.args(package).args(["--bin", "storm", "--"]);
    match go::build(workspace, "benches/peers/go/load", "go-load-server") {
        Ok(peer) => {
            storm.arg("--peer").arg(peer);
        }
        Err(error) => eprintln!("go-control-plane is skipped: {error:#}"),
    }
    succeed(storm.args(arguments))
}
