//! Each implementation of gRPC in each scenario.

mod changes;
mod example;
mod fallback;
mod load;
mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};

use portolan_tests::{Runner, TestError};

use crate::client::Program;

type Scenario = fn(&Program) -> Pin<Box<dyn Future<Output = Result<(), TestError>> + Send + '_>>;

const SCENARIOS: [(&str, Scenario); 11] = [
    ("first call", |p| Box::pin(changes::first_call(p))),
    ("endpoints change", |p| Box::pin(changes::endpoints(p))),
    ("route moves", |p| Box::pin(changes::route(p))),
    ("cluster removed and added", |p| {
        Box::pin(changes::removal(p))
    }),
    ("resource error", |p| Box::pin(changes::resource_error(p))),
    ("control plane restarts", |p| Box::pin(changes::restart(p))),
    ("fallback", |p| Box::pin(fallback::plain(p))),
    ("fallback with TLS", |p| Box::pin(fallback::with_tls(p))),
    ("xDS-enabled server", |p| Box::pin(server::run(p))),
    ("load reports", |p| Box::pin(load::run(p))),
    ("zones and canary", |p| Box::pin(example::run(p))),
];

/// The scenarios that a client fails with any control plane: client, scenario and reason.
const UNSUPPORTED: &[(&str, &str, &str)] = &[
    ("old grpcio", "resource error", NO_ERRORS),
    ("grpc-go", "resource error", NO_ERRORS),
    ("grpc-java", "resource error", NO_ERRORS),
    (
        "grpc-java",
        "fallback with TLS",
        "ignores the certificate files of a bootstrap",
    ),
    (
        "grpc-js",
        "cluster removed and added",
        "ignores a removed resource that is added again unchanged",
    ),
    ("grpc-js", "fallback", NO_FALLBACK),
    ("grpc-js", "fallback with TLS", NO_FALLBACK),
    ("grpc-js", "resource error", NO_ERRORS),
    (
        "tonic-xds",
        "cluster removed and added",
        "keeps using a removed cluster",
    ),
    ("tonic-xds", "resource error", NO_ERRORS),
    ("tonic-xds", "fallback", NO_FALLBACK),
    ("tonic-xds", "fallback with TLS", NO_FALLBACK),
    ("tonic-xds", "xDS-enabled server", "has no server"),
    ("tonic-xds", "load reports", "has no load reports"),
    (
        "tonic-xds",
        "zones and canary",
        "ignores the priorities of localities",
    ),
];

const NO_ERRORS: &str = "ignores `resource_errors`";
const NO_FALLBACK: &str = "uses only the first control plane";

/// The results. Displayed as a Markdown table.
pub(crate) struct Matrix {
    programs: Vec<Program>,
    /// By the indices of scenario and client.
    cells: Arc<Mutex<Cells>>,
}

type Cells = BTreeMap<(usize, usize), Vec<Outcome>>;

/// From best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Passed,
    Unsupported(&'static str),
    Unexpected,
}

impl Matrix {
    pub(crate) fn new(programs: &[Program]) -> Self {
        Self {
            programs: programs.to_vec(),
            cells: Arc::default(),
        }
    }

    /// Adds a case for each cell. An unsupported scenario lasts until its timeout, which is too long for the gate.
    pub(crate) fn add(&self, runner: &mut Runner, with_unsupported: bool) {
        for (row, (title, scenario)) in SCENARIOS.into_iter().enumerate() {
            for (column, program) in self.programs.iter().cloned().enumerate() {
                let known = UNSUPPORTED
                    .iter()
                    .find(|entry| (entry.0, entry.1) == (program.name, title));
                if known.is_some() && !with_unsupported {
                    continue;
                }
                let cells = Arc::clone(&self.cells);
                runner.add(format!("{}, {title}", program.name), async move || {
                    let outcome = match (scenario(&program).await, known) {
                        (Ok(()), None) => Ok(Outcome::Passed),
                        (Err(_), Some((.., reason))) => Ok(Outcome::Unsupported(reason)),
                        (Ok(()), Some(_)) => Err("passes, but is listed as unsupported".into()),
                        (Err(error), None) => Err(error),
                    };
                    let mut cells = cells.lock().unwrap_or_else(PoisonError::into_inner);
                    let cell = cells.entry((row, column)).or_default();
                    cell.push(*outcome.as_ref().unwrap_or(&Outcome::Unexpected));
                    outcome.map(drop)
                });
            }
        }
    }
}

impl fmt::Display for Matrix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cells = self.cells.lock().unwrap_or_else(PoisonError::into_inner);
        let clients: Vec<_> = self.programs.iter().map(|program| program.name).collect();
        writeln!(f, "| {:25} | {} |", "scenario", clients.join(" | "))?;
        writeln!(f, "|---|{}", "---|".repeat(clients.len()))?;
        let mut notes = BTreeSet::new();
        for (row, (title, _)) in SCENARIOS.iter().enumerate() {
            write!(f, "| {title:25} |")?;
            for (column, client) in clients.iter().enumerate() {
                let text = match cells.get(&(row, column)).into_iter().flatten().max() {
                    None => "-",
                    Some(Outcome::Passed) => "ok",
                    Some(Outcome::Unexpected) => "FAIL",
                    Some(Outcome::Unsupported(reason)) => {
                        notes.insert((client, reason));
                        "no"
                    }
                };
                write!(f, " {text:0$} |", client.len())?;
            }
            writeln!(f)?;
        }
        writeln!(f)?;
        notes
            .iter()
            .try_for_each(|(client, reason)| writeln!(f, "- {client} {reason}."))
    }
}
