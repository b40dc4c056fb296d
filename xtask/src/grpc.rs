//! Gates: gRPC clients lose no calls while their configuration changes.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::workspace::{Workspace, succeed};
use crate::{go, program, python};

pub(crate) fn python(workspace: &Workspace) -> Result<String> {
    let python = grpcio(workspace, "grpcio", "requirements.txt")?;
    succeed(
        program::command(workspace, "grpc")?
            .arg("--python")
            .arg(python),
    )?;
    Ok(String::new())
}

pub(crate) fn go(workspace: &Workspace) -> Result<String> {
    go::vet(workspace)?;
    let client = go_client(workspace)?;
    succeed(program::command(workspace, "grpc")?.arg("--go").arg(client))?;
    Ok(String::new())
}

fn go_client(workspace: &Workspace) -> Result<PathBuf> {
    go::build(workspace, "tests/clients/go", "grpc-client").context("no grpc-go")
}

/// Runs both clients with additional arguments for the program `grpc`. Without Go or its modules, only the Python client
/// runs.
pub(crate) fn run_with(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let python = grpcio(workspace, "grpcio", "requirements.txt")?;
    let mut program = program::command(workspace, "grpc")?;
    program.arg("--python").arg(python);
    match go_client(workspace) {
        Ok(client) => drop(program.arg("--go").arg(client)),
        Err(error) => eprintln!("{error:#}"),
    }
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
    succeed(&mut program)
}

/// Returns a Python with the version of `grpcio` that a file of `tests/clients/python` requires.
pub(crate) fn grpcio(workspace: &Workspace, environment: &str, file: &str) -> Result<PathBuf> {
    let file = format!("tests/clients/python/{file}");
    let check = format!("import grpc; assert f'grpcio=={{grpc.__version__}}\\n' in open('{file}')");
    python::with_packages(workspace, environment, &["-r", &file], &check).context("no grpcio")
}
