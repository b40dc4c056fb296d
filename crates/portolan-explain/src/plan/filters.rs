//! The differences between the filters that one request meets on both sides.

use crate::Explanation;
use crate::model::digest;
use crate::model::filter_use::{FilterUse, Role};

/// The filters of both sides, in their order. A renamed filter has its new name on both.
pub(super) struct FilterLists {
    old: Vec<FilterUse>,
    new: Vec<FilterUse>,
    /// The new names of the renamed ones.
    renamed: Vec<String>,
}

impl FilterLists {
    pub(super) fn new(old: &Explanation, new: &Explanation) -> Self {
        let new: Vec<_> = new.all_filters().cloned().collect();
        let mut old: Vec<_> = old.all_filters().cloned().collect();
        let renamed = give_new_names(&mut old, &new);
        Self { old, new, renamed }
    }

    pub(super) fn renamed(&self) -> &[String] {
        &self.renamed
    }

    /// The names of the filters that guard less often than before. Istio gives several filters one name, so their number counts.
    pub(super) fn lost(&self) -> Vec<&str> {
        let mut names = surplus(&self.old, &self.new, Role::Guards);
        for name in surplus(&self.old, &self.new, Role::GuardsSome) {
            add_once(&mut names, name);
        }
        names
    }

    pub(super) fn added(&self) -> Vec<&str> {
        surplus(&self.new, &self.old, Role::Guards)
    }

    /// The guards that skip some requests, and may now skip others.
    pub(super) fn with_other_condition(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for (old, new) in pairs(&guards(&self.old), &guards(&self.new)) {
            if let (Some(old), Some(new)) = (old, new)
                && new.condition.is_some()
                && new.condition != old.condition
            {
                add_once(&mut names, &new.name);
            }
        }
        names
    }

    /// The changed configuration or order of the filters that guard the request.
    pub(super) fn edit_of_guards(&self) -> Option<String> {
        describe_edit(&guards(&self.old), &guards(&self.new))
    }

    /// The same for all filters, also those that are off.
    pub(super) fn edit_of_any(&self) -> Option<String> {
        describe_edit(&Vec::from_iter(&self.old), &Vec::from_iter(&self.new))
    }

    /// A digest for each edit. It is equal for all requests that meet this edit.
    pub(super) fn edits(&self) -> Vec<u64> {
        let mut edits = Vec::new();
        for (old, new) in pairs(&Vec::from_iter(&self.old), &Vec::from_iter(&self.new)) {
            let name = old.or(new).map(|filter| &filter.name);
            let configs = [old, new].map(|side| side.map(|filter| filter.config));
            if configs[0] != configs[1] {
                edits.push(digest(&(name, configs)));
            }
            if let (Some(old), Some(new)) = (old, new)
                && old.overrides != new.overrides
            {
                edits.push(digest(&(name, old.overrides, new.overrides)));
            }
        }
        let orders = [&self.old, &self.new]
            .map(|side| Vec::from_iter(side.iter().map(|filter| &filter.name)));
        if orders[0] != orders[1] {
            edits.push(digest(&orders));
        }
        edits
    }

    /// The same without the edits of overrides.
    pub(super) fn edits_of_listener(mut self) -> Vec<u64> {
        for filter in self.old.iter_mut().chain(&mut self.new) {
            filter.overrides = 0;
        }
        self.edits()
    }
}

fn guards(filters: &[FilterUse]) -> Vec<&FilterUse> {
    let all = filters.iter();
    all.filter(|filter| filter.role >= Role::GuardsSome)
        .collect()
}

/// The names that `these` have more often than `others`, with at least this role.
fn surplus<'f>(these: &'f [FilterUse], others: &[FilterUse], least: Role) -> Vec<&'f str> {
    let count = |filters: &[FilterUse], name: &str| {
        let named = filters.iter().filter(|filter| filter.name == name);
        named.filter(|filter| filter.role >= least).count()
    };
    let mut names = Vec::new();
    for filter in these {
        if count(these, &filter.name) > count(others, &filter.name) {
            add_once(&mut names, &filter.name);
        }
    }
    names
}

/// Pairs the filters by name, and those of one name in their order.
fn pairs<'f>(
    old: &[&'f FilterUse],
    new: &[&'f FilterUse],
) -> Vec<(Option<&'f FilterUse>, Option<&'f FilterUse>)> {
    let mut unpaired = new.to_vec();
    let mut pairs = Vec::new();
    for &filter in old {
        let position = unpaired.iter().position(|other| other.name == filter.name);
        pairs.push((Some(filter), position.map(|at| unpaired.remove(at))));
    }
    for filter in unpaired {
        pairs.push((None, Some(filter)));
    }
    pairs
}

fn describe_edit(old: &[&FilterUse], new: &[&FilterUse]) -> Option<String> {
    let mut names = Vec::new();
    for (before, after) in pairs(old, new) {
        let content = |side: Option<&FilterUse>| side.map(|own| (own.config, own.overrides));
        if content(before) != content(after) {
            add_once(&mut names, &before.or(after)?.name);
        }
    }
    if !names.is_empty() {
        return Some(format!("another configuration of {}", names.join(", ")));
    }
    let mut by_position = old.iter().zip(new);
    if by_position.any(|(before, after)| before.name != after.name) {
        return Some("another order of the filters".to_owned());
    }
    None
}

/// Gives each renamed filter its new name, and returns these. A filter is renamed if its name ends, and a new name has the
/// same configuration.
fn give_new_names(old: &mut [FilterUse], new: &[FilterUse]) -> Vec<String> {
    let mut renamed = Vec::new();
    for added in new {
        if has_name(old, &added.name) {
            continue;
        }
        let is_predecessor = |filter: &&mut FilterUse| {
            (filter.config, filter.overrides) == (added.config, added.overrides)
                && !has_name(new, &filter.name)
        };
        if let Some(predecessor) = old.iter_mut().find(is_predecessor) {
            predecessor.name.clone_from(&added.name);
            renamed.push(added.name.clone());
        }
    }
    renamed
}

fn has_name(filters: &[FilterUse], name: &str) -> bool {
    filters.iter().any(|filter| filter.name == name)
}

fn add_once<'n>(names: &mut Vec<&'n str>, name: &'n str) {
    if !names.contains(&name) {
        names.push(name);
    }
}
