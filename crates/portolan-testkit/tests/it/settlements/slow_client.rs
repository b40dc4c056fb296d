//! A simulated client whose requests leave one by one, and whose resources the oracle can read at any moment.
//!
//! Like the real implementations, the gRPC client can subscribe to the names of a response with one request each, and sends all of
//! these requests before its next answer.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan_core::{Name, Selection, TypeUrl};
use portolan_engine::Variant;
use portolan_engine::internal::{Request, Response};
use portolan_testkit::{Client, EnvoyClient, GrpcClient, fixture};

use super::kind::Kind;

/// The longest time between the requests for two names of one type.
const NAME_GAP: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(super) enum Simulated {
    Envoy(Box<EnvoyClient>),
    Grpc(Box<GrpcClient>),
}

impl Simulated {
    /// The bodies of the resources with which the client serves requests.
    pub(super) fn applied(&self, url: &TypeUrl) -> BTreeMap<Name, String> {
        match self {
            Self::Envoy(envoy) if *url == CLUSTER => envoy.clusters(),
            Self::Envoy(envoy) if *url == LISTENER => envoy.listeners(),
            Self::Envoy(envoy) if *url == ENDPOINT => {
                let mut all = BTreeMap::new();
                for cluster in envoy.clusters().into_keys() {
                    if let Some(endpoints) = envoy.endpoints(&cluster) {
                        all.insert(cluster, endpoints.to_owned());
                    }
                }
                all
            }
            Self::Envoy(envoy) => envoy.discovered(url).into_iter().collect(),
            Self::Grpc(grpc) if *url == CLUSTER => grpc.clusters().clone(),
            Self::Grpc(grpc) if *url == LISTENER => grpc.listeners().clone(),
            Self::Grpc(grpc) if *url == ENDPOINT => grpc.endpoints().clone(),
            Self::Grpc(grpc) if *url == ROUTE => grpc.routes().clone(),
            Self::Grpc(_) => {
                assert_eq!(*url, SECRET);
                BTreeMap::new()
            }
        }
    }

    fn client(&mut self) -> &mut dyn Client {
        match self {
            Self::Envoy(envoy) => &mut **envoy,
            Self::Grpc(grpc) => &mut **grpc,
        }
    }
}

/// The part of a client that the oracle reads.
#[derive(Debug)]
pub(super) struct Observed {
    pub(super) kind: Kind,
    pub(super) simulated: Simulated,
    /// Whether the process has replaced another one since the last publication.
    pub(super) is_new_process: bool,
    pub(super) now: Duration,
    /// The time of the last message, connection, publication or end of a stall.
    pub(super) last_activity: Duration,
}

impl Observed {
    /// Whether this is an Envoy with a warming cluster and without an active listener from LDS.
    pub(super) fn warms_without_listeners(&self) -> bool {
        let Simulated::Envoy(envoy) = &self.simulated else {
            return false;
        };
        let uses_lds = matches!(self.kind, Kind::Envoy(_));
        let has_listeners = uses_lds && !envoy.listeners().is_empty();
        !envoy.warming_clusters().is_empty() && !has_listeners
    }

    fn awaits_static_listener(&self) -> bool {
        let Simulated::Envoy(envoy) = &self.simulated else {
            return false;
        };
        let has_listener = !envoy.listeners().is_empty() || !envoy.warming_listeners().is_empty();
        matches!(self.kind, Kind::StaticListener(_)) && !has_listener
    }
}

/// The time between two requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gaps {
    /// For the requests with which the client opens a stream.
    pub(super) opening: Duration,
    pub(super) later: Duration,
    /// gRPC only: whether each new name has its own request.
    pub(super) splits_names: bool,
}

#[derive(Debug)]
pub(super) struct SlowClient {
    observed: Arc<Mutex<Observed>>,
    gaps: Gaps,
    /// Each request with the time at which it leaves.
    queue: VecDeque<(Duration, Request)>,
    /// Whether the client is sending the first requests of a stream.
    is_opening: bool,
    /// The response with the static listener, until Envoy has started.
    static_listener: Option<Response>,
    /// gRPC only: the names of the stream's last request, by type.
    names: BTreeMap<String, Vec<bytes::Bytes>>,
}

impl SlowClient {
    pub(super) fn new(observed: &Arc<Mutex<Observed>>, gaps: Gaps) -> Self {
        Self {
            observed: Arc::clone(observed),
            gaps,
            queue: VecDeque::new(),
            is_opening: false,
            static_listener: None,
            names: BTreeMap::new(),
        }
    }

    /// Passes an input to the simulated client, and queues the resulting requests.
    fn handle(&mut self, now: Duration, gap: Duration, input: impl FnOnce(&mut dyn Client)) {
        let shared = Arc::clone(&self.observed);
        let mut observed = lock(&shared);
        observed.now = now;
        let kind = observed.kind;
        let client = observed.simulated.client();
        input(client);
        while let Some(request) = client.poll_request() {
            if matches!(kind, Kind::StaticListener(_)) && is_for_listeners(&request) {
                // Envoy requests the routes of a static listener when it would request listeners.
                if let Some(response) = self.static_listener.take() {
                    client.handle_response(now, &response);
                }
                continue;
            }
            let mut gap = gap;
            if !kind.is_envoy() {
                for partial in self.partial_requests(&request) {
                    self.enqueue(now, gap, partial);
                    gap = gap.min(NAME_GAP);
                }
            }
            self.enqueue(now, gap, request);
        }
    }

    /// The first request in the queue leaves immediately.
    fn enqueue(&mut self, now: Duration, gap: Duration, request: Request) {
        let leaves = self.queue.back().map_or(now, |(last, _)| *last + gap);
        self.queue.push_back((leaves, request));
    }

    /// The requests that precede a SotW request if the client adds its new names one by one.
    fn partial_requests(&mut self, request: &Request) -> Vec<Request> {
        let Request::Sotw(whole) = request else {
            return Vec::new();
        };
        let before = self
            .names
            .insert(whole.type_url.clone(), whole.names.clone());
        let is_resumed = before.is_none() && self.is_opening;
        if !self.gaps.splits_names || is_resumed {
            return Vec::new();
        }
        let before = before.unwrap_or_default();
        let mut partial = whole.clone();
        partial.names.retain(|name| before.contains(name));
        let mut requests = Vec::new();
        for name in whole.names.iter().filter(|name| !before.contains(name)) {
            partial.names.push(name.clone());
            requests.push(partial.clone().into());
        }
        // The last one is the request itself.
        requests.pop();
        requests
    }
}

fn is_for_listeners(request: &Request) -> bool {
    match request {
        Request::Sotw(request) => request.type_url == LISTENER.as_str(),
        Request::Delta(request) => request.type_url == LISTENER.as_str(),
        _ => false,
    }
}

/// The simulated Envoy has no bootstrap, so it receives its static listener as a response, made from any other one.
fn static_listener(other: &Response) -> Response {
    let mut response = other.clone();
    response.type_url = LISTENER;
    response.resources = Selection::of([fixture::listener("l0", "r0").build()]);
    response.removed.clear();
    response
}

impl Client for SlowClient {
    fn variant(&self) -> Variant {
        lock(&self.observed).simulated.client().variant()
    }

    fn awaits_first_response(&self) -> bool {
        let mut observed = lock(&self.observed);
        observed.simulated.client().awaits_first_response()
    }

    fn handle_connected(&mut self, now: Duration) {
        self.queue.clear();
        self.names.clear();
        self.is_opening = true;
        self.handle(now, self.gaps.opening, |client| {
            client.handle_connected(now);
        });
        self.is_opening = false;
        lock(&self.observed).last_activity = now;
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        if lock(&self.observed).awaits_static_listener() {
            self.static_listener = Some(static_listener(response));
        }
        self.handle(now, self.gaps.later, |client| {
            client.handle_response(now, response);
        });
        lock(&self.observed).last_activity = now;
    }

    fn handle_timeout(&mut self, now: Duration) {
        self.handle(now, self.gaps.later, |client| {
            if client.poll_timeout().is_some_and(|due| due <= now) {
                client.handle_timeout(now);
            }
        });
    }

    fn poll_request(&mut self) -> Option<Request> {
        let mut observed = lock(&self.observed);
        let (leaves, _) = self.queue.front()?;
        if *leaves > observed.now {
            return None;
        }
        observed.last_activity = observed.now;
        self.queue.pop_front().map(|(_, request)| request)
    }

    fn poll_timeout(&self) -> Option<Duration> {
        let mut observed = lock(&self.observed);
        // A request that is due waits only for a connection.
        let mut departures = self.queue.iter().map(|(leaves, _)| *leaves);
        let departure = departures.find(|leaves| *leaves > observed.now);
        let own = observed.simulated.client().poll_timeout();
        departure.into_iter().chain(own).min()
    }
}
