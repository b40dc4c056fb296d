//! Gate: dependencies have permissive licences, come from a package registry, are compiled in one version, and are few.
//!
//! `deny.toml` has the rules. The nightly workflow checks security advisories, because they need the internet.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::tools;
use crate::workspace::{Workspace, capture, succeed};

/// Duplicates count only in the libraries. Those of the adapters come from kube and etcd-client, so we cannot avoid them.
const CHECKS: [&str; 3] = [
    "check --allow=duplicate licenses bans sources",
    "--exclude-unpublished check bans",
    "--manifest-path=adapters/Cargo.toml check --allow=duplicate licenses bans sources",
];

/// The maximum number of crates that a program compiles on Linux for the library `portolan` without features, itself and
/// procedural macros included. Raise it only if a new dependency is worth its compile time for every user.
const MAX_CRATES: usize = 102;

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let version = tools::require(workspace, "cargo-deny")?;
    for arguments in CHECKS {
        let mut deny = workspace.command("cargo-deny");
        deny.arg("--log-level=error").args(arguments.split(' '));
        succeed(deny.arg("--config=deny.toml"))?;
    }
    let arguments = "tree --package portolan --edges normal,build --prefix none --format {p}";
    let tree = capture(&mut workspace.cargo(arguments.split(' ')))?;
    let crates = distinct(&tree);
    ensure!(
        crates <= MAX_CRATES,
        "portolan needs {crates} crates, {MAX_CRATES} are allowed"
    );
    Ok(format!("{version}; {crates} crates for users of portolan"))
}

/// The number of different packages in the output of `cargo tree`, which marks repeated ones.
fn distinct(tree: &str) -> usize {
    let packages = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    packages.collect::<BTreeSet<_>>().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_packages_count_once() {
        assert_eq!(distinct("a v1\nb v1\nc v1\nb v1 (*)\nb v2\n"), 4);
    }
}
