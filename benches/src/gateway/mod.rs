//! A gateway with Envoy's resources and two streams, to measure whole transitions.
//!
//! The first stream has a simulated proxy, and computes all results that streams share. The further stream replays the inputs of the
//! first one, so its cost is only that of the server.

mod layout;
mod proxy;

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{Snapshot, TypeUrl};
use portolan_engine::internal::DeltaRequest;
use portolan_engine::{SessionConfig, Variant};

pub use self::layout::{Layout, Service};
use self::proxy::Proxy;
use crate::{Collection, Stream};

/// A cache with the resources of some services, and two streams that follow it.
#[derive(Debug)]
pub struct Gateway {
    layout: Layout,
    services: Vec<Service>,
    cache: Collection,
    /// The snapshots since the proxy was last up to date. The further stream would otherwise pay for freeing them.
    replaced: Vec<Snapshot>,
    config: Arc<SessionConfig>,
    proxy: Proxy,
    first: Stream,
    further: Stream,
    /// The inputs that only the first stream has had, each with the number of its responses.
    script: Vec<(Input, usize)>,
}

#[derive(Clone, Debug)]
enum Input {
    Publication,
    Request(DeltaRequest),
    Timeout(Duration),
}

impl Gateway {
    /// Long enough for the drain time of a listener.
    pub const WHOLE_TRANSITION: Duration = Duration::from_hours(1);

    /// Publishes `size` services, and delivers them to both streams.
    #[must_use]
    pub fn new(layout: Layout, size: usize) -> Self {
        let cache = Collection::new(0);
        let config = Arc::new(SessionConfig::default());
        let open = || Stream::with(cache.open(Waker::noop().clone()), Variant::Delta, &config);
        let mut gateway = Self {
            layout,
            services: Vec::new(),
            replaced: Vec::new(),
            proxy: Proxy::default(),
            first: open(),
            further: open(),
            script: Vec::new(),
            cache,
            config,
        };
        gateway.publish(|services| services.extend((0..size).map(Service::new)));
        let mut wildcards = vec![CLUSTER, LISTENER];
        if layout == Layout::DiscoveredHosts {
            wildcards.push(VIRTUAL_HOST);
        }
        for url in wildcards {
            gateway.proxy.subscribe_to_all(&url);
            gateway.run_first(Self::WHOLE_TRANSITION);
            gateway.run_further();
        }
        gateway
    }

    /// Edits the services, and publishes their resources.
    ///
    /// # Panics
    /// Never, because the resources have names and types.
    pub fn publish(&mut self, change: impl FnOnce(&mut Vec<Service>)) {
        let mut outdated = BTreeMap::from_iter(self.services.iter().map(|old| (old.index, *old)));
        change(&mut self.services);
        let mut upserts = self.layout.shared_resources(&self.services);
        for service in &self.services {
            if outdated.get(&service.index) == Some(service) {
                outdated.remove(&service.index);
            } else {
                upserts.extend(self.layout.own_resources(service));
            }
        }
        let previous = self.cache.snapshot();
        let mut edit = previous.edit();
        for service in outdated.values() {
            for (url, name, _) in self.layout.own_resources(service) {
                edit.remove(&url, name.as_str());
            }
        }
        for encoded in upserts {
            let put = edit.upsert(layout::resource(encoded));
            put.expect("it has a name and a type");
        }
        if self.is_up_to_date() {
            self.replaced.clear();
        }
        self.replaced.push(previous);
        self.cache.publish(edit.build());
    }

    /// The type whose resources name the clusters.
    #[must_use]
    pub fn routing_type(&self) -> TypeUrl {
        match self.layout {
            Layout::Hosts | Layout::HostsAndHeader | Layout::Chains => ROUTE,
            Layout::DiscoveredHosts => VIRTUAL_HOST,
            Layout::Listeners => LISTENER,
        }
    }

    /// Makes the proxy NACK the next response of a type.
    pub fn nack_next(&mut self, url: TypeUrl) {
        self.proxy.nacks_next = Some(url);
    }

    /// Whether the proxy has exactly the published resources.
    #[must_use]
    pub fn is_up_to_date(&self) -> bool {
        self.proxy.has(&self.cache.snapshot())
    }

    /// Runs the first stream and its proxy, for at most this virtual time.
    pub fn run_first(&mut self, duration: Duration) {
        let end = self.first.now() + duration;
        let mut input = Input::Publication;
        loop {
            input.clone().pass_to(&mut self.first);
            let mut responses = 0;
            while let Some(response) = self.first.respond() {
                drop(black_box(response.parts()));
                self.proxy.receive(&response, self.config.references());
                responses += 1;
            }
            self.script.push((input, responses));
            input = match (self.proxy.requests.pop_front(), self.first.deadline()) {
                (Some(request), _) => Input::Request(request),
                (None, Some(deadline)) if deadline <= end => Input::Timeout(deadline),
                (None, _) => return,
            };
        }
    }

    /// Lets the further stream catch up with the first one.
    ///
    /// # Panics
    /// Panics if an input has another number of responses.
    pub fn run_further(&mut self) {
        for (input, expected) in self.script.drain(..) {
            input.pass_to(&mut self.further);
            let mut responses = 0;
            while let Some(response) = self.further.respond() {
                drop(black_box(response.parts()));
                responses += 1;
            }
            assert_eq!(responses, expected, "both streams have the same inputs");
        }
    }
}

impl Input {
    fn pass_to(self, stream: &mut Stream) {
        match self {
            Self::Publication => stream.wake(),
            Self::Request(request) => stream.hear(request.into()),
            Self::Timeout(now) => stream.advance_to(now),
        }
    }
}
