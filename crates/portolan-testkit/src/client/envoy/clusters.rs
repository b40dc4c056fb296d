use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::{Name, Resource, TypeUrl};
use portolan_engine::internal::Response;

use super::providers::{Key, Providers, hash};
use crate::client::validator::Validator;
use crate::fixture::{Body, word};

/// The cluster manager: active clusters, warming clusters, and the endpoints that were received for them.
#[derive(Debug, Default)]
pub(super) struct Clusters {
    active: BTreeMap<Name, Cluster>,
    warming: BTreeMap<Name, Warming>,
    /// The newest assignment of each EDS name. A cluster falls back to it after its fetch timeout.
    assignments: BTreeMap<Name, String>,
}

#[derive(Debug)]
struct Cluster {
    body: Box<str>,
    eds_name: Option<Name>,
    endpoints: Option<String>,
    secrets: Vec<Key>,
    /// How long the first health check takes, if it is slow.
    first_check: Option<Duration>,
}

/// A cluster waits for its endpoints, and requests its secrets after them.
#[derive(Debug)]
struct Warming {
    cluster: Cluster,
    /// When it began to wait for endpoints, if it does. Until this is `None`, it requests no secrets and cannot become active.
    since: Option<Duration>,
    /// When its first health check ends, once that has started.
    checked_at: Option<Duration>,
}

impl Warming {
    /// Starts a slow first health check, and returns whether it has ended. A cluster without hosts has nothing to check.
    fn check_health(&mut self, now: Duration) -> bool {
        let Some(first_check) = self.cluster.first_check else {
            return true;
        };
        let endpoints = Body::of(self.cluster.endpoints.as_deref().unwrap_or_default());
        if endpoints.value(word::HOST).is_none() {
            return true;
        }
        let end = now.saturating_add(first_check);
        *self.checked_at.get_or_insert(end) <= now
    }
}

impl Cluster {
    fn new(resource: &Resource) -> Self {
        let body = Body::parse(&resource.body());
        let seconds = body
            .value(word::FIRST_CHECK)
            .and_then(|text| text.parse().ok());
        Self {
            first_check: seconds.map(Duration::from_secs),
            eds_name: body.value(word::EDS).map(Name::from),
            secrets: Key::all_in(&body),
            body: body.into_text().into(),
            endpoints: None,
        }
    }
}

impl Clusters {
    /// Adds or changes a cluster; an unchanged one is left alone. Returns the EDS name of the endpoints that it now
    /// waits for.
    pub(super) fn upsert(&mut self, now: Duration, resource: &Resource) -> Option<Name> {
        let (name, cluster) = (resource.name(), Cluster::new(resource));
        if self.newest(name).is_some_and(|c| c.body == cluster.body) {
            return None;
        }
        let eds_name = cluster.eds_name.clone();
        let since = eds_name.as_ref().map(|_| now);
        let warming = Warming {
            cluster,
            since,
            checked_at: None,
        };
        self.warming.insert(name.clone(), warming);
        eds_name
    }

    pub(super) fn remove(&mut self, name: &Name) {
        self.warming.remove(name);
        self.active.remove(name);
    }

    /// Activates clusters that have their endpoints and secrets, or whose fetch timeout has passed.
    pub(super) fn activate(&mut self, now: Duration, providers: &Providers) {
        let waiting = std::mem::take(&mut self.warming);
        for (name, mut warming) in waiting {
            let has_resources =
                warming.since.is_none() && providers.are_settled(&warming.cluster.secrets);
            if has_resources && warming.check_health(now) {
                self.active.insert(name, warming.cluster);
            } else {
                self.warming.insert(name, warming);
            }
        }
    }

    pub(super) fn names(&self) -> BTreeSet<Name> {
        let names = self.active.keys().chain(self.warming.keys());
        names.cloned().collect()
    }

    /// The EDS names of all clusters, warming ones included.
    pub(super) fn eds_names(&self) -> BTreeSet<Name> {
        let warming = self.warming.values().map(|w| &w.cluster);
        let clusters = self.active.values().chain(warming);
        clusters.filter_map(|c| c.eds_name.clone()).collect()
    }

    /// The providers of secrets that clusters use.
    pub(super) fn uses(&self) -> impl Iterator<Item = &Key> {
        let warming = self.warming.values().filter(|w| w.since.is_none());
        let clusters = self.active.values().chain(warming.map(|w| &w.cluster));
        clusters.flat_map(|cluster| &cluster.secrets)
    }

    /// Drops assignments that no cluster uses.
    pub(super) fn retain_assignments(&mut self, used: &BTreeSet<Name>) {
        self.assignments.retain(|name, _| used.contains(name));
    }

    /// Applies the load assignments of a response, up to the first that is rejected. After a rejection no cluster waits
    /// any more.
    pub(super) fn assign(
        &mut self,
        response: &Response,
        validator: &Validator,
    ) -> Result<(), String> {
        let used = self.eds_names();
        let resources = response.resources.iter();
        let mut resources: Vec<_> = resources.filter(|r| used.contains(r.name())).collect();
        resources.sort_by_key(|resource| hash(resource.name().as_str()));
        for resource in resources {
            if validator.rejects(resource) {
                self.end_waits(|_| true);
                return Err(format!("cannot apply {}", resource.name()));
            }
            self.assign_one(resource);
        }
        for name in &response.removed {
            self.unassign(name);
        }
        Ok(())
    }

    fn assign_one(&mut self, resource: &Resource) {
        let endpoints = Body::parse(&resource.body()).into_text();
        let name = resource.name();
        self.assignments.insert(name.clone(), endpoints.clone());
        let uses = |cluster: &Cluster| cluster.eds_name.as_ref() == Some(name);
        self.end_waits(uses);
        let warming = self.warming.values_mut().map(|w| &mut w.cluster);
        let clusters = self.active.values_mut().chain(warming);
        for cluster in clusters.filter(|c| uses(c)) {
            cluster.endpoints = Some(endpoints.clone());
        }
    }

    /// The server reported that an assignment does not exist: a warming cluster becomes active without endpoints, an
    /// active one keeps its endpoints.
    fn unassign(&mut self, name: &Name) {
        self.assignments.remove(name);
        self.end_waits(|cluster| cluster.eds_name.as_ref() == Some(name));
    }

    /// Activates clusters whose fetch timeout has passed, with the endpoints that they had before. Returns their
    /// number.
    pub(super) fn expire(&mut self, now: Duration, timeout: Duration) -> usize {
        let mut late = 0;
        for Warming { cluster, since, .. } in self.warming.values_mut() {
            if since.take_if(|since| *since + timeout <= now).is_some() {
                let name = cluster.eds_name.as_ref();
                cluster.endpoints = name.and_then(|name| self.assignments.get(name).cloned());
                late += 1;
            }
        }
        late
    }

    pub(super) fn deadline(&self, timeout: Duration) -> Option<Duration> {
        let waits = self.warming.values().filter_map(|w| w.since);
        waits.map(|since| since + timeout).min()
    }

    /// When the next of the running first health checks ends.
    pub(super) fn next_health_check(&self) -> Option<Duration> {
        self.warming
            .values()
            .filter_map(|warming| warming.checked_at)
            .min()
    }

    pub(super) fn is_warming(&self) -> bool {
        !self.warming.is_empty()
    }

    pub(super) fn warming(&self) -> Vec<Name> {
        self.warming.keys().cloned().collect()
    }

    pub(super) fn active(&self) -> BTreeMap<Name, String> {
        let active = self.active.iter();
        active
            .map(|(n, c)| (n.clone(), c.body.to_string()))
            .collect()
    }

    pub(super) fn endpoints(&self, cluster: &str) -> Option<&str> {
        self.active.get(cluster)?.endpoints.as_deref()
    }

    /// Secrets to which active clusters refer and which Envoy does not have.
    pub(super) fn missing(&self, providers: &Providers) -> Vec<(TypeUrl, Name)> {
        let secrets = self.active.values().map(|cluster| &cluster.secrets);
        secrets.flat_map(|keys| providers.missing(keys)).collect()
    }

    fn newest(&self, name: &Name) -> Option<&Cluster> {
        let warming = self.warming.get(name).map(|w| &w.cluster);
        warming.or_else(|| self.active.get(name))
    }

    /// Ends waits for endpoints. These clusters continue without any.
    fn end_waits(&mut self, ends: impl Fn(&Cluster) -> bool) {
        for Warming { cluster, since, .. } in self.warming.values_mut() {
            if ends(cluster) && since.take().is_some() {
                cluster.endpoints = None;
            }
        }
    }
}
