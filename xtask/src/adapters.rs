//! Gate: the tests of the workspace `adapters/`. Other commands run its slow tests.

use std::process::Command;

use anyhow::Result;

use crate::workspace::{Workspace, succeed};
use crate::{interop, tools};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    tools::require(workspace, "etcd")?;
    // The tests mostly wait for timeouts.
    succeed(&mut cargo(workspace, "test --quiet -- --test-threads 8"))?;
    Ok(String::new())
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

fn cargo(workspace: &Workspace, arguments: &str) -> Command {
    let mut cargo = workspace.cargo(arguments.split(' '));
    cargo.current_dir(workspace.path("adapters"));
    cargo
}
