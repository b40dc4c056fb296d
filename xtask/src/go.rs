//! Builds and lints Go programs with the versions in their `go.sum`.

use std::path::PathBuf;

use anyhow::{Result, ensure};

use crate::workspace::{Workspace, capture};

/// Builds the program `name` from the module in `directory` and returns its path. Fails without Go or if the modules
/// cannot be downloaded.
pub(crate) fn build(workspace: &Workspace, directory: &str, name: &str) -> Result<PathBuf> {
    let program = workspace.path("target/go").join(name);
    let mut go = workspace.command("go");
    go.current_dir(workspace.path(directory))
        .args(["build", "-mod=readonly", "-o"])
        .arg(&program)
        .arg(".");
    capture(&mut go)?;
    Ok(program)
}

/// Runs `gofmt` and `go vet` on all modules of the repository.
pub(crate) fn vet(workspace: &Workspace) -> Result<()> {
    let files = workspace.files()?;
    for module in files.iter().filter_map(|path| path.strip_suffix("/go.mod")) {
        let unformatted = capture(workspace.command("gofmt").args(["-l", module]))?;
        ensure!(unformatted.is_empty(), "not formatted: {unformatted}");
        let mut go = workspace.command("go");
        capture(go.args(["-C", module, "vet", "-mod=readonly", "./..."]))?;
    }
    Ok(())
}
