//! Envoy 1.40: how it applies responses, and the requests that it sends.

mod clusters;
mod listeners;
mod mux_kind;
mod providers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Name, Resource, TypeUrl};
use portolan_engine::internal::{Request, Response};
use portolan_engine::{ErrorDetail, Variant};

use self::clusters::Clusters;
use self::listeners::Listeners;
pub use self::mux_kind::EnvoyMux;
use self::providers::Providers;
use super::Client;
use super::mux::Mux;
use super::validator::{Validator, is_garbled};

/// The status code of Envoy's NACKs.
const INTERNAL: i32 = 13;

/// A client that behaves as Envoy 1.40 does on an aggregated stream, for [fixtures](crate::fixture) of clusters,
/// endpoints, listeners, filter chains, routes, scoped routes, secrets and extension configurations.
///
/// - **Order**: it requests clusters first, then the endpoints of its clusters. When the clusters are warm, it requests
///   listeners, then the resources to which the listeners refer. A cluster's secrets follow its endpoints.
/// - **Warming**: a new or changed cluster warms until endpoints arrive after it, until the server reports them as
///   missing, or for 15 s. While a cluster warms, Envoy neither ACKs nor NACKs clusters; then it answers the newest
///   response (SotW) or all (delta). A listener warms until its resources arrive, or for 15 s each. Then it is active
///   and fails requests for [missing](Self::missing) resources.
/// - **NACKs**: of a rejected response of clusters or listeners it applies the good resources. Any other response ends
///   at its first bad resource, in an order that depends on names, and nothing waits for that type any more. If a
///   resource cannot be decoded, no resource of its response is applied. In delta, resources of a rejected response do
///   not count as accepted.
/// - **Late NACKs**: if the legacy SotW mux rejects clusters while one warms, and then accepts a later response, its answer
///   has the nonce and the version of the later response, and the error of the rejected one.
/// - **`ConfigSource`**: secrets, extension configurations and scoped routes are kept by name and `ConfigSource`. A
///   reference through [another one](crate::fixture::Fixture::source) waits until the server sends the resource again,
///   and causes no request, or an equal one.
/// - **Unified mux**: in SotW, a response without a secret or an extension configuration that the previous one held is
///   rejected. A filter chain that a response leaves out is deleted.
/// - **Unknown clusters**: it rejects a resource that [validates](crate::fixture::Fixture::validates_clusters) its clusters, unless
///   each of them is active or warming.
/// - **Ports**: it rejects a listener with the [port](crate::fixture::Fixture::port) of another.
/// - **Removals**: it keeps endpoints and routes that the server removes while they are in use.
/// - **Reconnects**: it requests everything again, in delta with the accepted versions, but clusters only when none of
///   them warms.
///
/// # Panics
/// If it receives an encoded Envoy message instead of a fixture. It cannot read the references in such a message, so it would
/// skip warming and requests that a real Envoy does not skip. To test a translator, use `portolan::testing` or a real Envoy.
///
/// # Example
/// ```
/// use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, TestSource, fixture};
///
/// let source = TestSource::new();
/// source.put([fixture::cluster("a"), fixture::endpoints("a", "10.0.0.1")]);
/// let mut pair = Pair::new(EnvoyClient::new(EnvoyMux::Delta), &source);
/// pair.drive();
/// assert_eq!(pair.client.endpoints("a"), Some("host=10.0.0.1"));
///
/// // A changed cluster needs its endpoints again. They come, or it would warm for 15 s.
/// source.put([fixture::cluster("a").revision(2)]);
/// pair.drive();
/// assert!(pair.client.warming_clusters().is_empty());
/// ```
#[derive(Debug)]
pub struct EnvoyClient {
    kind: EnvoyMux,
    mux: Mux,
    validator: Validator,
    clusters: Clusters,
    listeners: Listeners,
    providers: Providers,
    fetch_timeout: Duration,
    drain_time: Duration,
    /// When the wait of listeners for the first clusters ends. `None` after that wait.
    clusters_due: Option<Duration>,
    fetch_timeouts: usize,
    names_errors: bool,
}

impl EnvoyClient {
    /// An Envoy that has just started.
    #[must_use]
    pub fn new(kind: EnvoyMux) -> Self {
        Self {
            kind,
            mux: Mux::new(kind.variant()).with_late_errors(kind == EnvoyMux::Legacy),
            validator: Validator::default(),
            clusters: Clusters::default(),
            listeners: Listeners::default(),
            providers: Providers::default(),
            fetch_timeout: Duration::from_secs(15),
            drain_time: Duration::from_mins(10),
            clusters_due: Some(Duration::ZERO),
            fetch_timeouts: 0,
            names_errors: false,
        }
    }

    /// The initial fetch timeout: for the first resources of a type, and for each resource of a warming cluster or
    /// listener. Default: 15 s.
    #[must_use]
    pub fn with_fetch_timeout(mut self, wait: Duration) -> Self {
        self.fetch_timeout = wait;
        self
    }

    /// How long connections of a replaced listener keep using its route configuration. Default: 600 s.
    #[must_use]
    pub fn with_drain_time(mut self, time: Duration) -> Self {
        self.drain_time = time;
        self
    }

    /// Whether a NACK of clusters or listeners has Envoy's wording, from which a server learns that Envoy took the other
    /// resources. In delta, the server then sends these again, so that Envoy records their versions. Default: `false`, for the text `cannot apply` with the names.
    #[must_use]
    pub fn with_named_errors(mut self, on: bool) -> Self {
        self.names_errors = on;
        self
    }

    /// Which resources it rejects. Default: those that [`bad`](crate::fixture::Fixture::bad) marks.
    pub fn reject_when(&mut self, rejects: impl Fn(&Resource) -> bool + Send + Sync + 'static) {
        self.validator = Validator::rejecting(rejects);
    }

    /// Bodies of the active clusters.
    #[must_use]
    pub fn clusters(&self) -> BTreeMap<Name, String> {
        self.clusters.active()
    }

    /// Names of the clusters that wait for endpoints.
    #[must_use]
    pub fn warming_clusters(&self) -> Vec<Name> {
        self.clusters.warming()
    }

    /// The endpoints of an active cluster; `None` if it never received a load assignment.
    #[must_use]
    pub fn endpoints(&self, cluster: &str) -> Option<&str> {
        self.clusters.endpoints(cluster)
    }

    /// Bodies of the active listeners.
    #[must_use]
    pub fn listeners(&self) -> BTreeMap<Name, String> {
        self.listeners.active()
    }

    /// Names of the listeners that warm.
    #[must_use]
    pub fn warming_listeners(&self) -> Vec<Name> {
        self.listeners.warming()
    }

    /// Bodies of the route configurations that it has.
    #[must_use]
    pub fn routes(&self) -> BTreeMap<Name, String> {
        self.discovered(&ROUTE).into_iter().collect()
    }

    /// Names and bodies of the secrets, extension configurations, routes or scoped routes that it has. A resource occurs
    /// once for each `ConfigSource` through which something refers to it.
    #[must_use]
    pub fn discovered(&self, type_url: &TypeUrl) -> Vec<(Name, String)> {
        self.providers.resources(type_url)
    }

    /// Types and names of resources to which active listeners and clusters refer and which it does not have. Requests
    /// fail because of them. `*` stands for all scoped routes.
    #[must_use]
    pub fn missing(&self) -> Vec<(TypeUrl, Name)> {
        let mut missing = self.listeners.missing(&self.providers);
        missing.extend(self.clusters.missing(&self.providers));
        missing
    }

    /// The number of fetch timeouts.
    #[must_use]
    pub fn fetch_timeouts(&self) -> usize {
        self.fetch_timeouts
    }

    fn handle_clusters(&mut self, now: Duration, response: &Response) {
        for name in removed_names(self.kind, response, &self.clusters.names()) {
            self.clusters.remove(&name);
        }
        let subscribed = self.mux.names(&ENDPOINT);
        let all = response.resources.iter();
        let (invalid, valid): (Vec<_>, Vec<_>) = all.partition(|r| self.validator.rejects(r));
        // A changed cluster needs its endpoints again. Only the legacy mux requests them if the names stay the same.
        let mut repeat = false;
        for resource in valid {
            let eds_name = self.clusters.upsert(now, resource);
            repeat |= eds_name.is_some_and(|name| subscribed.contains(&name));
        }
        let changed = self
            .mux
            .subscribe_by_name(&ENDPOINT, self.clusters.eds_names());
        if repeat && !changed && self.kind == EnvoyMux::Legacy {
            self.mux.repeat(&ENDPOINT);
        }
        self.clusters.retain_assignments(&self.mux.names(&ENDPOINT));
        self.refresh(now);
        if self.clusters.is_warming() {
            // From now on, listeners wait for the end of the warming and not for the fetch timeout.
            self.clusters_due = None;
            self.mux.pause(&CLUSTER);
        } else {
            self.start_listeners();
        }
        self.answer_each(response, &invalid);
        self.finish_warming();
    }

    fn handle_endpoints(&mut self, now: Duration, response: &Response) {
        let applied = self.clusters.assign(response, &self.validator);
        self.refresh(now);
        self.finish_warming();
        self.answer_with(response, applied);
    }

    fn handle_listeners(&mut self, now: Duration, response: &Response) {
        for name in removed_names(self.kind, response, &self.listeners.names()) {
            self.listeners.remove(now + self.drain_time, &name);
        }
        let validator = self.validator.with_clusters(self.clusters.names());
        let all = response.resources.iter();
        let (mut invalid, valid): (Vec<_>, Vec<_>) = all.partition(|r| validator.rejects(r));
        for resource in &valid {
            if self.listeners.is_port_taken(resource, &valid) {
                invalid.push(resource);
            } else {
                self.listeners.upsert(resource);
            }
        }
        self.refresh(now);
        self.answer_each(response, &invalid);
    }

    /// Answers clusters or listeners, of which Envoy applied all but the `invalid` ones.
    fn answer_each(&mut self, response: &Response, invalid: &[&Resource]) {
        let names: Vec<_> = invalid.iter().map(|r| r.name().as_str()).collect();
        let named = |kind, separator| {
            let errors: Vec<_> = names
                .iter()
                .map(|name| format!("{name}: invalid"))
                .collect();
            format!("Error adding/updating {kind}(s) {}", errors.join(separator))
        };
        let applied = match (self.names_errors, response.type_url == CLUSTER) {
            _ if names.is_empty() => Ok(()),
            (true, true) => Err(named("cluster", ", ")),
            (true, false) => Err(named("listener", "\n")),
            (false, _) => Err(format!("cannot apply {}", names.join(", "))),
        };
        self.answer_with(response, applied);
    }

    fn handle_discovered(&mut self, now: Duration, response: &Response) {
        let validator = self.validator.with_clusters(self.clusters.names());
        let applied = self.providers.apply(self.kind, response, &validator);
        self.refresh(now);
        self.finish_warming();
        self.answer_with(response, applied);
    }

    /// Activates listeners and clusters that need not wait any more, and subscribes to the resources of all of them.
    fn refresh(&mut self, now: Duration) {
        self.clusters.activate(now, &self.providers);
        let drained = now + self.drain_time;
        self.listeners.activate(drained, &self.providers);
        let used = self.clusters.uses().chain(self.listeners.uses());
        let used: Vec<_> = used.cloned().collect();
        for type_url in self.providers.keep(now, &used) {
            let names = self.providers.names(&type_url);
            let changed = self.mux.subscribe(&type_url, names);
            if !changed && self.kind == EnvoyMux::Legacy {
                self.mux.repeat(&type_url);
            }
        }
    }

    fn answer_with(&mut self, response: &Response, applied: Result<(), String>) {
        let error = applied.err().map(|why| ErrorDetail::new(INTERNAL, why));
        self.mux.answer(response, error);
    }

    /// No cluster warms any more: sends the withheld ACKs, and requests listeners.
    fn finish_warming(&mut self) {
        if !self.clusters.is_warming() && self.mux.has_requested(&CLUSTER) {
            self.mux.resume(&CLUSTER);
            if self.clusters_due.is_none() {
                self.start_listeners();
            }
        }
    }

    fn start_listeners(&mut self) {
        self.clusters_due = None;
        self.mux.subscribe(&LISTENER, BTreeSet::new());
    }
}

/// The body of a fixture is a line of text. An encoded resource has a control character, if only the key of its name field.
fn expect_fixture(resource: &Resource) {
    let body = resource.body();
    assert!(
        str::from_utf8(&body).is_ok_and(|text| !text.contains(char::is_control)),
        "EnvoyClient reads only the resources of `portolan_testkit::fixture`, but {} {:?} is an encoded message",
        resource.type_url().message_name(),
        resource.name(),
    );
}

/// The resources that a response removes: in SotW, all that it omits.
fn removed_names(kind: EnvoyMux, response: &Response, known: &BTreeSet<Name>) -> Vec<Name> {
    match kind.variant() {
        Variant::Sotw => {
            let named: BTreeSet<_> = response.resources.iter().map(Resource::name).collect();
            let missing = known.iter().filter(|name| !named.contains(name));
            missing.cloned().collect()
        }
        _ => response.removed.clone(),
    }
}

impl Client for EnvoyClient {
    fn variant(&self) -> Variant {
        self.kind.variant()
    }

    fn awaits_first_response(&self) -> bool {
        false
    }

    fn handle_connected(&mut self, now: Duration) {
        if self.mux.has_requested(&CLUSTER) {
            self.mux.connect(false);
        } else {
            self.clusters_due = Some(now + self.fetch_timeout);
            self.mux.subscribe(&CLUSTER, BTreeSet::new());
        }
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        if !self.mux.has_requested(&response.type_url) {
            return;
        }
        response.resources.iter().for_each(expect_fixture);
        if response.resources.iter().any(is_garbled) {
            let error = self.validator.validate(INTERNAL, response.resources.iter());
            self.mux.answer(response, error);
        } else if response.type_url == CLUSTER {
            self.handle_clusters(now, response);
        } else if response.type_url == ENDPOINT {
            self.handle_endpoints(now, response);
        } else if response.type_url == LISTENER {
            self.handle_listeners(now, response);
        } else {
            self.handle_discovered(now, response);
        }
    }

    fn handle_timeout(&mut self, now: Duration) {
        let late = self.clusters.expire(now, self.fetch_timeout);
        if late > 0 && self.kind == EnvoyMux::Legacy {
            self.mux.repeat(&ENDPOINT);
        }
        let missed = self.providers.expire(now, self.fetch_timeout);
        self.fetch_timeouts += late + missed;
        self.listeners.expire(now);
        let is_checked = self
            .clusters
            .next_health_check()
            .is_some_and(|end| end <= now);
        self.refresh(now);
        if late + missed > 0 || is_checked {
            self.finish_warming();
        }
        if self.clusters_due.is_some_and(|due| due <= now) {
            self.fetch_timeouts += 1;
            self.start_listeners();
        }
    }

    fn poll_request(&mut self) -> Option<Request> {
        self.mux.poll()
    }

    // `handle_timeout` must clear each due deadline, or else `Pair::advance` panics with a livelock.
    fn poll_timeout(&self) -> Option<Duration> {
        let clusters = self.clusters.deadline(self.fetch_timeout);
        let providers = self.providers.deadline(self.fetch_timeout);
        let listeners = self.listeners.deadline();
        let health_check = self.clusters.next_health_check();
        [
            clusters,
            health_check,
            providers,
            listeners,
            self.clusters_due,
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Pair, TestSource};

    #[test]
    #[should_panic(expected = "Cluster \"web\" is an encoded message")]
    fn an_encoded_message_is_refused() {
        let source = TestSource::new();
        source.put([Resource::builder(CLUSTER, "web", &b"\x0a\x03web"[..])]);
        Pair::new(EnvoyClient::new(EnvoyMux::Delta), &source).drive();
    }
}
