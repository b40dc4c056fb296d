use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Name, Resource, TypeUrl};
use portolan_engine::Variant;
use portolan_engine::internal::{Request, Response};

use super::Client;
use super::mux::Mux;
use super::validator::Validator;
use crate::fixture::{Body, word};

/// The status code of gRPC's NACKs, in most languages.
const INVALID_ARGUMENT: i32 = 3;

/// A client that behaves as proxyless gRPC does: SotW, and subscriptions by name to listeners, their routes, the
/// clusters of these and their endpoints, each after the previous one was received.
///
/// If a response omits a subscribed listener or cluster, the client deletes it and unsubscribes from everything that
/// only it referred to. It ACKs a response before it subscribes to the resources to which that refers. When routes
/// change, it stays subscribed to the old clusters until the new ones have their endpoints. Calls fail if a response
/// deletes a cluster to which its routes lead ([`lost_clusters`](Self::lost_clusters)).
///
/// ```
/// use portolan_testkit::{GrpcClient, Pair, TestSource, fixture};
///
/// let source = TestSource::new();
/// source.put([
///     fixture::listener("svc", "r"),
///     fixture::route("r", ["a"]),
///     fixture::cluster("a"),
///     fixture::endpoints("a", "10.0.0.1"),
/// ]);
/// let mut pair = Pair::new(GrpcClient::new(["svc"]), &source);
/// pair.drive();
/// assert_eq!(pair.client.endpoints()["a"], "host=10.0.0.1");
/// ```
#[derive(Debug)]
pub struct GrpcClient {
    mux: Mux,
    validator: Validator,
    targets: BTreeSet<Name>,
    listeners: BTreeMap<Name, String>,
    routes: BTreeMap<Name, String>,
    clusters: BTreeMap<Name, String>,
    endpoints: BTreeMap<Name, String>,
    /// The clusters that calls are sent to.
    in_use: BTreeSet<Name>,
    lost_clusters: Vec<Name>,
    clusters_first: bool,
}

impl GrpcClient {
    /// A client that calls these targets.
    #[must_use]
    pub fn new<N: Into<Name>>(targets: impl IntoIterator<Item = N>) -> Self {
        Self {
            mux: Mux::new(Variant::Sotw),
            validator: Validator::default(),
            targets: targets.into_iter().map(Into::into).collect(),
            listeners: BTreeMap::new(),
            routes: BTreeMap::new(),
            clusters: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            in_use: BTreeSet::new(),
            lost_clusters: Vec::new(),
            clusters_first: false,
        }
    }

    /// Requests endpoints and clusters before listeners and routes when it reconnects. The order of gRPC's requests is
    /// arbitrary. Default: off.
    #[must_use]
    pub fn with_clusters_first(mut self, on: bool) -> Self {
        self.clusters_first = on;
        self
    }

    /// Repeats an error with every request until it accepts a response, as gRPC in Node does. Default: off.
    #[must_use]
    pub fn with_sticky_errors(mut self, on: bool) -> Self {
        self.mux.set_sticky_errors(on);
        self
    }

    /// Which resources it rejects. Default: those that [`bad`](crate::fixture::Fixture::bad) marks.
    pub fn reject_when(&mut self, rejects: impl Fn(&Resource) -> bool + Send + Sync + 'static) {
        self.validator = Validator::rejecting(rejects);
    }

    /// Calls one more target.
    pub fn watch(&mut self, target: impl Into<Name>) {
        self.targets.insert(target.into());
        self.update_subscriptions();
    }

    /// Stops calling a target.
    pub fn unwatch(&mut self, target: &str) {
        self.targets.remove(target);
        self.listeners.remove(target);
        self.update_subscriptions();
    }

    /// Bodies of the listeners that it has.
    #[must_use]
    pub fn listeners(&self) -> &BTreeMap<Name, String> {
        &self.listeners
    }

    /// Bodies of the route configurations that it has.
    #[must_use]
    pub fn routes(&self) -> &BTreeMap<Name, String> {
        &self.routes
    }

    /// Bodies of the clusters that it has.
    #[must_use]
    pub fn clusters(&self) -> &BTreeMap<Name, String> {
        &self.clusters
    }

    /// Load assignments that it has, by EDS name.
    #[must_use]
    pub fn endpoints(&self) -> &BTreeMap<Name, String> {
        &self.endpoints
    }

    /// The clusters that were deleted while routes still used them, in order.
    #[must_use]
    pub fn lost_clusters(&self) -> &[Name] {
        &self.lost_clusters
    }

    /// Sends calls to the new clusters once all of them have endpoints.
    fn switch(&mut self) {
        let listed = children(&self.listeners, word::RDS);
        let routed = self.routed();
        let is_ready = |name: &Name| {
            let cluster = self.clusters.get(name).map(|text| Body::of(text));
            cluster.is_some_and(|cluster| {
                let mut names = cluster.values(word::EDS);
                names.all(|name| self.endpoints.contains_key(name))
            })
        };
        let has_routes = listed.iter().all(|name| self.routes.contains_key(name));
        if has_routes && routed.iter().all(is_ready) {
            self.in_use = routed;
        }
    }

    /// Updates the subscriptions, and drops unsubscribed resources.
    fn update_subscriptions(&mut self) {
        let targets = self.targets.clone();
        self.mux.subscribe_by_name(&LISTENER, targets);
        let routes = children(&self.listeners, word::RDS);
        self.routes.retain(|name, _| routes.contains(name));
        self.switch();
        self.mux.subscribe_by_name(&ROUTE, routes);
        let mut clusters = self.routed();
        clusters.extend(self.in_use.iter().cloned());
        self.clusters.retain(|name, _| clusters.contains(name));
        self.mux.subscribe_by_name(&CLUSTER, clusters);
        let endpoints = children(&self.clusters, word::EDS);
        self.endpoints.retain(|name, _| endpoints.contains(name));
        self.mux.subscribe_by_name(&ENDPOINT, endpoints);
    }

    /// The clusters of all routes, in route configurations and in listeners.
    fn routed(&self) -> BTreeSet<Name> {
        let mut clusters = children(&self.routes, word::TO);
        clusters.extend(children(&self.listeners, word::TO));
        clusters
    }

    fn store(&mut self, url: &TypeUrl) -> &mut BTreeMap<Name, String> {
        if *url == LISTENER {
            &mut self.listeners
        } else if *url == CLUSTER {
            &mut self.clusters
        } else if *url == ROUTE {
            &mut self.routes
        } else {
            &mut self.endpoints
        }
    }
}

fn children(parents: &BTreeMap<Name, String>, key: &str) -> BTreeSet<Name> {
    let mut names = BTreeSet::new();
    for text in parents.values() {
        let body = Body::of(text);
        names.extend(body.values(key).map(Name::from));
    }
    names
}

impl Client for GrpcClient {
    fn variant(&self) -> Variant {
        Variant::Sotw
    }

    fn handle_connected(&mut self, _: Duration) {
        self.mux.connect(self.clusters_first);
        self.update_subscriptions();
    }

    fn handle_response(&mut self, _: Duration, response: &Response) {
        let url = &response.type_url;
        if !self.mux.has_requested(url) {
            return;
        }
        let subscribed = self.mux.names(url);
        let validator = self.validator.clone();
        if *url == CLUSTER {
            let routed = self.routed();
            let used = self.in_use.intersection(&routed);
            // A response to an earlier request may omit resources that the client has newly subscribed to.
            let used = used.filter(|name| self.clusters.contains_key(*name));
            let lost = used.filter(|name| response.resources.get(name).is_none());
            self.lost_clusters.extend(lost.cloned());
        }
        let store = self.store(url);
        if [LISTENER, CLUSTER].contains(url) {
            let named = |name: &Name| response.resources.iter().any(|r| r.name() == name);
            store.retain(|name, _| named(name));
        }
        let good = response.resources.iter().filter(|r| !validator.rejects(r));
        for resource in good.filter(|r| subscribed.contains(r.name())) {
            let text = Body::parse(&resource.body()).into_text();
            store.insert(resource.name().clone(), text);
        }
        let error = validator.validate(INVALID_ARGUMENT, response.resources.iter());
        self.mux.answer(response, error);
        self.update_subscriptions();
    }

    fn poll_request(&mut self) -> Option<Request> {
        self.mux.poll()
    }
}
