//! Gates: the tests that use `TestEnvoy`. They are marked `#[ignore]`, so that a plain `cargo test` needs no Envoy.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::clients_lane::interop;
use crate::workspace::{Workspace, succeed};

const TARGETS: [&str; 6] = [
    "--test=test_envoy",
    "--example=testing_guide",
    "--example=recipes",
    "--bin=edge_gateway",
    "--bin=authorization_gateway",
    "--bin=model_gateway",
];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    run_with(workspace, &interop::envoy(workspace)?)
}

pub(crate) fn old(workspace: &Workspace) -> Result<String> {
    run_with(workspace, &interop::old_envoy(workspace)?)
}

fn run_with(workspace: &Workspace, envoy: &Path) -> Result<String> {
    // `--workspace` selects the same features as the other gates, so that their build is reused.
    let mut cargo = workspace.cargo(["test", "--workspace", "--no-fail-fast"]);
    // Some tests only wait for a timeout, so there are more threads than a small machine has cores.
    cargo
        .args(TARGETS)
        .args(["--", "--include-ignored", "--test-threads=6"]);
    select_envoy(&mut cargo, envoy)?;
    succeed(&mut cargo)?;
    Ok(format!("{} suites", TARGETS.len()))
}

/// Makes the tests of a `cargo test` start this Envoy.
pub(crate) fn select_envoy(cargo: &mut Command, envoy: &Path) -> Result<()> {
    // Cargo runs each test in its package's directory.
    let has_directory = envoy.components().count() > 1;
    if has_directory {
        cargo.env("ENVOY_BIN", std::path::absolute(envoy)?);
    } else {
        cargo.env("ENVOY_BIN", envoy);
    }
    Ok(())
}
