//! Gates: clippy on every target of every crate, with all features that add code.

use anyhow::{Context, Result};

use crate::metadata::Metadata;
use crate::nightly::adapters;
use crate::tools;
use crate::workspace::{Workspace, succeed};

/// The directories of the cargo workspaces that only nightly gates use. They share few dependencies with the main one.
pub(crate) const OTHER_WORKSPACES: [&str; 2] = ["fuzz", "tests/real/clients/rust"];

/// Unlike `--all-targets`, these do not compile a library or binary with `test = false` a second time.
pub(crate) const TARGETS: [&str; 4] = ["--lib", "--bins", "--tests", "--examples"];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    // Only a few lines of the command differ without its feature. `quick` and the gate `features` compile those.
    let with_etcd = [&TARGETS[..], &[adapters::COMMAND_WITH_ETCD]].concat();
    clippy(workspace, ".", &with_etcd)?;
    clippy(workspace, adapters::DIRECTORY, &TARGETS).context(adapters::DIRECTORY)?;
    Ok(String::new())
}

pub(crate) fn other_workspaces(workspace: &Workspace) -> Result<String> {
    for directory in OTHER_WORKSPACES {
        // `--lib` is an error without a library.
        clippy(workspace, directory, &["--all-targets"]).context(directory)?;
    }
    Ok(String::new())
}

/// Lints the workspace that needs only Rust.
pub(crate) fn main_workspace(workspace: &Workspace) -> Result<String> {
    clippy(workspace, ".", &TARGETS)?;
    Ok(String::new())
}

fn clippy(workspace: &Workspace, directory: &str, options: &[&str]) -> Result<()> {
    let features = Metadata::load_in(workspace, directory)?.all_features();
    let mut cargo = workspace.cargo(["clippy", "--quiet", "--workspace", &features]);
    cargo.args(options).arg(Metadata::shared_target(workspace)?);
    succeed(
        cargo
            .args(["--", "-D", "warnings"])
            .current_dir(workspace.path(directory)),
    )
}
