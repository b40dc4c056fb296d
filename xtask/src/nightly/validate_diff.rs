//! Gate: our validator and the reference implementation have the same result for random messages.
//!
//! The reference implementation consists of Python packages, which are installed into `target/`. On demand, the comparison
//! runs with more messages.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::workspace::{Workspace, capture, succeed};

/// The reference, the module with its annotations, and the newest protobuf that it works with.
const PACKAGES: [&str; 3] = [
    "protoc-gen-validate==1.3.4",
    "xds-protos==1.86.1",
    "protobuf==6.33.6",
];

/// The number of messages in CI.
const FEW: &str = "20000";

pub(crate) fn gate(workspace: &Workspace) -> Result<String> {
    compare(workspace, &python(workspace)?, &[FEW])?;
    Ok(format!("{FEW} messages, {}", PACKAGES[0]))
}

/// Prints a table, and fails if a result differs and the reason is not a known fault of the reference. The arguments are
/// the number of messages, the seed, and the number of processes.
pub(crate) fn run(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    compare(workspace, &python(workspace)?, arguments)
}

fn compare(workspace: &Workspace, python: &Path, arguments: &[&str]) -> Result<()> {
    // The features are those of the tests, so that cargo does not compile the crates again.
    let build = [
        "build",
        "--quiet",
        "--profile=test",
        "--workspace",
        "--features",
        "portolan-consistency/schema",
        "--example",
        "violations",
        "--message-format",
        "json-render-diagnostics",
    ];
    let built = capture(&mut workspace.cargo(build))?;
    let program = executable(&built).context("cargo built no program")?;
    let mut compare = workspace.command(&python.to_string_lossy());
    compare
        .args(["-B", "-W", "ignore"])
        .arg(workspace.path("xtask/validate-diff/main.py"))
        .arg(program)
        .arg(workspace.path("crates/portolan-types/src/generated/descriptors.bin"))
        .args(arguments);
    succeed(&mut compare)
}

/// The path of the program, from cargo's messages.
fn executable(messages: &str) -> Option<String> {
    let messages = messages.lines().rev();
    let mut values = messages.filter_map(|line| serde_json::from_str(line).ok());
    values.find_map(|message: serde_json::Value| Some(message["executable"].as_str()?.to_owned()))
}

/// A Python with the packages. Missing ones are installed.
fn python(workspace: &Workspace) -> Result<PathBuf> {
    let venv = workspace.path("target/validate-diff");
    let python = venv.join("bin/python");
    if !python.is_file() {
        let mut create = workspace.command("python3");
        succeed(create.args(["-m", "venv"]).arg(&venv))
            .context("the reference needs Python with its venv module")?;
    }
    let mut install = workspace.command(&python.to_string_lossy());
    install.args([
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
    ]);
    succeed(install.args(PACKAGES))?;
    Ok(python)
}
