//! Divides the change of a request that meets several edits.
//!
//! Say a commit adds a filter to the listener, and a timeout to one route. The change of that route has only the worse kind,
//! `filter_added`. Its two aspects let the route count for the filter, and give the timeout an entry of its own. No aspect is
//! worse than the whole change.

use super::filters::FilterLists;
use super::inputs::change_of_inputs;
use super::{RequestChange, RequestChangeKind as Kind};
use crate::Explanation;

/// The ends of the names of the settings that many routes share.
const SHARED_LEVELS: [&str; 2] = [" of the virtual host", " of the route configuration"];

pub(super) fn aspects(change: &RequestChange) -> Vec<RequestChange> {
    let [old, new] = change.sides().map(Explanation::assumed);
    let filters = FilterLists::new(old, new);
    let is_same_route = old.inputs.route_match.is_some()
        && old.inputs.route_match == new.inputs.route_match
        && old.outcome == new.outcome;
    // The kind then comes from a filter and its input together.
    let is_of_input =
        change_of_inputs([old, new], &filters).is_some_and(|input| input.kind == change.kind);
    let is_bare = change.kind == Kind::Settings && change.settings.is_empty();
    if !is_same_route || is_of_input || is_bare {
        return vec![change.clone()];
    }
    let aspect = |kind, effect, settings| {
        let mut aspect = change.clone();
        aspect.kind = kind;
        aspect.effect = effect;
        aspect.settings = settings;
        if !matches!(
            kind,
            Kind::FilterLost | Kind::Unknown | Kind::FilterAdded | Kind::FilterConfig
        ) {
            aspect.filter_edits.clear();
        }
        aspect
    };
    let [mut of_route, of_host, of_table] = by_level(&change.settings);
    let added = filters.added().join(", ");
    let mut all = Vec::new();
    match change.kind {
        Kind::Settings => {}
        Kind::FilterLost | Kind::Unknown => {
            all.push(aspect(change.kind, change.effect.clone(), Vec::new()));
            if !added.is_empty() {
                let mut addition = aspect(
                    Kind::FilterAdded,
                    format!("{new}, now with {added}"),
                    Vec::new(),
                );
                addition.filter_edits = filters.edits_of_listener();
                all.push(addition);
            }
        }
        Kind::FilterAdded | Kind::FilterConfig => {
            all.push(aspect(change.kind, change.effect.clone(), Vec::new()));
            if old.shares != new.shares {
                all.push(aspect(Kind::Weights, format!("{old} → {new}"), Vec::new()));
            }
        }
        kind => {
            all.push(aspect(
                kind,
                change.effect.clone(),
                std::mem::take(&mut of_route),
            ));
            if !added.is_empty() {
                all.push(aspect(
                    Kind::FilterAdded,
                    format!("{new}, now with {added}"),
                    Vec::new(),
                ));
            } else if let Some(edit) = filters.edit_of_any() {
                all.push(aspect(
                    Kind::FilterConfig,
                    format!("{new}, with {edit}"),
                    Vec::new(),
                ));
            }
        }
    }
    for names in [of_route, of_host, of_table] {
        if !names.is_empty() {
            let effect = format!("{new}, with other settings: {}", names.join(", "));
            all.push(aspect(Kind::Settings, effect, names));
        }
    }
    all.retain(|own| own.kind >= change.kind);
    all
}

/// The settings of the route, of its virtual host, and of its route configuration.
fn by_level(settings: &[&'static str]) -> [Vec<&'static str>; 3] {
    let mut levels = [Vec::new(), Vec::new(), Vec::new()];
    for &name in settings {
        let shared = SHARED_LEVELS.iter().position(|end| name.ends_with(end));
        levels[shared.map_or(0, |at| at + 1)].push(name);
    }
    levels
}
