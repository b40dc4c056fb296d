//! The cases: configurations that differ slightly from a valid one.
//!
//! ```text
//! == a route to nowhere
//! envoy rejects, found missing
//! RouteConfiguration spare: virtual_hosts { … }
//! - Cluster web
//! ```
//!
//! The second line has the verdict of Envoy's validation, and the kind of error that our checks find: `nothing`, a
//! kind, or `not found` with the reason. A line that begins with a type adds a resource, or replaces the one with its
//! name. Indented lines continue it. `-` removes a resource.

use portolan::consistency::FindingKind;
use portolan::core::{Snapshot, TypeUrl};

use crate::configuration::Configuration;

/// A configuration, and the expected verdicts.
#[derive(Debug)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) envoys: Envoys,
    pub(crate) ours: Ours,
    pub(crate) snapshot: Snapshot,
    /// Types whose resources are elsewhere.
    pub(crate) external: Vec<TypeUrl>,
}

/// The expected verdict of Envoy's validation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Envoys {
    Accepts,
    Rejects,
}

/// The expected result of our checks.
#[derive(Clone, Debug)]
pub(crate) enum Ours {
    FindsNothing,
    Finds(FindingKind),
    /// The checks cannot find the error, for this reason.
    Cannot(String),
}

const CASES: [&str; 4] = [
    include_str!("cases/accepted.txt"),
    include_str!("cases/rejected.txt"),
    include_str!("cases/accepted_and_found.txt"),
    include_str!("cases/udp.txt"),
];

pub(crate) fn all() -> Vec<Case> {
    let base = Configuration::default().changed_by(include_str!("cases/base.txt"));
    let blocks = CASES.iter().flat_map(|text| text.split("\n== ").skip(1));
    blocks.map(|block| case(&base, block)).collect()
}

fn case(base: &Configuration, block: &str) -> Case {
    let (name, rest) = block.split_once('\n').unwrap_or((block, ""));
    let (expected, changes) = rest.split_once('\n').unwrap_or((rest, ""));
    let (envoys, ours) = verdicts(expected).unwrap_or_else(|| panic!("{name}: {expected:?}"));
    Case {
        name: name.to_owned(),
        envoys,
        ours,
        snapshot: base.clone().changed_by(changes).snapshot(),
        external: Vec::new(),
    }
}

/// Parses the second line of a case.
pub(crate) fn verdicts(text: &str) -> Option<(Envoys, Ours)> {
    let (envoys, ours) = text.split_once(", ")?;
    let envoys = match envoys {
        "envoy accepts" => Envoys::Accepts,
        "envoy rejects" => Envoys::Rejects,
        _ => return None,
    };
    Some((envoys, found(ours)?))
}

fn found(text: &str) -> Option<Ours> {
    if let Some(reason) = text.strip_prefix("not found: ") {
        return Some(Ours::Cannot(reason.to_owned()));
    }
    let kind = text.strip_prefix("found ")?;
    if kind == "nothing" {
        return Some(Ours::FindsNothing);
    }
    let kinds = FindingKind::ALL.iter().copied();
    kinds
        .map(|known| (known.to_string(), known))
        .find(|(word, _)| word == kind)
        .map(|(_, kind)| Ours::Finds(kind))
}
