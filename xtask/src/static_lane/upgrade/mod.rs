//! Gates: a program that follows the last release's user docs still works, after the upgrade steps of the changelog.
//!
//! `docs/internals/design/library.md` has the rules and their reasons.

mod page;
mod programs;
mod release;
mod steps;

use std::fs;

use anyhow::{Context, Result, ensure};

use self::release::Release;
use self::steps::Steps;
use crate::clients_lane::{interop, test_envoy};
use crate::metadata::Metadata;
use crate::nightly::{adapters, clients};
use crate::static_lane::lint;
use crate::tests_lane::test;
use crate::tools;
use crate::workspace::{Workspace, succeed};

const PATCH: &str = "xtask/upgrade/upgrade.patch";
const CHANGELOG: &str = "CHANGELOG.md";

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let changelog = workspace.read(CHANGELOG)?;
    let steps = Steps::newest(&changelog);
    let patch = workspace.read(PATCH)?;
    let release = Release::export(workspace)?;
    steps::ensure_last_release(&release.tree.read(CHANGELOG)?, &changelog)?;

    let findings = steps.unexplained_hunks(&patch);
    ensure!(
        findings.is_empty(),
        "{}\nSee \"Breaking a documented program\" in CONTRIBUTING.md.",
        findings.join("\n")
    );

    release.apply_patch()?;
    let blocks = programs::write(&release.tree)?;
    tools::require(workspace, "protoc")?;
    for directory in [".", adapters::DIRECTORY] {
        let mut cargo = release.cargo("check", directory);
        cargo.args(lint::TARGETS).arg("--keep-going");
        // The `lint` gate has checked Tokio with this feature. Without it, cargo would check all crates above Tokio again.
        cargo.arg("--features=tokio/test-util");
        succeed(cargo.arg(Metadata::shared_target(workspace)?)).context(
            "a released program no longer compiles; see \"Breaking a documented program\" in CONTRIBUTING.md",
        )?;
    }
    Ok(format!(
        "{blocks} Rust blocks and the examples, with {} hunks",
        steps::hunks(&patch).len()
    ))
}

/// Gate: runs the tests of the released examples, and the Rust blocks of the released pages.
pub(crate) fn tests(workspace: &Workspace) -> Result<String> {
    let release = Release::export(workspace)?;
    release.apply_patch()?;
    let target = Metadata::shared_target(workspace)?;
    let plain = test::run_all(release.cargo("test", ".").arg(&target))?;

    // A second run, because `--include-ignored` would also compile the Rust blocks that are only excerpts.
    let mut with_envoy = release.cargo("test", ".");
    with_envoy.args([&target, "--tests", "--no-fail-fast", "--", "--ignored"]);
    test_envoy::select_envoy(&mut with_envoy, &interop::envoy(workspace)?)?;
    succeed(&mut with_envoy)?;

    // This example shares few dependencies with the others, so it is too slow for each change.
    succeed(release.cargo("check", clients::TONIC_CANARY).arg(&target))?;
    Ok(plain)
}

/// Writes the patched release for editing.
pub(crate) fn edit(workspace: &Workspace) -> Result<()> {
    Release::export(workspace)?.apply_patch()?;
    println!(
        "Edit the files in {}, then run `cargo xtask upgrade --save STEP`.",
        release::DIRECTORY
    );
    Ok(())
}

/// Appends the edits since the last export or save to the patch, as hunks of the step that contains `quote`.
pub(crate) fn save(workspace: &Workspace, quote: &str) -> Result<()> {
    let release = Release::open(workspace)?;
    let hunks = steps::with_quote(&release.edits()?, quote);
    ensure!(!hunks.is_empty(), "{} has no edits", release::DIRECTORY);
    let findings = Steps::newest(&workspace.read(CHANGELOG)?).unexplained_hunks(&hunks);
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    fs::write(workspace.path(PATCH), workspace.read(PATCH)? + &hunks)?;
    release.stage()
}
