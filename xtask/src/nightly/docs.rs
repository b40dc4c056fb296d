//! Gate: the documentation builds without warnings, such as broken links.

use std::process::Command;

use anyhow::Result;

use crate::metadata::{Metadata, TYPES};
use crate::nightly::adapters::COMMAND_WITH_ETCD;
use crate::workspace::{Workspace, succeed};

/// The directories of the cargo workspaces with published libraries.
pub(crate) const PUBLISHED: [&str; 2] = [".", "adapters"];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    for directory in PUBLISHED {
        let mut doc = command(workspace, directory)?;
        succeed(doc.arg("--bins").env("RUSTDOCFLAGS", "-D warnings"))?;
    }
    Ok(String::new())
}

/// Like [`command`], without the generated messages, which are most of the work of rustdoc.
pub(crate) fn without_messages(workspace: &Workspace, directory: &str) -> Result<Command> {
    let mut doc = command(workspace, directory)?;
    if directory == "." {
        doc.args(["--exclude", TYPES]);
    }
    Ok(doc)
}

/// Creates a `cargo doc` for the libraries of a workspace, with the features and the target directory of the gate `lint`.
fn command(workspace: &Workspace, directory: &str) -> Result<Command> {
    let features = Metadata::load_in(workspace, directory)?.all_features();
    let mut doc = workspace.cargo([
        "doc",
        "--quiet",
        "--no-deps",
        "--workspace",
        "--lib",
        &features,
    ]);
    // This enables the features of dev-dependencies, so that cargo reuses the dependencies that it checked for clippy.
    doc.arg("--examples").current_dir(workspace.path(directory));
    doc.arg(Metadata::shared_target(workspace)?);
    if directory == "." {
        doc.arg(COMMAND_WITH_ETCD);
    }
    Ok(doc)
}
