//! The kinds of findings, and those that do not fail the day.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Instant;

use crate::gateway::Setting;
use crate::script::Incident;

/// The number of events that a finding shows.
const LAST_EVENTS: usize = 12;

/// Faults that are not mended yet, each with its cause. Without an incident, the entry applies to all. Every other finding fails the day.
const KNOWN: &[(Kind, Option<Incident>, &str)] = &[];

fn known(kind: Kind, incident: Incident) -> Option<&'static str> {
    let entry = KNOWN
        .iter()
        .find(|(of, during, _)| *of == kind && during.is_none_or(|it| it == incident));
    entry.map(|(.., cause)| *cause)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// No published configuration gives this response.
    Invented,
    /// A request of a tenant without a mistake failed.
    Lost,
    /// The same, while the tenant moved to a new cluster.
    LostInMove,
    /// The change of a tenant without a mistake is not in effect in time.
    Late,
    /// The status of a tenant without a mistake has an error, a NACK, or the name of another tenant.
    Blamed,
    /// The status of an object counts more nodes than have it.
    FalseAck,
    /// All nodes have an object, and its status counts fewer.
    MissingAck,
    /// The status of a tenant does not show its mistake.
    Unreported,
    /// The fleet's JSON contradicts a node.
    FalseFleet,
    /// A metric counts a node as behind, although the node has all changes.
    FalseMetric,
    /// A command did not do what its preview or its result stated.
    FalseCommand,
    /// After the day, a node differs from that of a fresh control plane.
    Diverged,
}

impl Kind {
    fn invariant(self) -> &'static str {
        match self {
            Self::Invented => "INV-12 No invented behaviour",
            Self::Diverged => "INV-13 Convergence",
            Self::Lost | Self::LostInMove | Self::Late | Self::Blamed => "INV-16 Independence",
            Self::FalseAck
            | Self::MissingAck
            | Self::Unreported
            | Self::FalseFleet
            | Self::FalseMetric
            | Self::FalseCommand => "INV-17 Truth",
        }
    }
}

/// The events and findings of one day.
pub(crate) struct Findings {
    setting: Setting,
    seed: u64,
    verbose: bool,
    started: Instant,
    pub(crate) incident: Incident,
    /// Each with its tenant, or with an empty name if it concerns all.
    events: Vec<(String, String)>,
    found: BTreeMap<(Kind, Incident), Found>,
}

struct Found {
    /// The number of findings of each tenant.
    tenants: BTreeMap<String, usize>,
    /// The first one, with the events before it.
    text: String,
}

impl Findings {
    pub(crate) fn new(setting: Setting, seed: u64, verbose: bool) -> Self {
        Self {
            setting,
            seed,
            verbose,
            started: Instant::now(),
            incident: Incident::Calm,
            events: Vec::new(),
            found: BTreeMap::new(),
        }
    }

    pub(crate) fn event(&mut self, tenant: &str, text: &str) {
        let line = self.line(tenant, text);
        if self.verbose {
            println!("{line}");
        }
        self.events.push((tenant.to_owned(), line));
    }

    fn line(&self, tenant: &str, text: &str) -> String {
        format!(
            "{:7.2} s {tenant:4} {text}",
            self.started.elapsed().as_secs_f32()
        )
    }

    pub(crate) fn add(&mut self, kind: Kind, tenant: &str, text: &str) {
        let key = (kind, self.incident);
        if !self.found.contains_key(&key) {
            // The last changes of the tenant and the start of the incident can be older than the last events.
            let is_related =
                |(_, (of, _)): &(usize, &(String, String))| of == tenant || of.is_empty();
            let numbered = self.events.iter().enumerate().rev();
            let related = numbered.clone().filter(is_related).take(LAST_EVENTS / 2);
            let shown: BTreeMap<_, _> = related.chain(numbered.take(LAST_EVENTS / 2)).collect();
            let mut lines: Vec<_> = shown.into_values().map(|(_, line)| line.clone()).collect();
            lines.push(self.line(tenant, &format!("FOUND: {text}")));
            self.found.insert(
                key,
                Found {
                    tenants: BTreeMap::new(),
                    text: lines.join("\n"),
                },
            );
            self.event(tenant, &format!("{kind:?}: {text}"));
        }
        if let Some(found) = self.found.get_mut(&key) {
            *found.tenants.entry(tenant.to_owned()).or_default() += 1;
        }
    }

    /// Whether a finding of this kind and this tenant fails the day.
    pub(crate) fn fails(&self, kind: Kind, tenant: &str) -> bool {
        self.found
            .get(&(kind, self.incident))
            .is_some_and(|found| found.tenants.contains_key(tenant))
            && known(kind, self.incident).is_none()
    }

    /// A line for each known kind, and the details of all others.
    pub(crate) fn report(&self, strict: bool) -> (String, String) {
        let (mut tolerated, mut failures) = (String::new(), String::new());
        for (&(kind, incident), found) in &self.found {
            let (count, tenants) = (found.tenants.values().sum::<usize>(), found.tenants.len());
            let during = match self.setting {
                Setting::Churn(_) => String::new(),
                _ => format!(" during {incident:?}"),
            };
            let title = format!("{kind:?}{during}, {count} times in {tenants} tenants");
            let _ = match known(kind, incident).filter(|_| !strict) {
                Some(cause) => write!(tolerated, "\n  known: {title}: {cause}"),
                None => write!(
                    failures,
                    "\n{}: {title} (seed {}, {})\n{}\n",
                    kind.invariant(),
                    self.seed,
                    self.setting,
                    found.text
                ),
            };
        }
        (tolerated, failures)
    }
}
