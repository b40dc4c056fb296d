//! Builds the clients of all gRPC implementations and of Junction, and prints the scenarios that each one passes.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;

use crate::clients_lane::grpc;
use crate::program;
use crate::workspace::{Workspace, capture, succeed};

/// A cargo workspace that the gates for each change do not compile.
pub(crate) const JUNCTION: &str = "tests/real/clients/junction";

/// The workspace of the example with `tonic-xds`, which the gates for each change do not compile either.
pub(crate) const TONIC_CANARY: &str = "examples/tonic_canary";

/// Gate: the example runs. It ends with an error if a call fails, or if its client does not follow the weights.
pub(crate) fn tonic_canary(workspace: &Workspace) -> Result<String> {
    let manifest = format!("--manifest-path={TONIC_CANARY}/Cargo.toml");
    let mut cargo = workspace.cargo(["run", "--quiet", "--locked", &manifest, "--target-dir"]);
    succeed(cargo.arg(workspace.path("target/clients/tonic_canary")))?;
    Ok(String::new())
}

/// Gate: `junction-core`, the only client for delta besides Envoy, follows changes.
pub(crate) fn junction(workspace: &Workspace) -> Result<String> {
    let client = junction_client(workspace)?;
    succeed(
        program::command(workspace, "grpc")?
            .arg("--junction")
            .arg(client),
    )?;
    Ok(String::new())
}

/// A client that cannot be built is named and skipped, since few machines have all toolchains.
pub(crate) fn run(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let mut all = vec!["--matrix".to_owned()];
    let old = grpc::grpcio(workspace, "grpcio-old", "requirements-old.txt");
    for (name, built) in [
        ("old-python", old),
        ("java", java(workspace)),
        ("node", node(workspace)),
        ("rust", rust(workspace, "rust", "portolan-grpc-client")),
        ("junction", junction_client(workspace)),
    ] {
        match built {
            Ok(path) => all.push(format!("--{name}={}", path.display())),
            Err(error) => eprintln!("skipped the client {name}: {error:#}"),
        }
    }
    let all: Vec<_> = all.iter().map(String::as_str).collect();
    grpc::run_with(workspace, &[&all, arguments].concat())
}

/// Returns the directory with the class and its libraries.
fn java(workspace: &Workspace) -> Result<PathBuf> {
    let out = workspace.path("target/clients/java");
    if out.exists() {
        // The libraries of another version would remain in the class path.
        fs::remove_dir_all(&out)?;
    }
    let mut maven = workspace.command("mvn");
    maven.args(["--quiet", "--batch-mode", "--file=tests/real/clients/java"]);
    maven.arg(format!("-DoutputDirectory={}", out.display()));
    succeed(maven.args(["validate", "dependency:copy-dependencies"]))?;
    let mut javac = workspace.command("javac");
    javac.arg("-cp").arg(out.join("*")).arg("-d").arg(&out);
    capture(javac.arg("tests/real/clients/java/Client.java"))?;
    Ok(out)
}

/// Returns a copy of the script, next to its packages.
fn node(workspace: &Workspace) -> Result<PathBuf> {
    let (source, out) = (
        workspace.path("tests/real/clients/node"),
        workspace.path("target/clients/node"),
    );
    fs::create_dir_all(&out)?;
    for file in ["client.js", "package.json", "package-lock.json"] {
        fs::copy(source.join(file), out.join(file))?;
    }
    let mut npm = workspace.command("npm");
    capture(
        npm.current_dir(&out)
            .args(["ci", "--ignore-scripts", "--no-audit"]),
    )?;
    Ok(out.join("client.js"))
}

fn junction_client(workspace: &Workspace) -> Result<PathBuf> {
    rust(workspace, "junction", "portolan-junction-client")
}

/// Builds the workspace in a directory of `tests/real/clients`, and returns its program.
fn rust(workspace: &Workspace, directory: &str, program: &str) -> Result<PathBuf> {
    let out = workspace.path("target/clients").join(directory);
    let manifest = format!("--manifest-path=tests/real/clients/{directory}/Cargo.toml");
    let mut cargo = workspace.cargo(["build", "--locked", &manifest, "--target-dir"]);
    capture(cargo.arg(&out))?;
    Ok(out.join("debug").join(program))
}
