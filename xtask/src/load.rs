//! Measures a server with thousands of clients.

use anyhow::Result;

use crate::go;
use crate::workspace::{Workspace, succeed};

/// Runs a program of `benches/load`. Without Go or its modules, its table does not include go-control-plane.
pub(crate) fn run(workspace: &Workspace, program: &str, arguments: &[&str]) -> Result<()> {
    let package = ["--quiet", "--profile=lto", "-p", "portolan-load"];
    // The program starts other ones of the package.
    succeed(workspace.cargo(["build"]).args(package))?;
    let mut cargo = workspace.cargo(["run"]);
    cargo.args(package).args(["--bin", program, "--"]);
    match go::build(workspace, "benches/peers/go/load", "go-load-server") {
        Ok(peer) => {
            cargo.arg("--peer").arg(peer);
        }
        Err(error) => eprintln!("go-control-plane is skipped: {error:#}"),
    }
    succeed(cargo.args(arguments))
}
