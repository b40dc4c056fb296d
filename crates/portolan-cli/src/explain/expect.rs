//! `--expect`: a table of requests and their outcomes, for `check` and as a gate of `serve`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use portolan::consistency::Severity;
use portolan::core::Snapshot;
use portolan::explain::internal::keeps_all_outcomes;
use portolan::explain::{Expectation, Expectations};
use portolan::translator::{Gate, GateError, Proposal};
use serde_saphyr::{Spanned, UserMessageFormatter};

use super::assumptions::Assumptions;
use super::source::serves_without_folder;
use crate::findings::Found;
use crate::folders::{Folders, GroupVerdict};

const MAX_BYTES: u64 = 1024 * 1024;

/// The rows of a file, each with its line and column.
#[derive(Debug)]
pub(crate) struct ExpectationFile {
    path: PathBuf,
    rows: Vec<((u32, u32), Expectation)>,
}

/// Reads the file for each snapshot, so that a commit can change a route together with its expectation.
#[derive(Debug)]
pub(crate) struct ExpectationFileGate {
    path: PathBuf,
    assumptions: Assumptions,
}

impl ExpectationFile {
    pub(crate) fn read(path: &Path) -> Result<Self, Box<Found>> {
        let invalid = |position, cause: String| Found {
            position,
            ..Found::unreadable(cause).in_file(path)
        };
        let mut text = String::new();
        let read =
            File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_string(&mut text));
        if read.map_err(|error| invalid(None, error.to_string()))? as u64 > MAX_BYTES {
            return Err(
                invalid(None, "a file of expectations has at most 1 MiB".to_owned()).into(),
            );
        }
        // The first pass finds the errors of syntax, which a row would report as errors of its fields.
        let rows: Vec<Spanned<serde_json::Value>> =
            serde_saphyr::from_str(&text).map_err(|error| {
                let cause = format!("expected a list of expectations: {}", describe(&error));
                invalid(error.location().and_then(position), cause)
            })?;
        // A file is also empty while a program writes it anew.
        if rows.is_empty() && !text.contains("[]") {
            return Err(invalid(
                None,
                "has no expectations; if that is intended, write `[]`".to_owned(),
            )
            .into());
        }
        // The second pass knows which values are texts, and keeps these as they are written.
        let options = serde_saphyr::options! { coerce_quoted_scalars: true };
        let typed = serde_saphyr::from_str_with_options(&text, options);
        let rows: Vec<Spanned<Expectation>> = typed.map_err(|error| {
            let at = error.location().and_then(position);
            let starts = rows.iter().filter_map(|row| position(row.referenced));
            let row = starts.take_while(|start| Some(*start) <= at).last();
            invalid(row, describe(&error))
        })?;
        let located = |row: Spanned<_>| (position(row.referenced).unwrap_or((1, 1)), row.value);
        Ok(Self {
            path: path.to_owned(),
            rows: rows.into_iter().map(located).collect(),
        })
    }

    /// The broken expectations of a directory. A row without a group is for each folder.
    pub(crate) fn check_folders(&self, folders: &Folders, assumptions: &Assumptions) -> Vec<Found> {
        let names: Vec<_> = folders.groups().filter_map(|(name, _)| name).collect();
        let mut found = self.without_folder(&names);
        for (folder, group) in folders
            .groups()
            .filter(|(_, group)| group.verdict() != GroupVerdict::Invalid)
        {
            let is_meant = |group: Option<&str>| match (group, folder) {
                (None, None) => names.is_empty() || serves_without_folder(folders),
                (None, Some(_)) => true,
                // A group without a folder gets the shared files.
                (Some(group), None) => !names.contains(&group),
                (Some(group), Some(folder)) => group == folder,
            };
            for mut broken in self.broken(group.snapshot(), assumptions, is_meant) {
                broken.folders.extend(folder.map(str::to_owned));
                found.push(broken);
            }
        }
        found
    }

    /// Only warnings, because nodes can have a group without a folder.
    fn without_folder(&self, folders: &[&str]) -> Vec<Found> {
        let warning = |(at, row): &((u32, u32), Expectation)| {
            let group = row.group().filter(|name| !folders.contains(name))?;
            let message =
                format!("the group {group:?} has no folder, so this row protects no folder");
            let found = Found::new(Severity::Warning, "expectation", message);
            Some(Found {
                position: Some(*at),
                ..found.in_file(&self.path)
            })
        };
        self.rows.iter().filter_map(warning).collect()
    }

    /// The broken expectations among those whose group is meant, and a note on the declarations that the others rely on.
    pub(crate) fn broken(
        &self,
        snapshot: &Snapshot,
        assumptions: &Assumptions,
        is_meant: impl Fn(Option<&str>) -> bool,
    ) -> Vec<Found> {
        let evaluator = assumptions.evaluator(snapshot, None);
        let mut found = Vec::new();
        let mut relied_on = BTreeSet::new();
        for (at, row) in self.rows.iter().filter(|(_, row)| is_meant(row.group())) {
            match row.check(&evaluator) {
                Ok(()) if !assumptions.has_harmless_filters() => {}
                Ok(()) => {
                    let explanation = evaluator.explain(row.request());
                    relied_on.extend(explanation.harmless_filters().iter().cloned());
                }
                Err(broken) => found.push(Found {
                    position: Some(*at),
                    ..Found::new(Severity::Error, "expectation", broken).in_file(&self.path)
                }),
            }
        }
        if !relied_on.is_empty() {
            let names = Vec::from_iter(relied_on).join(", ");
            let note =
                format!("rows hold only if these filters are harmless, as declared: {names}");
            found.push(Found::new(Severity::Info, "expectation", note).in_file(&self.path));
        }
        found
    }
}

impl ExpectationFileGate {
    /// Fails at once for an invalid file.
    pub(crate) fn new(path: PathBuf, assumptions: Assumptions) -> Result<Self, String> {
        ExpectationFile::read(&path).map_err(|found| format!("--expect: {found}"))?;
        Ok(Self { path, assumptions })
    }
}

impl Gate<String> for ExpectationFileGate {
    fn check(&self, proposal: &Proposal<'_, String>) -> Result<(), GateError> {
        if keeps_all_outcomes(proposal.previous(), proposal.next()) {
            return Ok(());
        }
        let file = ExpectationFile::read(&self.path)
            .map_err(|found| GateError::no_verdict(format!("--expect: {found}")))?;
        let all = Expectations::new(file.rows.into_iter().map(|(_, row)| row));
        let all = self.assumptions.add_to(all, proposal.next());
        all.check(proposal.group(), proposal.next())
            .map_err(GateError::new)
    }

    fn lets_endpoints_pass(&self) -> bool {
        true
    }
}

fn position(at: serde_saphyr::Location) -> Option<(u32, u32)> {
    Some((at.line().try_into().ok()?, at.column().try_into().ok()?))
}

fn describe(error: &serde_saphyr::Error) -> String {
    match error.without_snippet() {
        serde_saphyr::Error::Message { msg, .. } => msg.clone(),
        other => other.render_with_formatter(&UserMessageFormatter),
    }
}
