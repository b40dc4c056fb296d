//! A copy of the last release, whose examples depend on the libraries of the working tree.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{PATCH, steps};
use crate::nightly::{adapters, clients};
use crate::workspace::{Workspace, capture, succeed};

pub(super) const DIRECTORY: &str = "target/upgrade";
/// The path from [`DIRECTORY`] to the working tree.
const TO_WORKING_TREE: &str = "../..";

/// Contains the ID of the last released commit.
pub(super) const COMMIT: &str = "xtask/upgrade/released-commit.txt";

pub(super) struct Release<'a> {
    workspace: &'a Workspace,
    /// A git repository of its own. Its index has the patched files, so that `git diff` shows further edits.
    pub(super) tree: Workspace,
}

impl<'a> Release<'a> {
    /// Replaces the copy with the unchanged files of the released commit.
    pub(super) fn export(workspace: &'a Workspace) -> Result<Self> {
        let root = workspace.path(DIRECTORY);
        if root.exists() {
            fs::remove_dir_all(&root)?;
        }
        fs::create_dir_all(&root)?;
        let commit = workspace.read(COMMIT)?;
        // `-m` gives the files the current time. With the commit's time, cargo would miss that a hunk was deleted.
        let export = format!("git archive {} | tar -xm -C {DIRECTORY}", commit.trim());
        succeed(
            workspace
                .command("bash")
                .args(["-o", "pipefail", "-c", &export]),
        )
        .with_context(|| format!("the clone must contain the commit in {COMMIT}"))?;
        let tree = workspace.nested(DIRECTORY);
        capture(tree.command("git").arg("init"))?;
        Ok(Self { workspace, tree })
    }

    /// Opens the copy that an earlier command has patched.
    pub(super) fn open(workspace: &'a Workspace) -> Result<Self> {
        let tree = workspace.nested(DIRECTORY);
        ensure!(
            tree.path(".git/index").exists(),
            "run `cargo xtask upgrade --edit` first"
        );
        Ok(Self { workspace, tree })
    }

    /// Points the examples to the working tree, and applies the patch.
    pub(super) fn apply_patch(&self) -> Result<()> {
        self.redirect_manifests()?;
        // `git apply` rejects a patch without hunks.
        if !steps::hunks(&self.workspace.read(PATCH)?).is_empty() {
            let mut git = self.tree.command("git");
            capture(git.arg("apply").arg(self.workspace.path(PATCH)))?;
        }
        self.stage()
    }

    /// Excludes the present state from later [edits](Self::edits).
    pub(super) fn stage(&self) -> Result<()> {
        succeed(self.tree.command("git").args(["add", "--all"]))
    }

    pub(super) fn edits(&self) -> Result<String> {
        let mut git = self.tree.command("git");
        // The plumbing command ignores the user's settings for prefixes and colours. Cargo rewrites the lock files.
        capture(git.args(["diff-files", "--patch", "--", ":!*Cargo.lock"]))
    }

    /// Creates a cargo command for all packages of the workspace in a directory of the copy.
    pub(super) fn cargo(&self, command: &str, directory: &str) -> Command {
        let mut cargo = self.workspace.cargo([command, "--quiet", "--workspace"]);
        let manifest = self.tree.path(directory).join("Cargo.toml");
        cargo.arg("--manifest-path").arg(manifest);
        cargo
    }

    fn redirect_manifests(&self) -> Result<()> {
        let adapters = format!("../{TO_WORKING_TREE}/{}", adapters::DIRECTORY);
        for (directory, origin) in [(".", TO_WORKING_TREE), (adapters::DIRECTORY, &adapters)] {
            let path = format!("{directory}/Cargo.toml");
            let manifest = redirect(
                &self.tree.read(&path)?,
                &self.workspace.read(&path)?,
                origin,
            );
            fs::write(self.tree.path(&path), manifest)?;
        }

        let path = format!("{}/Cargo.toml", clients::TONIC_CANARY);
        let manifest = prefix_paths(&self.tree.read(&path)?, TO_WORKING_TREE);
        fs::write(self.tree.path(&path), manifest)?;

        // With the present versions of all dependencies, cargo can reuse the builds of the other gates.
        for directory in [".", adapters::DIRECTORY, clients::TONIC_CANARY] {
            let path = format!("{directory}/Cargo.lock");
            fs::copy(self.workspace.path(&path), self.tree.path(&path))?;
        }
        Ok(())
    }
}

/// Reduces a released workspace manifest to its examples, and replaces our crates with those of the `present` manifest,
/// which is in the directory `origin`.
fn redirect(released: &str, present: &str, origin: &str) -> String {
    let is_our_crate = |line: &str| line.starts_with("portolan");
    // Cargo adds the packages below `examples` that the member depends on.
    let mut manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"examples\"]\n\n".to_owned();
    for line in released
        .lines()
        .skip_while(|line| *line != "[workspace.package]")
    {
        if line.starts_with("version = ") {
            // With equal versions, cargo could confuse the builds of the released and the present examples.
            manifest += "version = \"0.0.0\"\n";
        } else if !is_our_crate(line) {
            manifest += &format!("{line}\n");
        }
        if line == "[workspace.dependencies]" {
            for dependency in present.lines().filter(|line| is_our_crate(line)) {
                manifest += &format!("{}\n", prefix_paths(dependency, origin));
            }
        }
    }
    manifest
}

fn prefix_paths(manifest: &str, prefix: &str) -> String {
    manifest.replace("path = \"", &format!("path = \"{prefix}/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_keep_their_other_dependencies_and_use_our_present_crates() {
        let released = r#"[workspace]
members = ["crates/*", "examples"]
[workspace.package]
version = "0.1.1"
[workspace.dependencies]
portolan-old = { path = "crates/old", version = "=0.1.1" }
tonic = "0.14"
"#;
        let present =
            "portolan = { path = \"crates/new\", version = \"=0.1.2\" }\ntonic = \"0.15\"\n";
        let expected = r#"[workspace]
resolver = "3"
members = ["examples"]

[workspace.package]
version = "0.0.0"
[workspace.dependencies]
portolan = { path = "../../crates/new", version = "=0.1.2" }
tonic = "0.14"
"#;
        assert_eq!(redirect(released, present, "../.."), expected);
    }
}
