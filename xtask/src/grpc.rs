//! Gate: gRPC clients lose no calls while their configuration changes.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::ci::Outcome;
use crate::workspace::{Workspace, succeed};
use crate::{go, program, python};

pub(crate) fn run(workspace: &Workspace) -> Result<Outcome> {
    run_with(workspace, &[])
}

/// Runs the clients with additional arguments for the program `grpc`. Without Go or its modules, only the Python client
/// runs.
pub(crate) fn run_with(workspace: &Workspace, arguments: &[&str]) -> Result<Outcome> {
    let python = grpcio(workspace, "grpcio", "requirements.txt")?;
    let mut program = program::command(workspace, "grpc")?;
    program.arg("--python").arg(python);
    let clients = match go::build(workspace, "tests/clients/go", "grpc-client") {
        Ok(client) => {
            program.arg("--go").arg(client);
            "grpcio and grpc-go".to_owned()
        }
        Err(error) => format!("grpcio; without grpc-go: {error:#}"),
    };
    for argument in arguments {
        program.arg(argument);
        if *argument == "--peer" {
            program.arg(go::build(
                workspace,
                "benches/peers/go",
                "go-control-plane",
            )?);
        }
    }
    succeed(&mut program)?;
    Ok(Outcome::Passed(clients))
}

/// Returns a Python with the version of `grpcio` that a file of `tests/clients/python` requires.
pub(crate) fn grpcio(workspace: &Workspace, environment: &str, file: &str) -> Result<PathBuf> {
    let file = format!("tests/clients/python/{file}");
    let check = format!("import grpc; assert f'grpcio=={{grpc.__version__}}\\n' in open('{file}')");
    python::with_packages(workspace, environment, &["-r", &file], &check).context("no grpcio")
}
