//! A client of the model test, and the judge of its resources.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::LISTENER;
use portolan_core::{Name, Resource};
use portolan_engine::ClientFeatures;
use portolan_testkit::{Pair, PlainClient, Setup};

use super::catalog::{Catalog, NAMES};
use super::plane::Plane;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Subscribes again after a reconnect, as Envoy does.
    Delta,
    /// Only claims its names and aliases after a reconnect, as ztunnel does.
    Claiming,
    /// Deletes each listener that a response omits, as gRPC does.
    Sotw,
}

pub(super) struct Subscriber {
    kind: Kind,
    pub(super) pair: Pair<PlainClient>,
    names: BTreeSet<&'static str>,
    /// The resources that the client has only by an alias of an earlier stream. The server cannot know that alias, and may not
    /// report that it has left the resource.
    unattributed: BTreeSet<Name>,
}

impl Subscriber {
    pub(super) fn new(kind: Kind, plane: &Plane) -> Self {
        let setup = Setup::default()
            .with_features(|node| ClientFeatures::of(node).with_legacy_wildcard(false));
        let (client, setup) = match kind {
            Kind::Delta => (PlainClient::delta(), setup),
            Kind::Sotw => (PlainClient::sotw(), setup),
            Kind::Claiming => {
                let setup = setup.with_features(|node| {
                    ClientFeatures::of(node)
                        .with_legacy_wildcard(false)
                        .with_claims_as_subscriptions(true)
                });
                (PlainClient::delta(), setup)
            }
        };
        Self {
            kind,
            pair: Pair::open(client, &plane.reader, setup),
            names: BTreeSet::new(),
            unattributed: BTreeSet::new(),
        }
    }

    pub(super) fn subscribe(&mut self, name: &'static str) {
        if self.kind != Kind::Sotw {
            self.names.insert(name);
            self.pair.client.subscribe(&LISTENER, [name]);
        } else if NAMES.contains(&name) {
            self.names.insert(name);
            self.pair.client.subscribe(&LISTENER, self.names.clone());
        }
    }

    pub(super) fn unsubscribe(&mut self, name: &str) {
        if !self.names.remove(name) {
            return;
        }
        if self.kind == Kind::Sotw {
            self.pair.client.subscribe(&LISTENER, self.names.clone());
        } else {
            self.pair.client.unsubscribe(&LISTENER, [name]);
        }
        let mut unused = self.resources();
        // The server re-sends the resource of this name if an alias still matches it.
        unused.retain(|own, resource| own.as_str() == name || self.names_of(resource).is_empty());
        self.pair
            .client
            .drop_resources(&LISTENER, |name| unused.contains_key(name));
    }

    pub(super) fn reconnect(&mut self, plane: &Plane) {
        self.pair.connect_to(&plane.reader);
        let resources = self.resources();
        let mut claims = BTreeMap::new();
        for (name, resource) in &resources {
            claims.insert(name.as_str(), resource.version().as_str());
        }
        let client = &mut self.pair.client;
        match self.kind {
            Kind::Sotw => client.subscribe(&LISTENER, self.names.clone()),
            Kind::Delta => {
                client.resume(&LISTENER, self.names.clone(), claims);
                self.unattributed = resources.into_keys().collect();
                self.unattributed
                    .retain(|name| !self.names.contains(name.as_str()));
            }
            Kind::Claiming => {
                self.names
                    .extend(NAMES.into_iter().filter(|name| claims.contains_key(name)));
                for name in &self.names {
                    claims.entry(name).or_default();
                }
                client.resume(&LISTENER, [], claims);
            }
        }
    }

    /// Exchanges all messages, and requires a denial of the resolver for each loss.
    pub(super) fn drive(&mut self, catalog: &Catalog) {
        let before = self.resources();
        let seen = self.pair.client.received().len();
        self.pair.drive();
        let mut lost = BTreeSet::new();
        for response in &self.pair.client.received()[seen..] {
            lost.extend(&response.removed);
            for resource in response.resources.iter() {
                self.unattributed.remove(resource.name());
                let is_alias_removed = resource
                    .aliases()
                    .iter()
                    .any(|alias| response.removed.contains(alias));
                self.require(
                    !is_alias_removed,
                    "got a removal of an alias of",
                    resource.name(),
                );
            }
        }
        let after = self.resources();
        lost.extend(before.keys().filter(|name| !after.contains_key(*name)));
        for name in lost {
            if let Some(resource) = before.get(name) {
                for requested in self.names_of(resource) {
                    self.require(catalog.has_denied(requested, name), "lost", name);
                }
            } else if self.names.contains(name.as_str()) {
                let is_denied = NAMES
                    .iter()
                    .any(|resource| catalog.has_denied(name, resource));
                self.require(is_denied, "got a removal of", name);
            }
        }
    }

    /// Requires that the client has the newest answer for each of its names, and nothing else.
    pub(super) fn check_at_rest(&self, catalog: &Catalog) {
        let resources = self.resources();
        let mut expected = BTreeSet::new();
        for newest in self.names.iter().filter_map(|name| catalog.find(name)) {
            let version = resources.get(newest.name()).map(Resource::version);
            self.require(
                version == Some(newest.version()),
                "lacks the newest",
                newest.name(),
            );
            expected.insert(newest.name().clone());
        }
        for name in resources.keys() {
            let may_have = expected.contains(name) || self.unattributed.contains(name);
            self.require(may_have, "still has", name);
        }
    }

    fn resources(&self) -> BTreeMap<Name, Resource> {
        self.pair.client.resources(&LISTENER)
    }

    /// The subscribed names that match a resource.
    fn names_of(&self, resource: &Resource) -> Vec<&'static str> {
        let all = resource.aliases().iter().chain([resource.name()]);
        all.filter_map(|name| self.names.get(name.as_str()).copied())
            .collect()
    }

    fn require(&self, holds: bool, fault: &str, name: &Name) {
        let lines = self.pair.transcript().lines();
        assert!(
            holds,
            "the {:?} client {fault} {name}:\n{}",
            self.kind,
            lines.join("\n")
        );
    }
}
