//! Gate: the documentation builds without warnings, such as broken links.

use std::process::Command;

use anyhow::Result;

use crate::adapters::COMMAND_WITH_ETCD;
use crate::metadata::Metadata;
use crate::workspace::{Workspace, succeed};

/// The directories of the cargo workspaces with published libraries.
pub(crate) const PUBLISHED: [&str; 2] = [".", "adapters"];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    for directory in PUBLISHED {
        succeed(
            command(workspace, directory)?
                .arg("--bins")
                .env("RUSTDOCFLAGS", "-D warnings"),
        )?;
    }
    Ok(String::new())
}

/// Creates a `cargo doc` for the libraries of a workspace, with the features of the gate `lint`.
pub(crate) fn command(workspace: &Workspace, directory: &str) -> Result<Command> {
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
    if directory == "." {
        doc.arg(COMMAND_WITH_ETCD);
    }
    Ok(doc)
}
