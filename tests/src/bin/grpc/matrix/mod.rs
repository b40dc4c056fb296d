//! Each implementation of gRPC in each scenario.

mod changes;
mod example;
mod fallback;
mod load;
mod server;
mod stage;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use portolan_tests::TestError;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::client::Program;
use crate::{AT_ONCE, Args};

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
    clients: Vec<&'static str>,
    /// By the indices of scenario and client.
    cells: BTreeMap<(usize, usize), Vec<Outcome>>,
}

/// From best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Passed,
    Unsupported(&'static str),
    Unexpected,
}

impl Matrix {
    pub(crate) async fn run(programs: &[Program], args: &Args) -> Self {
        let permits = Arc::new(Semaphore::new(AT_ONCE));
        let mut running = JoinSet::new();
        for (row, (title, scenario)) in SCENARIOS.into_iter().enumerate() {
            for (column, program) in programs.iter().enumerate() {
                let name = format!("{}, {title}", program.name);
                let known = UNSUPPORTED
                    .iter()
                    .find(|entry| (entry.0, entry.1) == (program.name, title));
                let reason = known.map(|entry| entry.2);
                // An unsupported scenario lasts until its timeout, which is too long for the gate.
                if !name.contains(&args.only) || (reason.is_some() && !args.matrix) {
                    continue;
                }
                let run = (name, program.clone(), Arc::clone(&permits));
                for (name, program, permits) in std::iter::repeat_n(run, args.runs) {
                    running.spawn(async move {
                        let _permit = permits.acquire().await;
                        (
                            (row, column),
                            judge(&name, scenario(&program).await, reason),
                        )
                    });
                }
            }
        }
        let mut cells = BTreeMap::<_, Vec<_>>::new();
        for (cell, outcome) in running.join_all().await {
            cells.entry(cell).or_default().push(outcome);
        }
        let clients = programs.iter().map(|program| program.name).collect();
        Self { clients, cells }
    }

    pub(crate) fn runs(&self) -> usize {
        self.cells.values().map(Vec::len).sum()
    }

    pub(crate) fn unexpected(&self) -> usize {
        let outcomes = self.cells.values().flatten();
        outcomes
            .filter(|outcome| **outcome == Outcome::Unexpected)
            .count()
    }
}

fn judge(name: &str, result: Result<(), TestError>, unsupported: Option<&'static str>) -> Outcome {
    match (result, unsupported) {
        (Ok(()), None) => return Outcome::Passed,
        (Err(_), Some(reason)) => return Outcome::Unsupported(reason),
        (Ok(()), Some(_)) => println!("  FAIL  {name}: passes, but is listed as unsupported"),
        (Err(error), None) => println!("  FAIL  {name}: {error}"),
    }
    Outcome::Unexpected
}

impl fmt::Display for Matrix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| {:25} | {} |", "scenario", self.clients.join(" | "))?;
        writeln!(f, "|---|{}", "---|".repeat(self.clients.len()))?;
        let mut notes = BTreeSet::new();
        for (row, (title, _)) in SCENARIOS.iter().enumerate() {
            write!(f, "| {title:25} |")?;
            for (column, client) in self.clients.iter().enumerate() {
                let text = match self.cells.get(&(row, column)).into_iter().flatten().max() {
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
