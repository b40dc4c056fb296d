//! The errors of `portolan check` that a change introduces.
//!
//! An error that both sides have fails no plan, so that a team can mend its errors one at a time. Neither does a missing resource,
//! because many repositories have only a part of a configuration.

use std::collections::{BTreeSet, HashMap, HashSet};

use portolan::consistency::{Finding, FindingKind, Severity};

use super::source::ConfigFiles;
use crate::files::FileOptions;
use crate::findings::Found;

pub(super) fn new_errors(
    [old, new]: [&ConfigFiles; 2],
    groups: &BTreeSet<Option<&str>>,
    options: &FileOptions,
) -> Vec<Found> {
    let mut all = Vec::new();
    let mut listed = HashSet::new();
    for &group in groups {
        let mut errors = errors_of(new, group, options);
        if errors.is_empty() {
            continue;
        }
        let mut known = errors_of(old, group, options);
        remove_pairs(&mut known, &mut errors, Finding::to_string);
        // An inserted route moves the errors of all later ones.
        remove_pairs(&mut known, &mut errors, without_positions);
        for error in errors {
            let place = new.place(group, error.type_url(), error.name());
            let found = Found::of(&error, new.snapshot(group), place);
            // Each folder has the errors of the shared files.
            if listed.insert(found.to_string()) {
                all.push(found);
            }
        }
    }
    new.locate_fields(&mut all);
    all
}

fn errors_of(files: &ConfigFiles, group: Option<&str>, options: &FileOptions) -> Vec<Finding> {
    let mut findings = files.findings(group, options);
    findings.retain(|own| own.severity() == Severity::Error && own.kind() != FindingKind::Missing);
    findings
}

/// Each old error excuses one new error with the same key.
fn remove_pairs(old: &mut Vec<Finding>, new: &mut Vec<Finding>, key: fn(&Finding) -> String) {
    let mut unpaired = HashMap::<_, Vec<_>>::new();
    for error in old.drain(..) {
        unpaired.entry(key(&error)).or_default().push(error);
    }
    new.retain(|error| unpaired.get_mut(&key(error)).and_then(Vec::pop).is_none());
    old.extend(unpaired.into_values().flatten());
}

/// The message with `routes[]` for `routes[3]`.
fn without_positions(error: &Finding) -> String {
    let message = error.to_string();
    let parts = message
        .split('[')
        .map(|part| part.trim_start_matches(|letter: char| letter.is_ascii_digit()));
    Vec::from_iter(parts).join("[")
}
