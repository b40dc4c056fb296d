//! A source whose configurations have every shape that matters to a store. A type has no resource, one or several, and none, some or
//! all of them have an inline secret.

use std::collections::BTreeMap;

use fastrand::Rng;
use portolan_core::Snapshot;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE};
use portolan_testkit::fixture::{self, Fixture};

use crate::bed::{INLINE_KEY, with};

/// The revision of each resource, by its name. The letter of a name is the type, and the digit is the service.
pub(super) type Revisions = BTreeMap<String, u32>;

/// Listeners, route configurations, clusters, extension configurations and filter chains.
const TYPES: [char; 5] = ['l', 'r', 'c', 'e', 'f'];
const SERVICES: u32 = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct Source {
    pub(super) revisions: Revisions,
    /// The resource that nodes NACK.
    pub(super) invalid: Option<String>,
    pub(super) host: u32,
    /// The number of changes so far, which is also the newest revision.
    pub(super) changes: u32,
    /// The types of which each service has a resource.
    types: Vec<char>,
    /// The names of the resources with an inline secret.
    with_key: Vec<String>,
    /// The number in the name of the SDS secret of the first listener.
    secret: Option<u32>,
    pub(super) has_labels: bool,
}

impl Source {
    pub(super) fn random(random: &mut Rng) -> Self {
        let mut source = Self {
            secret: (random.u8(..3) == 0).then_some(0),
            has_labels: random.u8(..3) == 0,
            ..Self::default()
        };
        for letter in TYPES {
            if matches!(letter, 'l' | 'c') || random.bool() {
                source.types.push(letter);
            }
            let services_with_key = [0, 0, 1, SERVICES][random.usize(..4)];
            for service in 0..services_with_key {
                source.with_key.push(format!("{letter}{service}"));
            }
        }
        for service in 0..random.u32(1..=2) {
            source.add_or_remove(service);
        }
        source
    }

    /// Each change also corrects the invalid resource.
    pub(super) fn change(&mut self, random: &mut Rng, is_invalid: bool) {
        self.changes += 1;
        if let Some(name) = self.invalid.take() {
            self.revisions.insert(name, self.changes);
        }
        let edited = random.choice(self.revisions.keys().cloned());
        let Some(name) = edited.filter(|_| random.u8(..4) > 0) else {
            return self.add_or_remove(random.u32(..SERVICES));
        };
        if name == "l0" && self.secret.is_some() && random.bool() {
            self.secret = Some(self.changes);
        }
        // An invalid filter chain can cost a reconnecting node its chains; see `docs/reference/limits.md`.
        if is_invalid && !name.starts_with('f') {
            self.invalid = Some(name.clone());
        }
        self.revisions.insert(name, self.changes);
    }

    /// Whether a listener needs an SDS secret, or another resource that has an inline secret.
    pub(super) fn has_secret_below_listeners(&self) -> bool {
        let is_needed =
            |name: &String| name.starts_with(['r', 'e', 'f']) && name.starts_with(&self.types[..]);
        self.secret.is_some() || self.with_key.iter().any(is_needed)
    }

    pub(super) fn label(&self) -> String {
        format!("v{}", self.changes)
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let mut resources = Vec::new();
        for (name, revision) in &self.revisions {
            let mut resource = self.resource(name).revision(*revision);
            if self.with_key.contains(name) {
                resource = resource.source(INLINE_KEY);
            }
            if self.invalid.as_ref() == Some(name) {
                resource = resource.bad();
            }
            if let Some(number) = self.secret.filter(|_| name == "l0") {
                resource = resource.uses_secret(format!("s{number}"));
                resources.push(fixture::secret(format!("s{number}")));
            }
            if name.starts_with('c') {
                resources.push(fixture::endpoints(name.as_str(), self.host));
            }
            resources.push(resource);
        }
        let mut snapshot = with(&Snapshot::empty(), resources).edit();
        if self.has_labels {
            for url in [CLUSTER, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE] {
                snapshot.set_label(url, self.label());
            }
        }
        snapshot.build()
    }

    fn add_or_remove(&mut self, service: u32) {
        for letter in &self.types {
            let name = format!("{letter}{service}");
            if self.revisions.remove(&name).is_none() {
                self.revisions.insert(name, self.changes);
            }
        }
    }

    fn resource(&self, name: &str) -> Fixture {
        let (letter, service) = name.split_at(1);
        match letter {
            "r" => fixture::route(name, [format!("c{service}")]),
            "c" => fixture::cluster(name),
            "e" => fixture::extension_config(name),
            "f" => fixture::filter_chain(name),
            _ => self.listener(service),
        }
    }

    fn listener(&self, service: &str) -> Fixture {
        let port = 8000 + service.parse::<u16>().unwrap();
        let mut listener = fixture::tcp_listener(format!("l{service}")).port(port);
        for letter in &self.types {
            let name = format!("{letter}{service}");
            listener = match letter {
                'r' => listener.uses_routes(name),
                'e' => listener.uses_extension(name),
                'f' => listener.uses_chain(name),
                _ => listener,
            };
        }
        listener
    }
}
