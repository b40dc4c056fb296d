//! Resources that Envoy discovers for its listeners and clusters: one provider per name and `ConfigSource`.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::time::Duration;

use portolan_core::internal::fnv64;
use portolan_core::well_known::{EXTENSION_CONFIG, FILTER_CHAIN, ROUTE, SCOPED_ROUTE, SECRET};
use portolan_core::{Name, Resource, TypeUrl};
use portolan_engine::Variant;
use portolan_engine::internal::Response;

use super::EnvoyMux;
use crate::client::validator::Validator;
use crate::fixture::{Body, word};

/// The name under which the provider of scoped routes subscribes to all of them.
const ALL: &str = "*";

/// Which provider a listener or cluster uses. Keys are ordered by a hash, as Envoy's subscriptions are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    hash: u64,
    type_url: TypeUrl,
    name: Name,
    source: Box<str>,
}

impl Key {
    fn new(type_url: TypeUrl, name: &str, source: &str) -> Self {
        let hash = hash(name) ^ hash(source).rotate_left(1);
        Self {
            hash,
            type_url,
            name: name.into(),
            source: source.into(),
        }
    }

    /// The providers that a resource uses. Envoy keeps filter chains by name alone.
    pub(super) fn all_in(body: &Body) -> Vec<Self> {
        let source = body.value(word::SOURCE).unwrap_or_default();
        let route_source = body.value(word::ROUTE_SOURCE).unwrap_or_default();
        let of = |key, type_url: TypeUrl, source| {
            let names = body.values(key);
            names.map(move |name| Self::new(type_url.clone(), name, source))
        };
        of(word::RDS, ROUTE, route_source)
            .chain(of(word::FCDS, FILTER_CHAIN, ""))
            .chain(of(word::SDS, SECRET, source))
            .chain(of(word::ECDS, EXTENSION_CONFIG, source))
            .chain(of(word::SCOPES, SCOPED_ROUTE, source))
            .collect()
    }
}

/// The order in which Envoy applies resources depends on their names in a way that a server cannot foresee.
pub(super) fn hash(name: &str) -> u64 {
    fnv64(name.bytes())
}

#[derive(Debug)]
struct Provider {
    /// At most one, except for scoped routes.
    resources: BTreeMap<Name, String>,
    since: Duration,
    /// No listener or cluster waits for it any more, with or without a resource.
    settled: bool,
    /// Unified mux: the previous response had its resource.
    was_found: bool,
}

impl Provider {
    fn new(since: Duration) -> Self {
        Self {
            resources: BTreeMap::new(),
            since,
            settled: false,
            was_found: false,
        }
    }

    /// Applies its resource of a response.
    fn apply(
        &mut self,
        key: &Key,
        kind: EnvoyMux,
        response: &Response,
        validator: &Validator,
    ) -> Applied {
        let found = response.resources.iter().find(|r| *r.name() == key.name);
        if let Some(resource) = found {
            self.was_found = true;
            if validator.rejects(resource) {
                return Err(format!("cannot apply {}", key.name));
            }
            self.insert(resource);
        } else if kind == EnvoyMux::Unified && self.was_found {
            self.was_found = false;
            if key.type_url == FILTER_CHAIN {
                self.withdraw(key);
            } else if key.type_url != ROUTE {
                return Err(format!("Missing {}", key.name));
            }
        } else if response.removed.contains(&key.name) {
            self.withdraw(key);
        }
        Ok(())
    }

    /// Applies all scoped routes of a response, or rejects them all.
    fn apply_scopes(
        &mut self,
        kind: EnvoyMux,
        response: &Response,
        validator: &Validator,
    ) -> Applied {
        if let Some(bad) = response.resources.iter().find(|r| validator.rejects(r)) {
            return Err(format!("cannot apply {}", bad.name()));
        }
        match kind.variant() {
            Variant::Sotw => self.resources.clear(),
            _ => self.resources.retain(|n, _| !response.removed.contains(n)),
        }
        response.resources.iter().for_each(|r| self.insert(r));
        self.settled = true;
        Ok(())
    }

    fn insert(&mut self, resource: &Resource) {
        let text = Body::parse(&resource.body()).into_text();
        self.resources.insert(resource.name().clone(), text);
        self.settled = true;
    }

    /// The server removed the resource. Route configurations and secrets that are in use stay.
    fn withdraw(&mut self, key: &Key) {
        if [EXTENSION_CONFIG, FILTER_CHAIN].contains(&key.type_url) {
            self.resources.clear();
        }
        self.settled |= key.type_url != ROUTE;
    }

    /// The route configurations of the scoped routes, or of the filter chain.
    fn routes(&self) -> impl Iterator<Item = Key> {
        let scopes = self.resources.values();
        scopes.flat_map(|scope| Key::all_in(&Body::of(scope)))
    }
}

/// The error of the NACK, if the response is rejected.
type Applied = Result<(), String>;

/// All providers in use.
#[derive(Debug, Default)]
pub(super) struct Providers(BTreeMap<Key, Provider>);

impl Providers {
    /// Keeps these providers, and those of the route configurations of scoped routes among them. Returns the types
    /// whose providers were created or removed.
    pub(super) fn keep(&mut self, now: Duration, used: &[Key]) -> BTreeSet<TypeUrl> {
        let used: BTreeSet<_> = self.with_routes(used).into_iter().collect();
        let mut changed = BTreeSet::new();
        self.0.retain(|key, _| {
            let is_used = used.contains(key);
            if !is_used {
                changed.insert(key.type_url.clone());
            }
            is_used
        });
        for key in used {
            let type_url = key.type_url.clone();
            if let Entry::Vacant(place) = self.0.entry(key) {
                place.insert(Provider::new(now));
                changed.insert(type_url);
            }
        }
        changed
    }

    /// Applies a response provider by provider, up to the first that rejects it. After a rejection no provider waits
    /// any more.
    pub(super) fn apply(
        &mut self,
        kind: EnvoyMux,
        response: &Response,
        validator: &Validator,
    ) -> Applied {
        let of_type = |key: &Key| key.type_url == response.type_url;
        let mut all = self.0.iter_mut().filter(|(key, _)| of_type(key));
        let applied = all.try_for_each(|(key, provider)| match key.type_url == SCOPED_ROUTE {
            true => provider.apply_scopes(kind, response, validator),
            false => provider.apply(key, kind, response, validator),
        });
        if applied.is_err() {
            let all = self.0.iter_mut().filter(|(key, _)| of_type(key));
            all.for_each(|(_, provider)| provider.settled = true);
        }
        applied
    }

    /// Ends the waits whose fetch timeout has passed. Returns their number.
    pub(super) fn expire(&mut self, now: Duration, timeout: Duration) -> usize {
        let waiting = self.0.values_mut().filter(|provider| !provider.settled);
        let late = waiting.filter(|provider| provider.since + timeout <= now);
        late.map(|provider| provider.settled = true).count()
    }

    pub(super) fn deadline(&self, timeout: Duration) -> Option<Duration> {
        let waiting = self.0.values().filter(|provider| !provider.settled);
        waiting.map(|provider| provider.since + timeout).min()
    }

    /// Whether a listener or cluster with these references need not wait.
    pub(super) fn are_settled(&self, used: &[Key]) -> bool {
        let is_settled = |key: &Key| self.0.get(key).is_some_and(|provider| provider.settled);
        self.with_routes(used).iter().all(is_settled)
    }

    /// Referenced resources that Envoy does not have. It fails requests that need them.
    pub(super) fn missing(&self, used: &[Key]) -> Vec<(TypeUrl, Name)> {
        let all = self.with_routes(used).into_iter();
        let is_missing = |key: &Key| self.0.get(key).is_none_or(|p| p.resources.is_empty());
        all.filter(is_missing)
            .map(|k| (k.type_url, k.name))
            .collect()
    }

    /// The names to subscribe to. An empty set subscribes to all scoped routes.
    pub(super) fn names(&self, type_url: &TypeUrl) -> BTreeSet<Name> {
        let keys = self.0.keys().filter(|key| key.type_url == *type_url);
        let named = keys.filter(|key| key.name.as_str() != ALL);
        named.map(|key| key.name.clone()).collect()
    }

    /// The resources of a type, once for each provider.
    pub(super) fn resources(&self, type_url: &TypeUrl) -> Vec<(Name, String)> {
        let all = self.0.iter().filter(|(key, _)| key.type_url == *type_url);
        let all = all.flat_map(|(_, provider)| &provider.resources);
        all.map(|(name, text)| (name.clone(), text.clone()))
            .collect()
    }

    /// These, and the route configurations of the scoped routes and filter chains among them.
    fn with_routes(&self, used: &[Key]) -> Vec<Key> {
        let has_routes = |key: &&Key| [SCOPED_ROUTE, FILTER_CHAIN].contains(&key.type_url);
        let scopes = used.iter().filter(has_routes);
        let scopes = scopes.filter_map(|key| self.0.get(key));
        let routes = scopes.flat_map(Provider::routes);
        used.iter().cloned().chain(routes).collect()
    }
}
