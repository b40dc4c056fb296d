//! Builds programs with cargo, and finds them by its messages.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::nightly::adapters::COMMAND_WITH_ETCD;
use crate::workspace::{Workspace, capture, succeed};

/// The binaries that the lane `clients` runs. A gate builds a missing one itself, which only takes longer.
const OF_CLIENTS: &[&str] = &[
    "day",
    "defaults",
    "edge_gateway",
    "embed_in_tonic",
    "explain",
    "files",
    "grpc",
    "incident",
    "interop",
    "mesh",
    "minimal",
    "multi_tenant_gateway",
    "portolan",
    "traffic",
    "verdicts",
];

/// Gate: builds the programs of the later gates at once. A single program keeps only one core busy for most of its build.
pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    succeed(&mut build(workspace, OF_CLIENTS, Profile::Test))?;
    Ok(format!("{} programs", OF_CLIENTS.len()))
}

/// The settings with which a binary is built.
#[derive(Clone, Copy)]
pub(crate) enum Profile {
    /// Those of `cargo test --workspace`, whose build is then reused.
    Test,
    Release,
}

/// Builds a binary of the workspace like the tests, and creates a command for it.
pub(crate) fn command(workspace: &Workspace, name: &str) -> Result<Command> {
    let path = binary(workspace, name, Profile::Test)?;
    Ok(workspace.command(&path.to_string_lossy()))
}

/// Builds a binary of the workspace and returns its path.
pub(crate) fn binary(workspace: &Workspace, name: &str, profile: Profile) -> Result<PathBuf> {
    find(&mut build(workspace, &[name], profile), name)
}

/// Builds `portolan` with the `etcd` feature and returns its path.
pub(crate) fn cli_with_etcd(workspace: &Workspace) -> Result<PathBuf> {
    let mut cargo = build(workspace, &["portolan"], Profile::Test);
    find(cargo.arg(COMMAND_WITH_ETCD), "portolan")
}

fn find(cargo: &mut Command, name: &str) -> Result<PathBuf> {
    let mut programs = Program::build(cargo)?.into_iter();
    let program = programs.find(|program| program.name == name && !program.is_test);
    Ok(program
        .with_context(|| format!("cargo did not build {name}"))?
        .path)
}

/// Creates a `cargo build` for binaries of the workspace.
fn build(workspace: &Workspace, names: &[&str], profile: Profile) -> Command {
    let mut cargo = workspace.cargo(["build", "--quiet", "--workspace"]);
    for name in names {
        cargo.args(["--bin", name]);
    }
    // Any test target enables the features of all dev-dependencies, so that tests share the build. This one is small.
    cargo.args(["--test", "heap"]);
    cargo.arg(match profile {
        Profile::Test => "--profile=test",
        Profile::Release => "--release",
    });
    cargo
}

/// A program that was built.
pub(crate) struct Program {
    /// The name of its target.
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    pub(crate) is_test: bool,
}

impl Program {
    /// Runs a cargo that builds, and gives all programs that came of it.
    pub(crate) fn build(cargo: &mut Command) -> Result<Vec<Self>> {
        let messages = capture(cargo.arg("--message-format=json-render-diagnostics"))?;
        Self::read(&messages)
    }

    fn read(messages: &str) -> Result<Vec<Self>> {
        let mut programs = Vec::new();
        for line in messages.lines() {
            let message: Value = serde_json::from_str(line).context("cargo's messages are JSON")?;
            let (Some(path), Some(name)) = (
                message["executable"].as_str(),
                message["target"]["name"].as_str(),
            ) else {
                continue;
            };
            programs.push(Self {
                name: name.to_owned(),
                path: path.into(),
                is_test: message["profile"]["test"] == true,
            });
        }
        Ok(programs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_what_has_an_executable() {
        let messages = r#"{"reason":"compiler-artifact","manifest_path":"/w/a/Cargo.toml","target":{"name":"a"},"profile":{"test":false},"executable":null}
{"reason":"compiler-artifact","manifest_path":"/w/a/Cargo.toml","target":{"name":"it"},"profile":{"test":true},"executable":"/t/it-1"}
{"reason":"build-finished","success":true}"#;
        let programs = Program::read(messages).unwrap();
        let [it] = &programs[..] else {
            panic!("one of them is a program");
        };
        assert_eq!((&*it.name, it.is_test), ("it", true));
        assert_eq!(it.path, PathBuf::from("/t/it-1"));
        assert!(Program::read("no JSON").is_err());
    }
}
