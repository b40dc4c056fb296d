//! Gate: dependencies have permissive licences, come from a package registry, are compiled in one version, and are few.
//! A crate with files that are generated from other projects' schemas has a `NOTICE`.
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

/// The maximum number of crates that a program compiles on Linux for the library `portolan` with its default features, itself and
/// procedural macros included. Raise it only if a new dependency is worth its compile time for every user.
const MAX_CRATES: usize = 109;

/// Its generated code comes from our own `.proto` file.
const OWN_SCHEMA: &str = "portolan-testkit";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let files = workspace.files()?;
    let without_notice = crates_without_notice(&files);
    ensure!(
        without_notice.is_empty(),
        "these crates have generated files, but no NOTICE: {without_notice:?}"
    );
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

/// The crates that have a `generated` folder and no `NOTICE`, among the paths of the repository's files.
fn crates_without_notice(files: &[String]) -> BTreeSet<&str> {
    let mut generated = BTreeSet::new();
    let mut with_notice = BTreeSet::from([OWN_SCHEMA]);
    for file in files {
        let Some((name, path)) = file
            .strip_prefix("crates/")
            .and_then(|rest| rest.split_once('/'))
        else {
            continue;
        };
        if path == "NOTICE" {
            with_notice.insert(name);
        } else if path.contains("/generated/") {
            generated.insert(name);
        }
    }
    &generated - &with_notice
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
    fn a_crate_with_generated_files_needs_a_notice() {
        let files = [
            "crates/a/NOTICE",
            "crates/a/src/generated/mod.rs",
            "crates/b/src/schema/generated/mod.rs",
            "crates/c/tests/generated.rs",
        ];
        let files = files.map(String::from);
        assert_eq!(crates_without_notice(&files), BTreeSet::from(["b"]));
    }

    #[test]
    fn repeated_packages_count_once() {
        assert_eq!(distinct("a v1\nb v1\nc v1\nb v1 (*)\nb v2\n"), 4);
    }
}
