//! Gate: the libraries compile with the oldest dependencies that their manifests allow.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::nightly::adapters;
use crate::static_lane::layers::HARNESS;
use crate::workspace::{Workspace, succeed};

/// A workspace with only the libraries, because the tools in this repository need newer dependencies.
const DIRECTORY: &str = "target/minimal-versions";

/// Older versions have faults, which `Cargo.toml` names.
const FIRST_WITHOUT_FAULT: [(&str, &str); 2] = [("h2", "0.4.19"), ("tonic", "0.14.9")];

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let directory = workspace.path(DIRECTORY);
    copy_manifest(&workspace.path("."), &directory, "crates/*")?;
    link(&workspace.path("crates"), &directory.join("crates"))?;
    // Cargo reads the manifests of dev-dependencies too. Their features must not hide one that a library lacks.
    link(&workspace.path("tests"), &directory.join("tests"))?;
    // Cargo also reads the manifest of the adapter that the command can use.
    let adapters = directory.join(adapters::DIRECTORY);
    link_adapters(workspace, &adapters)?;
    check(workspace, &directory, &["--exclude", HARNESS])?;
    let versions = checked_versions(&fs::read_to_string(directory.join("Cargo.lock"))?)?;
    check(
        workspace,
        &adapters,
        &["--all-features", adapters::OLDEST_KUBERNETES],
    )?;
    Ok(versions)
}

/// Lists the versions of [`FIRST_WITHOUT_FAULT`] in a lock file. Fails unless each is exactly that version: a newer one shows that no
/// library depends on the crate directly, so that a program can have an older one.
fn checked_versions(lock_file: &str) -> Result<String> {
    let mut versions = Vec::new();
    for (name, version) in FIRST_WITHOUT_FAULT {
        ensure!(
            lock_file.contains(&format!("name = \"{name}\"\nversion = \"{version}\"")),
            "a library must require at least {name} {version}, and no newer one"
        );
        versions.push(format!("{name} {version}"));
    }
    Ok(versions.join(", "))
}

/// The adapters find the other libraries beside `directory`.
fn link_adapters(workspace: &Workspace, directory: &Path) -> Result<()> {
    let (source, metadata) = (
        workspace.path(adapters::DIRECTORY),
        adapters::metadata(workspace)?,
    );
    copy_manifest(&source, directory, "portolan-*")?;
    for package in metadata.libraries() {
        link(
            &source.join(&package.directory),
            &directory.join(&package.directory),
        )?;
    }
    Ok(())
}

fn check(workspace: &Workspace, directory: &Path, features: &[&str]) -> Result<()> {
    let check = [&["check", "--workspace"], features].concat();
    for arguments in [&["update"][..], &check] {
        let mut cargo = workspace.cargo(["-Z", "direct-minimal-versions", "--quiet"]);
        cargo.current_dir(directory).args(arguments);
        cargo.env("CARGO_TARGET_DIR", workspace.path(DIRECTORY).join("target"));
        // This only enables the unstable option.
        succeed(cargo.env("RUSTC_BOOTSTRAP", "1"))?;
    }
    Ok(())
}

fn copy_manifest(from: &Path, to: &Path, libraries: &str) -> Result<()> {
    let manifest = fs::read_to_string(from.join("Cargo.toml"))?;
    fs::create_dir_all(to)?;
    Ok(fs::write(
        to.join("Cargo.toml"),
        libraries_only(&manifest, libraries)?,
    )?)
}

/// The manifest of a workspace with only the members that match `libraries`.
fn libraries_only(manifest: &str, libraries: &str) -> Result<String> {
    let is_members = |line: &&str| line.starts_with("members = ");
    let members = manifest
        .lines()
        .find(is_members)
        .context("Cargo.toml lists no members")?;
    let manifest = manifest.replacen(members, &format!("members = [\"{libraries}\"]"), 1);
    // Cargo rejects a default member that is not a member.
    let Some((before, list)) = manifest.split_once("default-members = [") else {
        return Ok(manifest);
    };
    let (_, after) = list
        .split_once("]\n")
        .context("the default members have no end")?;
    Ok(format!("{before}{after}"))
}

#[cfg(unix)]
fn link(from: &Path, to: &Path) -> Result<()> {
    if to.is_symlink() {
        fs::remove_file(to)?;
    }
    std::os::unix::fs::symlink(from, to).with_context(|| to.display().to_string())
}

#[cfg(not(unix))]
fn link(_: &Path, to: &Path) -> Result<()> {
    anyhow::bail!("{}: links are made on Unix only", to.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_with_a_known_fault_fails() {
        let lock_file = |h2| {
            format!("name = \"h2\"\nversion = \"{h2}\"\n\nname = \"tonic\"\nversion = \"0.14.9\"\n")
        };
        let versions = checked_versions(&lock_file("0.4.19")).unwrap();
        assert_eq!(versions, "h2 0.4.19, tonic 0.14.9");
        assert!(checked_versions(&lock_file("0.4.10")).is_err());
    }

    #[test]
    fn the_workspace_has_no_default_members() {
        let manifest = "members = [\"a\"]\ndefault-members = [\n    \"a\",\n]\nexclude = []\n";
        assert_eq!(
            libraries_only(manifest, "b").unwrap(),
            "members = [\"b\"]\nexclude = []\n"
        );
    }

    #[test]
    fn the_workspace_contains_no_tools() {
        let manifest = "[workspace]\nmembers = [\"crates/*\", \"xtask\"]\n[workspace.package]\n";
        assert_eq!(
            libraries_only(manifest, "crates/*").unwrap(),
            "[workspace]\nmembers = [\"crates/*\"]\n[workspace.package]\n"
        );
        assert!(libraries_only("[package]\n", "crates/*").is_err());
    }
}
