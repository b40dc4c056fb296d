//! Gate: everything compiles with the `rust-version` of the manifests.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::metadata::Metadata;
use crate::nightly::adapters;
use crate::workspace::{Workspace, capture, succeed};

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let metadata = Metadata::load(workspace)?;
    let version = metadata
        .packages
        .iter()
        .find_map(|package| package.rust_version.clone())
        .context("no package states a rust-version")?;

    let mut cargo = cargo(workspace, &version)?;
    cargo.args([
        "check",
        "--quiet",
        "--workspace",
        "--all-targets",
        "--target-dir=target/msrv",
    ]);
    succeed(&mut cargo)?;
    check_adapters(workspace)?;
    Ok(version)
}

/// Each adapter has the version that its client library needs.
fn check_adapters(workspace: &Workspace) -> Result<()> {
    for package in adapters::metadata(workspace)?.libraries() {
        let version = package.rust_version.as_deref();
        let mut cargo = cargo(
            workspace,
            version.context("an adapter states no rust-version")?,
        )?;
        cargo.args([
            "check",
            "--quiet",
            "--all-features",
            "--package",
            &package.name,
        ]);
        cargo.arg("--target-dir").arg(workspace.path("target/msrv"));
        cargo.args(
            package
                .dependencies
                .contains("k8s-openapi")
                .then_some(adapters::OLDEST_KUBERNETES),
        );
        succeed(cargo.current_dir(workspace.path(adapters::DIRECTORY)))?;
    }
    Ok(())
}

/// The cargo of this version, from rustup or from `.ci/install`.
fn cargo(workspace: &Workspace, version: &str) -> Result<Command> {
    let listing = capture(workspace.command("rustup").args(["toolchain", "list"]));
    if let Some(toolchain) = installed(&listing.unwrap_or_default(), version) {
        let mut cargo = workspace.command("rustup");
        cargo.args(["run", toolchain, "cargo"]);
        return Ok(cargo);
    }
    let programs = workspace.path(&format!("target/rust-{version}/bin"));
    ensure!(
        programs.is_dir(),
        "no Rust {version}; run `rustup toolchain install {version}` or `.ci/install nightly`"
    );
    let mut cargo = workspace.command(&programs.join("cargo").to_string_lossy());
    cargo.env("RUSTC", programs.join("rustc"));
    Ok(cargo)
}

/// The toolchain in `listing` with this version, with or without a patch number.
fn installed<'a>(listing: &'a str, version: &str) -> Option<&'a str> {
    listing
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .find(|name| {
            name.strip_prefix(version)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '-']))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn toolchain_is_found_by_its_version() {
        let listing = "stable-x86_64 (active, default)\n1.880.0-x86_64\n1.88.1-x86_64\n";
        assert_eq!(installed(listing, "1.88"), Some("1.88.1-x86_64"));
        assert_eq!(installed("1.88-x86_64\n", "1.88"), Some("1.88-x86_64"));
        assert_eq!(installed("stable-x86_64\n", "1.88"), None);
    }
}
