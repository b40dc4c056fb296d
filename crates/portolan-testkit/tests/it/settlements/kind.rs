//! The kinds of clients, and the resources that each one uses.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan_core::{Resource, Snapshot, TypeUrl};
use portolan_testkit::{EnvoyClient, EnvoyMux, GrpcClient};

use super::site::LISTENERS;
use super::slow_client::Simulated;
use crate::transitions::harness::{DRAIN, secs};

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Envoy(EnvoyMux),
    /// An Envoy without LDS. Its bootstrap has a listener with the route configuration `r0`.
    StaticListener(EnvoyMux),
    /// One gRPC process that calls all listeners.
    Grpc,
    /// gRPC processes that call the first listener. Each one exits when its stream ends.
    GrpcJobs,
}

impl Kind {
    pub(super) fn is_envoy(self) -> bool {
        matches!(self, Self::Envoy(_) | Self::StaticListener(_))
    }

    /// The documented time for which the server expects a request that never comes.
    pub(super) fn time_limit(self) -> Duration {
        if self.is_envoy() { secs(5) } else { secs(1) }
    }

    pub(super) fn user_agent(self) -> &'static str {
        if self.is_envoy() { "envoy" } else { "gRPC Go" }
    }

    /// Starts a process. `clusters_first` is the order of gRPC's first requests.
    pub(super) fn start(self, clusters_first: bool) -> Simulated {
        let targets = match self {
            Self::Envoy(mux) | Self::StaticListener(mux) => {
                let envoy = EnvoyClient::new(mux)
                    .with_drain_time(DRAIN)
                    .with_named_errors(true);
                return Simulated::Envoy(envoy.into());
            }
            Self::Grpc => LISTENERS,
            Self::GrpcJobs => 1,
        };
        let targets = (0..targets).map(|number| format!("l{number}"));
        let grpc = GrpcClient::new(targets).with_clusters_first(clusters_first);
        Simulated::Grpc(grpc.into())
    }

    /// The published resources that the client must serve with.
    pub(super) fn uses(self, published: &Snapshot) -> Vec<&Resource> {
        let all = |url: &TypeUrl| {
            published
                .set(url)
                .expect("a snapshot covers all types")
                .iter()
        };
        match self {
            Self::Envoy(_) => {
                let types = [CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET];
                types.iter().flat_map(all).collect()
            }
            Self::StaticListener(_) => {
                let routes = all(&ROUTE).filter(|routes| routes.name().as_str() == "r0");
                routes.chain(all(&CLUSTER)).chain(all(&ENDPOINT)).collect()
            }
            Self::Grpc => reachable_by_grpc(published, all(&LISTENER).collect()),
            Self::GrpcJobs => {
                let first = all(&LISTENER).filter(|listener| listener.name().as_str() == "l0");
                reachable_by_grpc(published, first.collect())
            }
        }
    }
}

/// The listeners, and all that they lead to through the client's own virtual host.
fn reachable_by_grpc<'a>(
    published: &'a Snapshot,
    mut ahead: Vec<&'a Resource>,
) -> Vec<&'a Resource> {
    let mut found = Vec::new();
    while let Some(resource) = ahead.pop() {
        found.push(resource);
        for word in String::from_utf8_lossy(&resource.body()).split(' ') {
            let (url, name) = match word.split_once('=') {
                Some(("rds", name)) => (ROUTE, name),
                Some(("to", name)) => (CLUSTER, name),
                Some(("eds", name)) => (ENDPOINT, name),
                _ => continue,
            };
            ahead.extend(published.set(&url).and_then(|set| set.get(name)));
        }
    }
    found
}
