//! Builds and runs the benchmarks that connect clients to a server.

use anyhow::{Context, Result};

use crate::clients_lane::{grpc, interop};
use crate::go;
use crate::program::{self, Profile, Program};
use crate::workspace::{Workspace, succeed};

/// Runs a benchmark of the cache and the server. Without Go or its modules, its table does not include go-control-plane.
/// With `--release` as the first option, the build has no link-time optimization.
pub(crate) fn compare(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    match arguments {
        ["storm", options @ ..] => run_beside(workspace, "storm", "load", options),
        ["scale", options @ ..] => scale(workspace, options),
        options => run_beside(workspace, "compare", "load", options),
    }
}

/// Like [`compare`] for the program `sidecars`, with a real Envoy.
pub(crate) fn sidecars(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let envoy = format!("--envoy={}", interop::envoy(workspace)?.display());
    let arguments = [arguments, &[envoy.as_str()]].concat();
    run_beside(workspace, "sidecars", "sidecars", &arguments)
}

/// `peer` is a directory in `benches/peers/go`.
fn run_beside(workspace: &Workspace, program: &str, peer: &str, arguments: &[&str]) -> Result<()> {
    let (profile, arguments) = match arguments {
        ["--release", rest @ ..] => ("--release", rest),
        all => ("--profile=lto", all),
    };
    let package = ["--quiet", profile, "-p", "portolan-load"];
    // The program starts other ones of the package.
    succeed(workspace.cargo(["build"]).args(package))?;
    let mut cargo = workspace.cargo(["run"]);
    cargo.args(package).args(["--bin", program, "--"]);
    let directory = format!("benches/peers/go/{peer}");
    match go::build(workspace, &directory, &format!("go-{peer}-server")) {
        Ok(peer) => {
            cargo.arg("--peer").arg(peer);
        }
        Err(error) => eprintln!("go-control-plane is skipped: {error:#}"),
    }
    succeed(cargo.args(arguments))
}

/// Runs the program `scale-benchmark` with a real Envoy and a real gRPC client.
fn scale(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let python = grpc::grpcio(workspace, "grpcio", "requirements.txt")?;
    let program = program::binary(workspace, "scale-benchmark", Profile::Release)?;
    let mut scale = workspace.command(&program.to_string_lossy());
    scale.arg("--envoy").arg(interop::envoy(workspace)?);
    succeed(scale.arg("--python").arg(python).args(arguments))
}

/// Runs the benchmark in `benches/plain`. It requires Go, because its simulated proxies are a Go program.
pub(crate) fn plain(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let mut driver = workspace.command("python3");
    driver.args(["-B", "benches/plain/compare.py"]);
    if arguments.contains(&"--help") {
        return succeed(driver.arg("--help"));
    }
    for name in ["server", "proxies"] {
        let directory = format!("benches/peers/go/plain/{name}");
        let program = go::build(workspace, &directory, &format!("go-plain-{name}"))?;
        driver.arg(format!("--go-{name}")).arg(program);
    }
    let mut cargo = workspace.cargo(["build", "--quiet", "--release", "-p", "portolan-plain"]);
    // This variable would add the features that other packages select.
    cargo.env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION");
    let mut programs = Program::build(&mut cargo)?;
    let server = programs.pop().context("cargo did not build plain-server")?;
    succeed(driver.arg("--server").arg(server.path).args(arguments))
}
