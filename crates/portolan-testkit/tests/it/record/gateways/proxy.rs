//! The simulated Envoy of a gateway.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use portolan_core::internal::protobuf;
use portolan_core::well_known::{ENDPOINT, EXTENSION_CONFIG};
use portolan_core::{Name, Resource, Selection};
use portolan_engine::Variant;
use portolan_engine::internal::{DeltaRequest, Request, Response};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux};

use super::encoding::Message;
use crate::record::digest;
use crate::transitions::harness::{DRAIN, values};

/// `RouteConfiguration.virtual_hosts`.
const VIRTUAL_HOSTS: u32 = 2;

/// An Envoy that takes encoded messages, and counts for how long its references lead to nothing that works.
#[derive(Debug)]
pub(super) struct Proxy {
    envoy: EnvoyClient,
    /// The words of each published body.
    words: BTreeMap<Vec<u8>, String>,
    /// The words of each published virtual host.
    words_of_hosts: BTreeMap<Vec<u8>, String>,
    /// The rest of a request that is sent name by name.
    unsubscribing: VecDeque<DeltaRequest>,
    /// The clusters that have left the model together with their routes. A request for such a route is meant to fail.
    pub(super) deleted_backends: BTreeSet<Name>,
    /// A sum over all references, until `counted_until`. Envoy has not changed since that time.
    pub(super) failed: Duration,
    counted_until: Duration,
}

impl Proxy {
    pub(super) fn new(mux: EnvoyMux) -> Self {
        Self {
            envoy: EnvoyClient::new(mux)
                .with_drain_time(DRAIN)
                .with_named_errors(true),
            words: BTreeMap::new(),
            words_of_hosts: BTreeMap::new(),
            unsubscribing: VecDeque::new(),
            deleted_backends: BTreeSet::new(),
            failed: Duration::ZERO,
            counted_until: Duration::ZERO,
        }
    }

    pub(super) fn learn(&mut self, message: &Message) {
        // With the digest, Envoy also notices a change that the words do not describe.
        let words = || format!("{:x}{}", digest(&message.bytes), message.words);
        self.words
            .entry(message.bytes.clone())
            .or_insert_with(words);
        self.words_of_hosts.extend(message.hosts.iter().cloned());
    }

    fn words_of(&self, body: &[u8]) -> String {
        if let Some(words) = self.words.get(body) {
            return words.clone();
        }
        // The server has mixed the hosts of several publications.
        let mut words = format!("{:x}", digest(body));
        for host in protobuf::repeated(body, VIRTUAL_HOSTS) {
            words += &self.words_of_hosts[host];
        }
        words
    }

    pub(super) fn count_failures(&mut self, now: Duration) {
        let time = now - std::mem::replace(&mut self.counted_until, now);
        if time.is_zero() {
            return;
        }
        let clusters = self.envoy.clusters();
        // The routes and filters include those of draining connections.
        let mut referrers = self.envoy.discovered(&EXTENSION_CONFIG);
        referrers.extend(self.envoy.listeners());
        referrers.extend(self.envoy.routes());
        let needed = referrers.iter().flat_map(|(_, words)| values(words, "to"));
        let is_deleted =
            |name: &str| self.deleted_backends.contains(name) && !clusters.contains_key(name);
        let failing = needed.filter(|name| !is_deleted(name) && !self.works(&clusters, name));
        let failing = failing.count();
        self.failed += time * (failing + self.envoy.missing().len()) as u32;
    }

    fn works(&self, clusters: &BTreeMap<Name, String>, name: &str) -> bool {
        let Some(words) = clusters.get(name) else {
            return false;
        };
        let has_hosts = self
            .envoy
            .endpoints(name)
            .is_some_and(|endpoints| endpoints.contains("host="));
        has_hosts || values(words, "to").any(|member| self.works(clusters, member))
    }
}

impl Client for Proxy {
    fn variant(&self) -> Variant {
        self.envoy.variant()
    }

    fn handle_connected(&mut self, now: Duration) {
        self.unsubscribing.clear();
        self.envoy.handle_connected(now);
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        self.count_failures(now);
        let in_words = |resource: &Resource| {
            let words = self.words_of(&resource.body());
            let builder = Resource::builder(resource.type_url(), resource.name().clone(), words);
            builder
                .version(resource.version().clone())
                .build()
                .expect("a name")
        };
        let mut response = response.clone();
        response.resources = Selection::of(response.resources.iter().map(in_words));
        self.envoy.handle_response(now, &response);
    }

    fn handle_timeout(&mut self, now: Duration) {
        if self.envoy.poll_timeout().is_some_and(|due| due <= now) {
            self.count_failures(now);
            self.envoy.handle_timeout(now);
        }
    }

    /// After a drain, Envoy sends one request for each route configuration, secret or filter that it drops.
    fn poll_request(&mut self) -> Option<Request> {
        if let Some(request) = self.unsubscribing.pop_front() {
            return Some(request.into());
        }
        let mut request = self.envoy.poll_request()?;
        if let Request::Delta(first) = &mut request
            && first.type_url != ENDPOINT.as_str()
            && first.unsubscribe.len() > 1
        {
            for name in first.unsubscribe.split_off(1) {
                let mut next = DeltaRequest::default();
                next.type_url.clone_from(&first.type_url);
                next.unsubscribe.push(name);
                self.unsubscribing.push_back(next);
            }
        }
        Some(request)
    }

    fn poll_timeout(&self) -> Option<Duration> {
        self.envoy.poll_timeout()
    }
}
