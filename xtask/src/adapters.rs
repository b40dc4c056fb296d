//! Gate: the workspace `adapters/`. Other commands run its slow tests.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::ci::Outcome;
use crate::interop;
use crate::workspace::{Workspace, capture, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<Outcome> {
    for program in ["protoc", "etcd"] {
        capture(workspace.command(program).arg("--version")).context("see adapters/README.md")?;
    }
    succeed(&mut cargo(workspace, "fmt --check"))?;
    let built = cargo(workspace, "test --quiet --no-run").output()?;
    let messages = String::from_utf8_lossy(&built.stderr);
    // Warnings of the compiler have a place. Those about downloads do not.
    let has_warnings = messages.contains("--> ");
    ensure!(built.status.success() && !has_warnings, "{messages}");
    // The tests mostly wait for timeouts.
    succeed(&mut cargo(workspace, "test --quiet -- --test-threads 8"))?;
    Ok(Outcome::passed())
}

/// Runs the tests that need `kube-apiserver`.
pub(crate) fn kubernetes(workspace: &Workspace) -> Result<()> {
    succeed(&mut cargo(
        workspace,
        "test --quiet --tests -- --ignored --nocapture",
    ))
}

/// Injects faults into replicas with real Envoys.
pub(crate) fn faults(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let envoy = interop::envoy(workspace)?;
    let mut faults = cargo(workspace, "run --release --bin faults -- --envoy");
    succeed(faults.arg(envoy).args(arguments))
}

/// Compiles with clippy as the compiler, so that lints need no second pass over the dependencies.
fn cargo(workspace: &Workspace, arguments: &str) -> Command {
    let mut cargo = workspace.cargo(arguments.split(' '));
    cargo
        .current_dir(workspace.path("adapters"))
        .env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    cargo
}
