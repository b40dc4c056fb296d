//! Gate: the tests of the workspace `adapters/`. Another command injects faults.

use std::process::Command;

use anyhow::Result;

use crate::clients_lane::interop;
use crate::metadata::Metadata;
use crate::tests_lane::test;
use crate::tools;
use crate::workspace::{Workspace, succeed};

pub(crate) const DIRECTORY: &str = "adapters";

/// The option of cargo that `portolan-kubernetes` needs without a program, which would select a version of the API.
pub(crate) const OLDEST_KUBERNETES: &str = "--features=k8s-openapi/earliest";

/// The package of the command. Its feature [`COMMAND_WITH_ETCD`] uses an adapter, so it is published after them.
pub(crate) const COMMAND: &str = "portolan-cli";
pub(crate) const COMMAND_WITH_ETCD: &str = "--features=portolan-cli/etcd";

pub(crate) fn metadata(workspace: &Workspace) -> Result<Metadata> {
    Metadata::load_in(workspace, DIRECTORY)
}

/// Runs the unit tests and the doctests of the libraries. All tests that need a server are in other packages.
pub(crate) fn units(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    let mut cargo = cargo(workspace, "test --all-features");
    for library in metadata(workspace)?.libraries() {
        cargo.args(["--package", &library.name]);
    }
    test::run_all(cargo.arg(Metadata::shared_target(workspace)?))
}

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    tools::require(workspace, "etcd")?;
    // The tests mostly wait for timeouts.
    succeed(&mut cargo(workspace, "test --quiet -- --test-threads 8"))?;
    Ok(String::new())
}

/// Runs the tests that need `kube-apiserver` and Envoy.
pub(crate) fn kubernetes(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    tools::require(workspace, "etcd")?;
    let version = tools::require(workspace, "kube-apiserver")?;
    let mut test = cargo(
        workspace,
        "test --quiet --tests -- --ignored --nocapture --skip postgres",
    );
    succeed(test.env("ENVOY_BIN", interop::envoy(workspace)?))?;
    Ok(version)
}

/// Runs the example `postgres_gateway` with PostgreSQL and Envoy.
pub(crate) fn postgres(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    let version = tools::require(workspace, "pg_config")?;
    let mut test = cargo(
        workspace,
        "test --quiet --test postgres -- --ignored --nocapture",
    );
    succeed(test.env("ENVOY_BIN", interop::envoy(workspace)?))?;
    Ok(version)
}

/// Runs the tests of `portolan serve --etcd`.
pub(crate) fn replicas(workspace: &Workspace) -> Result<String> {
    tools::require(workspace, "protoc")?;
    let version = tools::require(workspace, "etcd")?;
    let mut test = workspace.cargo(["test", "--quiet", "--package", COMMAND, COMMAND_WITH_ETCD]);
    test.args(["--test", "it", "--", "--include-ignored", "etcd"]);
    succeed(test.env("ENVOY_BIN", interop::envoy(workspace)?))?;
    Ok(version)
}

/// Injects faults into replicas with real Envoys.
pub(crate) fn faults(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let envoy = interop::envoy(workspace)?;
    let mut faults = cargo(workspace, "run --release --bin faults -- --envoy");
    succeed(faults.arg(envoy).args(arguments))
}

pub(crate) fn cargo(workspace: &Workspace, arguments: &str) -> Command {
    let mut cargo = workspace.cargo(arguments.split(' '));
    cargo.current_dir(workspace.path(DIRECTORY));
    cargo
}
