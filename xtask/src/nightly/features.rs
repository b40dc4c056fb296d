//! Gate: each feature of each library compiles without the others. Also runs the tests that need a feature.

use anyhow::Result;

use crate::metadata::Metadata;
use crate::nightly::adapters;
use crate::workspace::{Workspace, succeed};

/// Tests that the features of the whole workspace would exclude or weaken, as arguments of `cargo test`.
const TESTS: [&str; 3] = [
    // Their dependencies take long to compile.
    "--package portolan-resources --features envoy-types",
    "--package portolan-resources --features http-filters,network-filters",
    // Alone, this package has only tonic's TLS feature, and none of ours.
    "--package portolan-admin --test it operators",
];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    check_each(workspace, ".")?;
    check_adapters(workspace)?;
    for arguments in TESTS {
        succeed(
            workspace
                .cargo(["test", "--quiet"])
                .args(arguments.split(' ')),
        )?;
    }
    Ok(String::new())
}

/// Checks each library of a workspace with none of its features, and with each alone.
fn check_each(workspace: &Workspace, directory: &str) -> Result<()> {
    let metadata = Metadata::load_in(workspace, directory)?;
    let mut hack = workspace.cargo(["hack", "check", "--quiet", "--each-feature"]);
    hack.arg("--exclude-all-features");
    for package in &metadata.packages {
        let is_library = package.is_library || package.directory.starts_with("crates/");
        // Such a package compiles only with a version of the Kubernetes API, which `check_adapters` selects.
        let needs_api_version = package.dependencies.contains("k8s-openapi");
        if is_library && !needs_api_version {
            hack.args(["--package", &package.name]);
        }
    }
    succeed(hack.current_dir(workspace.path(directory)))
}

/// The other gates use the oldest version of the Kubernetes API, and the types of its fields differ between versions.
fn check_adapters(workspace: &Workspace) -> Result<()> {
    let latest = "check --quiet --package portolan-kubernetes --features k8s-openapi/latest";
    succeed(&mut adapters::cargo(workspace, latest))?;
    check_each(workspace, adapters::DIRECTORY)
}
