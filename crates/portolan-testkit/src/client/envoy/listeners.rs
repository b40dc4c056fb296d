use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::{Name, Resource, TypeUrl};

use super::providers::{Key, Providers};
use crate::fixture::{Body, word};

/// The listener manager: active listeners, and listeners that wait for resources to which they refer.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    active: BTreeMap<Name, Listener>,
    warming: BTreeMap<Name, Listener>,
    /// Providers that connections of a replaced listener still use, and until when.
    draining: Vec<(Duration, Vec<Key>)>,
}

#[derive(Debug)]
struct Listener {
    body: Box<str>,
    uses: Vec<Key>,
}

impl Listener {
    fn new(resource: &Resource) -> Self {
        let body = Body::parse(&resource.body());
        Self {
            uses: Key::all_in(&body),
            body: body.into_text().into(),
        }
    }
}

impl Listeners {
    /// Adds or changes a listener; an unchanged one is left alone.
    pub(super) fn upsert(&mut self, resource: &Resource) {
        let (name, listener) = (resource.name(), Listener::new(resource));
        let newest = self.warming.get(name).or_else(|| self.active.get(name));
        if newest.is_none_or(|newest| newest.body != listener.body) {
            self.warming.insert(name.clone(), listener);
        }
    }

    /// Whether a listener that is not among the `updated` ones has the port of this one.
    pub(super) fn is_port_taken(&self, resource: &Resource, updated: &[&Resource]) -> bool {
        let own = Body::parse(&resource.body());
        let Some(port) = own.value(word::PORT) else {
            return false;
        };
        let active = self
            .active
            .iter()
            .filter(|(name, _)| !self.warming.contains_key(*name));
        active.chain(&self.warming).any(|(name, other)| {
            Body::of(&other.body).value(word::PORT) == Some(port)
                && updated.iter().all(|resource| resource.name() != name)
        })
    }

    /// Removes a listener, whose connections end at `drained`.
    pub(super) fn remove(&mut self, drained: Duration, name: &Name) {
        self.warming.remove(name);
        if let Some(old) = self.active.remove(name) {
            self.drain(drained, old.uses);
        }
    }

    /// Activates listeners that need not wait any more. The connections of the listeners that they replace end at
    /// `drained`.
    pub(super) fn activate(&mut self, drained: Duration, providers: &Providers) {
        let waiting = std::mem::take(&mut self.warming);
        for (name, listener) in waiting {
            if !providers.are_settled(&listener.uses) {
                self.warming.insert(name, listener);
                continue;
            }
            let uses = listener.uses.clone();
            if let Some(mut old) = self.active.insert(name, listener) {
                old.uses.retain(|key| !uses.contains(key));
                self.drain(drained, old.uses);
            }
        }
    }

    fn drain(&mut self, drained: Duration, uses: Vec<Key>) {
        if !uses.is_empty() {
            self.draining.push((drained, uses));
        }
    }

    /// Ends the connections whose drain time has passed.
    pub(super) fn expire(&mut self, now: Duration) {
        self.draining.retain(|(until, _)| *until > now);
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.draining.iter().map(|(until, _)| *until).min()
    }

    pub(super) fn names(&self) -> BTreeSet<Name> {
        let names = self.active.keys().chain(self.warming.keys());
        names.cloned().collect()
    }

    /// The providers that listeners or their connections use.
    pub(super) fn uses(&self) -> impl Iterator<Item = &Key> {
        let listeners = self.active.values().chain(self.warming.values());
        let draining = self.draining.iter().flat_map(|(_, uses)| uses);
        listeners.flat_map(|l| &l.uses).chain(draining)
    }

    pub(super) fn warming(&self) -> Vec<Name> {
        self.warming.keys().cloned().collect()
    }

    pub(super) fn active(&self) -> BTreeMap<Name, String> {
        let active = self.active.iter();
        active
            .map(|(n, l)| (n.clone(), l.body.to_string()))
            .collect()
    }

    /// Resources to which active listeners refer and which Envoy does not have.
    pub(super) fn missing(&self, providers: &Providers) -> Vec<(TypeUrl, Name)> {
        let uses = self.active.values().map(|listener| &listener.uses);
        uses.flat_map(|uses| providers.missing(uses)).collect()
    }
}
