//! Validates the same configurations with a real Envoy and with our checks, and compares the verdicts.
//!
//! ```text
//! cargo xtask verdicts
//! ```
//!
//! The expected verdicts are in `cases/` and `reports/`. Envoy must accept all configurations from the builders.

mod bootstraps;
mod built;
mod case;
mod configuration;
mod extensions;
mod report;
mod secrets;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use portolan::consistency::schema::Validator;
use portolan::consistency::{Checks, Severity};
use portolan::envoy_gate::{EnvoyGate, Verdict};
use portolan::resources::EnvoyReferences;
use portolan_tests::{Built, EnvoyVersion, Runner, Selection, TestError, ensure};

use crate::case::{Case, Envoys, Ours};

/// Compares our checks with a real Envoy.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to ask.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

/// The number of concurrent Envoys.
const AT_ONCE: usize = 2;

fn main() -> Result<ExitCode, TestError> {
    let args: &Args = Box::leak(Box::new(Args::parse()));
    let mut runner = Runner::new(&args.selection);
    let _files = bootstraps::add(&mut runner, &args.envoy)?;
    let (mut cases, built) = (case::all(), Built::new()?);
    cases.extend(built::cases(&built, EnvoyVersion::of(&args.envoy)?));
    cases.extend(report::cases());
    let configurations = cases
        .iter()
        .map(|it| (it.name.clone(), it.snapshot.clone()));
    let configurations: Vec<_> = configurations.collect();
    cases.retain(|case| args.selection.has(&case.name));
    let summary = summary(&cases);
    // A long deadline, so that a busy machine does not hide the invalid resource.
    let gate = Arc::new(EnvoyGate::new(&args.envoy).with_deadline(Duration::from_mins(5)));
    for case in cases {
        let gate = Arc::clone(&gate);
        runner.add_blocking(case.name.clone(), move || compare(&gate, &case));
    }
    let same_gate = Arc::clone(&gate);
    runner.add(
        "no API key leaves through an error of Envoy",
        async move || Box::pin(secrets::run(&args.envoy, &same_gate)).await,
    );
    let name = "a missing extension is reported only if Envoy rejects the configuration";
    runner.add(name, async move || {
        extensions::run(&args.envoy, &gate, &configurations).await
    });
    let code = runner.finish(AT_ONCE);
    print!("{summary}");
    Ok(code)
}

/// The expected verdicts, with the cases in which Envoy and the checks differ.
fn summary(cases: &[Case]) -> String {
    let (mut accepted, mut found, mut missed, mut more) = (0, 0, Vec::new(), Vec::new());
    for case in cases {
        match (case.envoys, &case.ours) {
            (_, Ours::FindsNothing) => accepted += 1,
            (Envoys::Rejects, Ours::Finds(_)) => found += 1,
            (_, Ours::Cannot(reason)) => missed.push(format!("  {}: {reason}\n", case.name)),
            (Envoys::Accepts, Ours::Finds(_)) => more.push(format!("  {}\n", case.name)),
        }
    }
    format!(
        "expected of {} configurations: {accepted} accepted by both, {found} rejected and found\n\
         {} rejected by Envoy, and not found:\n{}\
         {} accepted by Envoy's validation, although the checks find an error:\n{}",
        cases.len(),
        missed.len(),
        missed.concat(),
        more.len(),
        more.concat(),
    )
}

/// Compares the verdicts with the expected ones.
fn compare(gate: &EnvoyGate, case: &Case) -> Result<(), TestError> {
    match (case.envoys, gate.validate(&case.snapshot)?) {
        (Envoys::Accepts, Verdict::Rejected(rejection)) => {
            return Err(format!("Envoy rejects it: {}", rejection.message()).into());
        }
        (Envoys::Rejects, Verdict::Accepted) => return Err("Envoy accepts it".into()),
        (Envoys::Rejects, Verdict::Rejected(rejection)) if rejection.name().is_none() => {
            let message = rejection.message();
            return Err(format!("the rejection names no resource: {message}").into());
        }
        _ => {}
    }
    let checks = Checks::new(EnvoyReferences::default()).with_schema(Validator::new());
    let external = case.external.iter().cloned();
    let report = external
        .fold(checks, Checks::with_external_type)
        .check(&case.snapshot);
    let errors = report
        .findings()
        .iter()
        .filter(|f| f.severity() == Severity::Error);
    let errors: Vec<_> = errors.map(|f| (f.kind(), f.to_string())).collect();
    let is_right = match &case.ours {
        Ours::Finds(kind) => errors.iter().any(|(found, _)| found == kind),
        Ours::FindsNothing | Ours::Cannot(_) => errors.is_empty(),
    };
    ensure(
        is_right,
        format!("expected {:?}, but found {errors:?}", case.ours),
    )
}
