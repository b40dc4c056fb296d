//! Checks the resources of files, and describes each fault with its place.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use portolan::consistency::schema::Validator;
use portolan::consistency::{Checks, Finding, FindingKind, Severity};
use portolan::core::{Snapshot, TypeUrl};
use portolan::resources::EnvoyReferences;
use portolan_files::{Content, Merged};

use crate::files::External;
use crate::print::short;

/// The maximum number of names in a hint.
const MOST_NAMES: usize = 5;

/// A fault of the resources. `text` starts with its place, and can have a second line with a hint.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Found {
    pub(crate) severity: Severity,
    pub(crate) text: String,
}

/// Finds the faults of files that make one snapshot. Resources of the types `elsewhere` can be missing.
pub(crate) fn find<'a>(
    contents: &[Content],
    merged: &Merged,
    external: &[External],
    elsewhere: impl IntoIterator<Item = &'a TypeUrl>,
) -> Vec<Found> {
    let warnings = contents.iter().flat_map(Content::warnings);
    let warnings = warnings.map(|warning| Found {
        severity: Severity::Warning,
        text: format!("{}: warning[unread]: {}", warning.place(), warning.text()),
    });
    let conflicts = merged.conflicts().iter().map(|conflict| Found {
        severity: Severity::Error,
        text: format!(
            "{}: error[duplicate]: {}",
            conflict.place(),
            conflict.text()
        ),
    });
    let mut found: Vec<_> = warnings.chain(conflicts).collect();

    let mut checks = Checks::new(EnvoyReferences::default())
        .with_schema(Validator::new())
        .with_most_shown(usize::MAX);
    for (url, name) in external {
        checks = match name {
            Some(name) => checks.with_external(url.clone(), [name.as_str()]),
            None => checks.with_external_type(url.clone()),
        };
    }
    for url in elsewhere {
        checks = checks.with_external_type(url.clone());
    }
    let snapshot = merged.snapshot();
    for finding in checks.check(snapshot).findings() {
        let place = merged.place(finding.type_url(), finding.name());
        let place = place.map(|place| format!("{place}: ")).unwrap_or_default();
        let (severity, kind) = (finding.severity(), finding.kind());
        let mut text = format!("{place}{severity}[{kind}]: {finding}");
        if let Some(hint) = hint(finding, snapshot) {
            text += &format!("\n  hint: {hint}");
        }
        found.push(Found { severity, text });
    }
    found
}

/// The numbers of resources and findings.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    resources: usize,
    findings: BTreeMap<Severity, usize>,
}

impl Counts {
    pub(crate) fn of_resources(resources: usize) -> Self {
        Self {
            resources,
            findings: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, severity: Severity) {
        *self.findings.entry(severity).or_default() += 1;
    }

    pub(crate) fn of(&self, severity: Severity) -> usize {
        self.findings.get(&severity).copied().unwrap_or_default()
    }
}

impl Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [errors, warnings, notes] =
            [Severity::Error, Severity::Warning, Severity::Info].map(|of| self.of(of));
        let count = |count, one| format!("{count} {one}{}", if count == 1 { "" } else { "s" });
        write!(
            f,
            "{}: {}, {}, {}",
            count(self.resources, "resource"),
            count(errors, "error"),
            count(warnings, "warning"),
            count(notes, "info"),
        )
    }
}

/// Suggests how to correct a finding.
pub(crate) fn hint(finding: &Finding, snapshot: &Snapshot) -> Option<String> {
    match finding.kind() {
        FindingKind::Missing => finding.target().map(|url| others(url, finding, snapshot)),
        _ => finding.remedy().map(str::to_owned),
    }
}

/// Lists the existing resources of the type, for a finding about a missing one.
fn others(url: &TypeUrl, finding: &Finding, snapshot: &Snapshot) -> String {
    let set = snapshot.set(url).into_iter().flat_map(|set| set.iter());
    let names: Vec<_> = set
        .map(|resource| format!("{:?}", resource.name()))
        .collect();
    let kind = short(url);
    let there = match names.len() {
        0 => format!("there is no {kind}"),
        1..=MOST_NAMES => format!("there are {}", names.join(", ")),
        many => format!(
            "there are {many}, among them {}",
            names[..MOST_NAMES].join(", ")
        ),
    };
    format!(
        "{there}; if clients get it from elsewhere, use --external {kind}={}",
        finding.value()
    )
}
