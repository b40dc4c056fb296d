//! The gates for changes, ordered by cost, and the code that runs them.

use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use crate::workspace::Workspace;
use crate::{
    adapters, api, attack, codegen, conformance, dependencies, docs, features, fmt, growth, grpc,
    interop, layers, lint, minimal, msrv, package, page, prose, quick, sizes, test, traffic,
    validate_diff, words,
};

/// A check of the repository. To add one, create a module with a [`Run`] and add it to [`GATES`].
pub(crate) struct Gate {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    run: Run,
}

type Run = fn(&Workspace) -> Result<Outcome>;

/// The result of a gate that did not fail, with a short description.
pub(crate) enum Outcome {
    Passed(String),
    /// The gate cannot run on this machine. The text contains the reason.
    Skipped(String),
}

impl Outcome {
    pub(crate) fn passed() -> Self {
        Self::Passed(String::new())
    }
}

/// In the order of `ci`.
pub(crate) const GATES: &[Gate] = &[
    gate("fmt", "formatting", fmt::run),
    gate("lint", "clippy on every target, warnings denied", lint::run),
    gate(
        "layers",
        "crates depend on each other as designed",
        layers::run,
    ),
    gate("sizes", "files stay small", sizes::run),
    gate(
        "dependencies",
        "permissive licences, one version of each crate, and few of them",
        dependencies::run,
    ),
    gate("words", "no machine paths, no registry hosts", words::run),
    gate("prose", "texts use the terms of the protocol", prose::run),
    gate("codegen", "generated code is up to date", codegen::check),
    gate("test", "the test command of README.md", test::run),
    gate(
        "conformance",
        "each protocol rule and known fault has a passing test",
        conformance::run,
    ),
    gate(
        "schema",
        "schema validation agrees with the reference implementation",
        validate_diff::gate,
    ),
    gate(
        "attack",
        "hostile clients do not affect others",
        attack::run,
    ),
    gate("interop", "a real Envoy obeys", interop::run),
    gate(
        "traffic",
        "Envoy loses no requests while its configuration changes",
        traffic::run,
    ),
    gate(
        "grpc",
        "gRPC clients lose no calls while their configuration changes",
        grpc::run,
    ),
    gate("page", "the fleet page works in a browser", page::run),
    gate(
        "adapters",
        "lints and tests of adapters/, with a real etcd",
        adapters::run,
    ),
    gate("docs", "rustdoc, warnings denied", docs::run),
    gate(
        "features",
        "each feature of each library compiles alone",
        features::run,
    ),
    gate(
        "api",
        "docs/internals/api lists the public API as it is",
        api::check,
    ),
    gate(
        "package",
        "each library builds from its package",
        package::run,
    ),
    gate(
        "growth",
        "the cost of a stream does not grow with the number of resources",
        growth::run,
    ),
    gate("msrv", "compiles with the oldest supported Rust", msrv::run),
    gate(
        "minimal",
        "compiles with the oldest allowed dependencies",
        minimal::run,
    ),
];

/// The first gates of the two lanes with which [`GATES`] ends. The lanes run at the same time, because a build often uses
/// only one core. Their gates must not depend on timing, and those of the second must not build in `target/debug`.
const LANES: [&str; 2] = ["docs", "growth"];

/// The last gate of [`GATES`] that [`quick()`] runs.
const LAST_QUICK: &str = "prose";

const QUICK_TESTS: Gate = gate("quick", "unit tests and conversations", quick::run);

const fn gate(name: &'static str, about: &'static str, run: Run) -> Gate {
    Gate { name, about, run }
}

pub(crate) fn is_gate(name: &str) -> bool {
    GATES.iter().any(|gate| gate.name == name)
}

/// Runs all gates and returns an error with the names of the failed ones. With `fail_fast`, stops at the first failure.
pub(crate) fn run(workspace: &Workspace, fail_fast: bool) -> Result<()> {
    let started = Instant::now();
    let (rest, second) = GATES.split_at(position(LANES[1])?);
    let (alone, first) = rest.split_at(position(LANES[0])?);
    let mut failed = run_all(workspace, alone, fail_fast);
    if failed.is_empty() || !fail_fast {
        thread::scope(|scope| {
            let second = scope.spawn(|| run_all(workspace, second, fail_fast));
            failed.extend(run_all(workspace, first, fail_fast));
            failed.extend(second.join().expect("gates do not panic"));
        });
    }
    conclude(&failed, started)
}

/// Runs the gates that show most mistakes within two minutes, if only a few crates changed.
pub(crate) fn quick(workspace: &Workspace) -> Result<()> {
    let started = Instant::now();
    let gates = GATES[..=position(LAST_QUICK)?].iter().chain([&QUICK_TESTS]);
    conclude(&run_all(workspace, gates, true), started)
}

fn position(name: &str) -> Result<usize> {
    let position = GATES.iter().position(|gate| gate.name == name);
    position.context("no such gate")
}

/// Returns the names of the gates that failed.
fn run_all<'a>(
    workspace: &Workspace,
    gates: impl IntoIterator<Item = &'a Gate>,
    fail_fast: bool,
) -> Vec<&'static str> {
    let failed = gates.into_iter().filter(|gate| !report(gate, workspace));
    let limit = if fail_fast { 1 } else { usize::MAX };
    failed.take(limit).map(|gate| gate.name).collect()
}

fn conclude(failed: &[&str], started: Instant) -> Result<()> {
    ensure!(
        failed.is_empty(),
        "failed: {} ({:.0} s)",
        failed.join(", "),
        started.elapsed().as_secs_f32()
    );
    println!("all gates hold ({:.0} s)", started.elapsed().as_secs_f32());
    Ok(())
}

pub(crate) fn run_one(workspace: &Workspace, name: &str) -> Result<()> {
    if !report(&GATES[position(name)?], workspace) {
        bail!("failed: {name}");
    }
    Ok(())
}

/// Runs `gate`, prints its result, and returns whether it passed.
fn report(gate: &Gate, workspace: &Workspace) -> bool {
    let started = Instant::now();
    let result = (gate.run)(workspace);
    let seconds = started.elapsed().as_secs_f32();
    let line = |word: &str, text: &str| {
        let line = format!("{word:<5} {:<11} {seconds:>6.1} s  {text}", gate.name);
        println!("{}", line.trim_end());
    };
    match result {
        Ok(Outcome::Passed(text)) => line("ok", &text),
        Ok(Outcome::Skipped(text)) => line("skip", &text),
        Err(error) => {
            line("FAIL", &format!("{error:#}"));
            return false;
        }
    }
    true
}
