//! The source of the resolver, and a record of the resolver's denials.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::{Name, Resource};
use portolan_testkit::fixture;

pub(super) const NAMES: [&str; 3] = ["k", "l", "m"];
/// Aliases sort before and after the names.
pub(super) const ALIASES: [&str; 3] = ["a", "b", "z"];

/// A name or alias, and the name of a resource.
type Link = (Name, Name);

pub(super) struct Catalog {
    revisions: BTreeMap<&'static str, u32>,
    last_revision: u32,
    /// The resource of each alias.
    owners: BTreeMap<&'static str, &'static str>,
    /// The links that an answer has contained.
    answered: BTreeSet<Link>,
    /// The links that an answer has contradicted.
    denied: BTreeSet<Link>,
}

impl Catalog {
    pub(super) fn new() -> Self {
        Self {
            revisions: NAMES.map(|name| (name, 1)).into(),
            last_revision: 1,
            owners: [("a", "k"), ("b", "l"), ("z", "k")].into(),
            answered: BTreeSet::new(),
            denied: BTreeSet::new(),
        }
    }

    pub(super) fn find(&self, requested: &str) -> Option<Resource> {
        let name = self.owners.get(requested).copied().unwrap_or(requested);
        let mut listener = fixture::tcp_listener(name).revision(*self.revisions.get(name)?);
        for alias in self.aliases_of(name) {
            listener = listener.alias(alias);
        }
        Some(listener.on_demand(true).build())
    }

    pub(super) fn aliases_of(&self, name: &str) -> Vec<&'static str> {
        ALIASES
            .into_iter()
            .filter(|alias| self.owners[alias] == name)
            .collect()
    }

    /// Creates or changes a resource. Returns whether it is new.
    pub(super) fn write(&mut self, name: &'static str) -> bool {
        self.last_revision += 1;
        self.revisions.insert(name, self.last_revision).is_none()
    }

    pub(super) fn delete(&mut self, name: &str) {
        self.revisions.remove(name);
    }

    /// Returns the former resource of the alias.
    pub(super) fn move_alias(&mut self, alias: &'static str, to: &'static str) -> &'static str {
        self.owners.insert(alias, to).unwrap_or(to)
    }

    /// Notes an answer that the cache gets.
    pub(super) fn note_answer(&mut self, requested: &Name, found: Option<&Resource>) {
        let subject = found.map_or(requested, Resource::name);
        let aliases = found.map(Resource::aliases).unwrap_or_default();
        for name in NAMES.map(Name::from) {
            let is_possible = name == *requested || ALIASES.contains(&requested.as_str());
            if is_possible && found.is_none_or(|found| *found.name() != name) {
                self.denied.insert((requested.clone(), name));
            }
        }
        for alias in ALIASES.map(Name::from) {
            let link = (alias, subject.clone());
            if aliases.contains(&link.0) {
                self.answered.insert(link);
            } else if self.answered.contains(&link) {
                self.denied.insert(link);
            }
        }
    }

    pub(super) fn has_denied(&self, requested: &str, resource: &str) -> bool {
        self.denied.contains(&(requested.into(), resource.into()))
    }

    /// When the cache has no older answer left, a denial of an existing link no longer justifies a loss.
    pub(super) fn forget_outdated_denials(&mut self) {
        for requested in NAMES.into_iter().chain(ALIASES) {
            if let Some(resource) = self.find(requested) {
                self.denied
                    .remove(&(requested.into(), resource.name().clone()));
            }
        }
    }
}
