//! A simulated client whose requests leave one by one, and whose resources the oracle can read at any moment.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan_core::{Name, TypeUrl};
use portolan_engine::{Request, Response, Variant};
use portolan_testkit::{Client, EnvoyClient, GrpcClient};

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

    /// Whether this is an Envoy with a warming cluster and without an active listener.
    pub(super) fn is_starting(&self) -> bool {
        let Self::Envoy(envoy) = self else {
            return false;
        };
        !envoy.warming_clusters().is_empty() && envoy.listeners().is_empty()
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
    pub(super) simulated: Simulated,
    pub(super) now: Duration,
    /// The time of the last message, connection, publication or end of a stall.
    pub(super) last_activity: Duration,
}

/// The time between two requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gaps {
    /// For the requests with which the client opens a stream.
    pub(super) opening: Duration,
    pub(super) later: Duration,
}

#[derive(Debug)]
pub(super) struct SlowClient {
    observed: Arc<Mutex<Observed>>,
    gaps: Gaps,
    /// Each request with the time at which it leaves.
    queue: VecDeque<(Duration, Request)>,
}

impl SlowClient {
    pub(super) fn new(observed: &Arc<Mutex<Observed>>, gaps: Gaps) -> Self {
        Self {
            observed: Arc::clone(observed),
            gaps,
            queue: VecDeque::new(),
        }
    }

    /// Passes an input to the simulated client, and queues the resulting requests. The first one in the queue leaves immediately.
    fn handle(&mut self, now: Duration, gap: Duration, input: impl FnOnce(&mut dyn Client)) {
        let mut observed = lock(&self.observed);
        observed.now = now;
        let client = observed.simulated.client();
        input(client);
        while let Some(request) = client.poll_request() {
            let leaves = self.queue.back().map_or(now, |(last, _)| *last + gap);
            self.queue.push_back((leaves, request));
        }
    }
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
        self.handle(now, self.gaps.opening, |client| {
            client.handle_connected(now);
        });
        lock(&self.observed).last_activity = now;
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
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
