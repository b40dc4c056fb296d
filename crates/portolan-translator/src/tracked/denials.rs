//! Finds the pieces that the findings of the checks concern.

use std::collections::BTreeMap;

use portolan_core::well_known::{LISTENER, ROUTE, SECRET};
use portolan_core::{References, Snapshot};
use portolan_references::pieces::{Piece, Pieces};

use super::Key;
use super::assembly::Assembly;
use super::contents::entry;

/// A finding that denies a snapshot.
pub(crate) struct Objection {
    pub(crate) resource: Key,
    /// The path to the field. Empty for the whole resource.
    pub(crate) path: String,
    pub(crate) text: String,
    /// The resource that the field refers to, if it is missing.
    pub(crate) missing: Option<Key>,
}

/// The reason why a piece is denied.
pub(super) struct Denial {
    pub(super) text: String,
    /// The changes that caused the finding, if the piece itself has not changed.
    pub(super) causes: Vec<Piece>,
}

impl Assembly {
    /// Holds the pieces of the snapshot `checked` that the checks denied. Returns whether one of them is new.
    pub(crate) fn deny(
        &mut self,
        objections: Vec<Objection>,
        previous: Option<&Snapshot>,
        checked: &Snapshot,
        references: &dyn References,
    ) -> bool {
        let empty = Snapshot::empty();
        let change = Pieces::new(previous.unwrap_or(&empty), checked, references);
        let from_nothing = Pieces::new(&empty, checked, references);
        let mut found = BTreeMap::new();
        for objection in objections {
            let Some(resource) = entry(checked, &objection.resource) else {
                continue;
            };
            let piece = Piece::at(resource, &objection.path);
            let mut denied = match objection.is_duplicate() {
                true => usurpers(&piece, &change),
                false => Vec::new(),
            };
            if denied.is_empty() {
                denied.push((piece.clone(), objection.text_for(&piece)));
            }
            // The checks report only the first reference of a resource to a missing one.
            if let Some((url, name)) = objection
                .missing
                .as_ref()
                .filter(|_| piece.member.is_some())
            {
                let (target, kind) = (Piece::whole(url, name.clone()), url.message_name());
                let kind = kind.rsplit('.').next().unwrap_or(kind);
                let mut others = Piece::members(resource);
                others.retain(|other| from_nothing.new_needs(other).contains(&target));
                let describe = |it: Piece| (format!("{it}: there is no {kind} {name:?}"), it);
                denied.extend(
                    others
                        .into_iter()
                        .map(describe)
                        .map(|(text, it)| (it, text)),
                );
            }
            for (piece, text) in denied {
                let causes = objection.causes(&piece, &change);
                let denial = found.entry(piece).or_insert(Denial {
                    text,
                    causes: Vec::new(),
                });
                denial.causes.extend(causes);
            }
        }
        let mut is_new = false;
        for (piece, denial) in found {
            let new = || {
                is_new = true;
                Denial {
                    text: denial.text,
                    causes: Vec::new(),
                }
            };
            let known = &mut self.denied.entry(piece).or_insert_with(new).causes;
            for cause in denial.causes {
                if !known.contains(&cause) {
                    is_new = true;
                    known.push(cause);
                }
            }
        }
        self.holds = None;
        is_new
    }
}

impl Objection {
    /// Such a finding is at the later one of two claimants, which may be the owner.
    fn is_duplicate(&self) -> bool {
        let field = self.path.split_once("].").map_or("", |(_, field)| field);
        match &self.resource.0 {
            url if *url == ROUTE => field.starts_with("domains["),
            url => *url == LISTENER && field == "filter_chain_match",
        }
    }

    /// The text with the name of the piece instead of its position, which depends on the other tenants.
    fn text_for(&self, piece: &Piece) -> String {
        let position = self.path.split('.').next().unwrap_or_default();
        match self.text.split_once(position) {
            Some((_, rest)) if piece.member.is_some() => format!("{piece}{rest}"),
            _ => self.text.clone(),
        }
    }

    /// An unchanged piece is denied because its target was removed, or because another listener has taken its address.
    fn causes(&self, piece: &Piece, change: &Pieces<'_>) -> Vec<Piece> {
        if change.is_changed(piece) {
            return Vec::new();
        }
        let mut causes = match &self.missing {
            Some((url, name)) => vec![Piece::whole(url, name.clone())],
            None if piece.type_url == LISTENER && piece.member.is_none() => {
                let changed = change.changed(&LISTENER).into_iter().map(|(it, _)| it);
                let mut listeners = Vec::from_iter(changed.filter(|it| it.member.is_none()));
                listeners.push(piece.clone());
                let mut units = change.units(&listeners, |url| *url == LISTENER).into_iter();
                units.find(|unit| unit.contains(piece)).unwrap_or_default()
            }
            None => Vec::new(),
        };
        // A store can omit secrets, so the published version of one may be unknown.
        causes.retain(|cause| change.is_changed(cause) || cause.type_url == SECRET);
        causes
    }
}

/// The claimants that did not have a duplicate domain or match before. The text does not name the owner, who may be another tenant.
fn usurpers(piece: &Piece, change: &Pieces<'_>) -> Vec<(Piece, String)> {
    let describe = |(it, name): (Piece, Option<String>)| {
        let text = match name {
            Some(name) if it.type_url == LISTENER => {
                format!("{it}: another filter chain matches the same connections for {name:?}")
            }
            Some(name) => format!("{it}: another virtual host has the domain {name:?}"),
            None => format!("{it}: another filter chain matches the same connections"),
        };
        (it, text)
    };
    let usurpers = change.usurpers(&piece.resource());
    usurpers.into_iter().map(describe).collect()
}
