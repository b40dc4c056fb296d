//! Prints the result of a check for people, programs, or GitHub Actions.

use std::collections::BTreeMap;

use portolan::consistency::Severity;
use serde_json::{Value, json};

use crate::findings::Found;
use crate::print::{complain, counted, print_json, say};
use crate::terminal::escape;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    /// Lines as from a compiler.
    Text,
    /// One JSON object on standard output.
    Json,
    /// Annotations for GitHub Actions, which appear at the lines of a pull request.
    Github,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) findings: Vec<Found>,
    /// `None` if the check ended because its input cannot be read.
    pub(super) resources: Option<usize>,
    /// The types that no file has, with the number of references to them.
    pub(super) unchecked: BTreeMap<String, usize>,
    /// Empty unless the input is a directory.
    pub(super) groups: Vec<GroupReport>,
}

#[derive(Debug)]
pub(super) struct GroupReport {
    /// `None`: the nodes without a folder.
    pub(super) folder: Option<String>,
    pub(super) resources: usize,
    /// Why `serve` would not send the files to its nodes.
    pub(super) obstacle: Option<&'static str>,
}

impl Report {
    pub(super) fn unreadable(findings: Vec<Found>) -> Self {
        Self {
            findings,
            ..Self::default()
        }
    }

    pub(super) fn count(&self, severity: Severity) -> usize {
        let findings = self.findings.iter();
        findings.filter(|found| found.severity == severity).count()
    }

    pub(super) fn print(&self, format: Format) {
        if format == Format::Json {
            return print_json(&self.json());
        }
        for found in &self.findings {
            match format {
                Format::Github => say(annotation(found)),
                _ if found.is_unreadable() => complain(found),
                _ => say(found),
            }
        }
        for (kind, references) in &self.unchecked {
            say(format_args!(
                "no file has a {kind}; not checked: references to this type ({references})"
            ));
        }
        // Without folders, the summary is enough.
        for group in self.groups.iter().filter(|_| self.groups.len() > 1) {
            let nodes = match &group.folder {
                Some(name) => format!("folder {}", escape(name)),
                None => "nodes without a folder".to_owned(),
            };
            match group.obstacle {
                Some(reason) => say(format_args!("{nodes}: not served, because {reason}")),
                None => say(format_args!(
                    "{nodes}: {}",
                    counted(group.resources, "resource")
                )),
            }
        }
        if let Some(resources) = self.resources {
            say(format_args!(
                "{}: {}, {}, {}",
                counted(resources, "resource"),
                counted(self.count(Severity::Error), "error"),
                counted(self.count(Severity::Warning), "warning"),
                counted(self.count(Severity::Info), "info"),
            ));
        }
    }

    fn json(&self) -> Value {
        let group = |group: &GroupReport| {
            json!({
                "folder": group.folder,
                "resources": group.resources,
                "served": group.obstacle.is_none(),
                "reason": group.obstacle,
            })
        };
        json!({
            "resources": self.resources,
            "errors": self.count(Severity::Error),
            "warnings": self.count(Severity::Warning),
            "infos": self.count(Severity::Info),
            "findings": self.findings.iter().map(Found::json).collect::<Vec<_>>(),
            "groups": self.groups.iter().map(group).collect::<Vec<_>>(),
            "unchecked": self.unchecked,
        })
    }
}

/// A workflow command. The text of a file cannot end it or start another one.
fn annotation(found: &Found) -> String {
    let data = |text: &str| escape(text).replace('%', "%25");
    let mut line = String::from(match found.severity {
        Severity::Error => "::error ",
        Severity::Warning => "::warning ",
        _ => "::notice ",
    });
    if let Some(file) = &found.file {
        let file = data(&file.trim_prefix(".").to_string_lossy());
        line += &format!("file={},", file.replace(':', "%3A").replace(',', "%2C"));
    }
    if let Some((number, column)) = found.position {
        line += &format!("line={number},col={column},");
    }
    line += &format!("title={}::{}", found.kind, data(&found.message));
    if !found.folders.is_empty() {
        line += &format!("%0Ain folders: {}", data(&found.folders.join(", ")));
    }
    if let Some(hint) = &found.hint {
        line += &format!("%0Ahint: {}", data(hint));
    }
    line
}
