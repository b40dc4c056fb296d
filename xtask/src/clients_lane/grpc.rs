//! Gates: gRPC clients lose no calls while their configuration changes, and behave as the checks say.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::program::Profile;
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

/// Gate: both implementations get a wrong and a right form for each rule of the checks about gRPC.
pub(crate) fn rules(workspace: &Workspace) -> Result<String> {
    let python = grpcio(workspace, "grpcio", "requirements.txt")?;
    let probe = go::build(workspace, "tests/real/clients/go/probe", "grpc-probe");
    let mut command = workspace.command(&python.to_string_lossy());
    command.args(["-B", "tests/real/grpc_rules/compare.py"]);
    command.arg("--go").arg(probe.context("no grpc-go")?);
    command
        .arg("--portolan")
        .arg(program::binary(workspace, "portolan", Profile::Test)?);
    // The backends are in a process that starts programs.
    command.env("GRPC_ENABLE_FORK_SUPPORT", "0");
    succeed(&mut command)?;
    Ok(String::new())
}

fn go_client(workspace: &Workspace) -> Result<PathBuf> {
    go::build(workspace, "tests/real/clients/go", "grpc-client").context("no grpc-go")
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

/// Returns a Python with the version of `grpcio` that a file of `tests/real/clients/python` requires.
pub(crate) fn grpcio(workspace: &Workspace, environment: &str, file: &str) -> Result<PathBuf> {
    let file = format!("tests/real/clients/python/{file}");
    let check = format!("import grpc; assert f'grpcio=={{grpc.__version__}}\\n' in open('{file}')");
    python::with_packages(workspace, environment, &["-r", &file], &check).context("no grpcio")
}
