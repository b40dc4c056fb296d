//! All tasks of the project: `cargo xtask <command>`.

mod ci;
mod clients_lane;
mod go;
mod load;
mod metadata;
mod nightly;
mod program;
mod publish;
mod python;
mod static_lane;
mod tests_lane;
mod tier;
mod tools;
mod workspace;

use std::process::ExitCode;

use anyhow::{Result, bail};

use crate::clients_lane::{day, grpc, traffic};
use crate::nightly::{adapters, attack, clients, codegen, page, validate_diff};
use crate::static_lane::{api, settings, upgrade};
use crate::tier::Lane;
use crate::workspace::Workspace;

const NIGHTLY: Lane = Lane::new("nightly", ci::NIGHTLY);
const QUICK: Lane = Lane::new("quick", ci::QUICK);

fn main() -> ExitCode {
    if let Some(code) = api::act_as_rustdoc() {
        return code;
    }
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match dispatch(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn dispatch(arguments: &[&str]) -> Result<()> {
    let workspace = Workspace::locate()?;
    match arguments {
        [] | ["--help" | "help"] => {
            print!("{}", usage());
            Ok(())
        }
        ["ci", rest @ ..] => tier::run(&workspace, ci::CI, rest),
        ["nightly", rest @ ..] => tier::run(&workspace, &[NIGHTLY], rest),
        ["faults", rest @ ..] => adapters::faults(&workspace, rest),
        ["publish", rest @ ..] => publish::run(&workspace, rest),
        ["quick"] => tier::run(&workspace, &[QUICK], &["--fail-fast"]),
        ["codegen"] => codegen::write(&workspace),
        ["api", "--bless"] => api::bless(&workspace),
        ["settings", "--bless"] => settings::bless(&workspace),
        ["upgrade", "--edit"] => upgrade::edit(&workspace),
        ["upgrade", "--save", step] => upgrade::save(&workspace, step),
        ["page", "--measure"] => page::measure(&workspace),
        ["codegen", "--check"] => codegen::check(&workspace).map(drop),
        ["attack", rest @ ..] if !rest.is_empty() => attack::run_with(&workspace, rest),
        ["clients", rest @ ..] => clients::run(&workspace, rest),
        ["day", rest @ ..] if !rest.is_empty() => day::run_with(&workspace, rest),
        ["grpc", rest @ ..] if !rest.is_empty() => grpc::run_with(&workspace, rest),
        ["traffic", "--steering"] => traffic::steering(&workspace).map(drop),
        ["compare", rest @ ..] => load::compare(&workspace, rest),
        ["plain", rest @ ..] => load::plain(&workspace, rest),
        ["sidecars", rest @ ..] => load::sidecars(&workspace, rest),
        ["traffic", "--all", rest @ ..] => traffic::table(&workspace, rest),
        ["validate-diff", rest @ ..] => validate_diff::run(&workspace, rest),
        _ => run_gate(&workspace, arguments),
    }
}

/// Runs `GATE` or `GATE VARIANT`.
fn run_gate(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    if let [name] = arguments
        && let Some(gate) = ci::find(name)
    {
        return tier::run_one(workspace, gate);
    }
    if let [name, variant] = arguments
        && let Some(gate) = ci::find(name).and_then(|gate| gate.variant(variant))
    {
        return tier::run_one(workspace, &gate);
    }
    bail!("unknown command `{}`\n\n{}", arguments.join(" "), usage())
}

/// The commands that are no gates.
const CHORES: &[(&str, &str)] = &[
    (
        "ci [LANE]",
        "the gates for each change, or one lane; --skip GATE leaves one out, --fail-fast stops at a failure",
    ),
    ("nightly", "the slower gates, with the same options"),
    (
        "quick",
        "formatting, lints, texts, unit tests, and conversations on one source",
    ),
    (
        "codegen [--check]",
        "regenerate portolan-types, or fail if it differs",
    ),
    ("page --measure", "time the fleet page with 10,000 nodes"),
    (
        "faults",
        "kill replicas and etcd under load; --help lists the options",
    ),
    ("api --bless", "rewrite the listings in docs/internals/api"),
    ("settings --bless", "rewrite docs/reference/settings.md"),
    (
        "upgrade --edit",
        "write the last release's docs and examples to target/upgrade, with upgrade.patch applied",
    ),
    (
        "upgrade --save STEP",
        "append your edits in target/upgrade to upgrade.patch; STEP quotes the upgrade step",
    ),
    (
        "publish",
        "publish the crates that the registry lacks, with the options of `cargo publish`",
    ),
    (
        "attack --full",
        "the gate attack with the full numbers of streams and names; --only TEXT selects",
    ),
    (
        "attack --soak 20",
        "all attacks beside 5,000 streams with publications and reconnects, for 20 minutes",
    ),
    (
        "compare",
        "measure pushes beside go-control-plane, plain tonic and raw TCP; --release builds faster",
    ),
    (
        "plain",
        "compare a plain translator with a straightforward Go program; --help lists the options",
    ),
    (
        "compare scale",
        "find the rate of changes that 50,000 streams with 10 of 100,000 assignments can follow",
    ),
    (
        "sidecars",
        "measure a mesh, or with --gateway a gateway, with each feature of a production server; --help lists the options",
    ),
    (
        "compare storm",
        "measure 5,000 clients that connect at once, also with go-control-plane if Go is available",
    ),
    (
        "clients",
        "print the scenarios that each gRPC implementation passes; --only TEXT selects",
    ),
    (
        "day --seed N",
        "the gate day with another seed, release builds and the stated time limits; --help lists the options",
    ),
    (
        "grpc --runs N",
        "the gates `grpc` and `other-clients go`, with each run N times; --only TEXT selects",
    ),
    (
        "traffic --all",
        "count lost requests in all scenarios, also with go-control-plane if Go is available",
    ),
    (
        "validate-diff [n]",
        "compare the validation of 100,000 or n random messages with the reference implementation",
    ),
];

fn usage() -> String {
    let mut text = "usage: cargo xtask <command>\n\n".to_owned();
    for (name, about) in CHORES {
        text += &format!("  {name:<19} {about}\n");
    }
    let lanes = ci::CI
        .iter()
        .map(|lane| (format!("ci {}", lane.name), lane.gates));
    for (command, gates) in lanes.chain([("nightly".to_owned(), ci::NIGHTLY)]) {
        text += &format!("\nthe gates of `{command}`, each a command too:\n\n");
        for gate in gates {
            text += &format!("  {:<19} {}\n", gate.name, gate.about);
            let variants = gate.variant_names().join("|");
            if !variants.is_empty() {
                text += &format!("  {:<19} one variant: {} {variants}\n", "", gate.name);
            }
        }
    }
    text
}
