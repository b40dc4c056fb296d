//! The errors of `portolan check` and the missing resources that a change introduces.
//!
//! An error that both sides have fails no plan, so that a team can mend its errors one at a time.

use std::collections::{BTreeSet, HashMap, HashSet};

use portolan::consistency::{Finding, FindingKind, Severity};
use portolan::core::{Name, TypeUrl};

use super::map_keys::hide_keys;
use super::missing::{Missing, MissingSearch};
use super::source::ConfigFiles;
use crate::files::FileOptions;
use crate::findings::Found;

pub(super) struct NewFindings {
    /// They fail the plan. The missing resources are first.
    pub(super) errors: Vec<Found>,
    /// The missing resources that Envoy can get from elsewhere, or can do without.
    pub(super) warnings: Vec<Found>,
}

impl NewFindings {
    pub(super) fn between(
        sides: [&ConfigFiles; 2],
        groups: &BTreeSet<Option<&str>>,
        options: &FileOptions,
    ) -> Self {
        let mut all = Vec::new();
        let mut listed = HashSet::new();
        for &group in groups {
            for found in of_group(sides, group, options) {
                // Each folder has the findings of the shared files. The hint lists the folder's own resources.
                if listed.insert((found.file.clone(), found.position, found.message.clone())) {
                    all.push(found);
                }
            }
        }
        sides[1].locate_fields(&mut all);
        all.iter_mut().for_each(hide_keys);
        let (errors, warnings) = all.into_iter().partition(Found::is_error);
        Self { errors, warnings }
    }
}

fn of_group(sides: [&ConfigFiles; 2], group: Option<&str>, options: &FileOptions) -> Vec<Found> {
    let [old, new] = sides;
    let proxies = &options.proxies();
    let search = MissingSearch {
        sides,
        group,
        proxies,
    };
    let check = |files: &ConfigFiles| {
        let mut findings = files.findings(group, options);
        let missing = search.in_side(files, &findings);
        findings.retain(|finding| {
            finding.severity() == Severity::Error && finding.kind() != FindingKind::Missing
        });
        (missing, findings)
    };
    let (missing, mut errors) = check(new);
    if missing.is_empty() && errors.is_empty() {
        return Vec::new();
    }
    let (known_missing, mut known_errors) = check(old);
    remove_pairs(&mut known_errors, &mut errors, ErrorKey::exact);
    // An inserted route moves the errors of all later ones.
    remove_pairs(&mut known_errors, &mut errors, ErrorKey::without_positions);
    // An error names the first host with its domain, and the change may have removed that host.
    remove_pairs(&mut known_errors, &mut errors, ErrorKey::without_rival);
    let mut all = newly_missing(&known_missing, missing);
    for error in errors {
        let place = new.place(group, error.type_url(), error.name());
        all.push(Found::of(&error, new.snapshot(group), place));
    }
    all
}

/// A resource that both sides lack probably comes from elsewhere. It counts only if the change makes its absence an error.
fn newly_missing(old: &[Missing], mut new: Vec<Missing>) -> Vec<Found> {
    let mut excused = HashSet::new();
    for missing in old {
        excused.insert((missing.target.clone(), missing.found.severity));
        excused.insert((missing.target.clone(), Severity::Warning));
    }
    new.retain(|missing| !excused.contains(&(missing.target.clone(), missing.found.severity)));
    new.into_iter().map(|missing| missing.found).collect()
}

/// Each old error excuses one new error with the same key.
fn remove_pairs(old: &mut Vec<Finding>, new: &mut Vec<Finding>, key: fn(&Finding) -> ErrorKey) {
    let mut unpaired = HashMap::<_, Vec<_>>::new();
    for error in old.drain(..) {
        unpaired.entry(key(&error)).or_default().push(error);
    }
    new.retain(|error| unpaired.get_mut(&key(error)).and_then(Vec::pop).is_none());
    old.extend(unpaired.into_values().flatten());
}

/// The parts of an error that must be equal on both sides.
#[derive(PartialEq, Eq, Hash)]
enum ErrorKey {
    Field {
        type_url: TypeUrl,
        name: String,
        path: String,
        value: String,
        /// Distinguishes the rules that one field can break.
        reason: String,
    },
    /// A duplicate from VHDS, whichever other host has the domain.
    SharedDomain { name: Name, domain: String },
}

impl ErrorKey {
    fn exact(error: &Finding) -> Self {
        Self::of_field(error, str::to_owned)
    }

    /// Not only the path has positions: a reason can name another element, and a generator can number its names.
    fn without_positions(error: &Finding) -> Self {
        Self::of_field(error, without_indices)
    }

    fn without_rival(error: &Finding) -> Self {
        match error.shared_domain() {
            Some(domain) => Self::SharedDomain {
                name: error.name().clone(),
                domain: domain.to_owned(),
            },
            None => Self::exact(error),
        }
    }

    fn of_field(error: &Finding, normalize: fn(&str) -> String) -> Self {
        Self::Field {
            type_url: error.type_url().clone(),
            name: normalize(error.name().as_str()),
            path: normalize(error.path()),
            value: normalize(error.value()),
            reason: normalize(error.reason()),
        }
    }
}

/// Writes `routes[]` for `routes[3]`.
fn without_indices(text: &str) -> String {
    let mut parts: Vec<_> = text.split('[').collect();
    for after_bracket in parts.iter_mut().skip(1) {
        *after_bracket = after_bracket.trim_start_matches(|letter: char| letter.is_ascii_digit());
    }
    parts.join("[")
}
