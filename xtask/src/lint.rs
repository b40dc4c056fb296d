//! Gate: clippy on every target of every crate, with all features that add code.

use anyhow::{Context, Result};

use crate::metadata::Metadata;
use crate::workspace::{Workspace, succeed};
use crate::{adapters, tools};

/// The directories of all cargo workspaces.
pub(crate) const WORKSPACES: [&str; 4] = [".", "adapters", "fuzz", "tests/clients/rust"];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    // Only a few lines of the command differ without its feature. `quick` and the gate `features` compile those.
    clippy(workspace, ".", &[adapters::COMMAND_WITH_ETCD])?;
    for directory in WORKSPACES.into_iter().filter(|directory| *directory != ".") {
        clippy(workspace, directory, &[]).context(directory)?;
    }
    Ok(format!("{} workspaces", WORKSPACES.len()))
}

/// Lints the workspace that needs only Rust.
pub(crate) fn main_workspace(workspace: &Workspace) -> Result<String> {
    clippy(workspace, ".", &[])?;
    Ok(String::new())
}

fn clippy(workspace: &Workspace, directory: &str, options: &[&str]) -> Result<()> {
    let features = Metadata::load_in(workspace, directory)?.all_features();
    let mut cargo = workspace.cargo([
        "clippy",
        "--quiet",
        "--workspace",
        "--all-targets",
        &features,
    ]);
    cargo.args(options);
    // The workspaces share most dependencies.
    cargo
        .arg("--target-dir")
        .arg(Metadata::load(workspace)?.target_directory);
    succeed(
        cargo
            .args(["--", "-D", "warnings"])
            .current_dir(workspace.path(directory)),
    )
}
