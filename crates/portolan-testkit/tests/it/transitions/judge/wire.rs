//! Follows the messages of an Envoy, as an observer of its streams would. It reads neither Envoy's state nor the server's.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, SCOPED_ROUTE};
use portolan_core::{Name, TypeUrl};
use portolan_engine::{Request, Response, Variant};

use super::probe::{Bodies, Key, is_bad};

/// The facts that the messages of one Envoy process have shown so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Observed {
    /// The newest version of each subscribed resource that Envoy received.
    pub(super) received: Bodies,
    /// The version that a reconnected Envoy reported in place of a received one that it rejected, until it receives another.
    pub(super) kept: Bodies,
    /// When Envoy first answered or reported the received version of a cluster.
    pub(super) answered_clusters: BTreeMap<Name, Duration>,
    /// The clusters whose assignment Envoy ACKed after it received their version.
    pub(super) clusters_with_assignment: BTreeSet<Name>,
    /// Whether a response with clusters has no answer on this stream.
    pub(super) withholds_answer: bool,
    pub(super) stream_start: Duration,
    /// How many streams the process has opened.
    pub(super) streams: usize,
    /// Whether the server lacks the memory of a stream, and Envoy has not reported its clusters since.
    pub(super) has_unknown_past: bool,
    /// When Envoy received its first listener. It has started then, even if it later loses all of them.
    pub(super) first_listener_at: Option<Duration>,
    /// The subscribed names of each type that Envoy requested on this stream.
    subscriptions: BTreeMap<TypeUrl, BTreeSet<Name>>,
}

impl Observed {
    pub(super) fn has_requested(&self, url: &TypeUrl) -> bool {
        self.subscriptions.contains_key(url)
    }

    pub(super) fn subscribes_by_name(&self, (url, name): &Key) -> bool {
        let names = self.subscriptions.get(url);
        names.is_some_and(|names| names.contains(name))
    }

    pub(super) fn subscribes(&self, key @ (url, _): &Key) -> bool {
        if is_wildcard(url) {
            return self.has_requested(url);
        }
        self.subscribes_by_name(key)
    }
}

/// The observer of one Envoy.
#[derive(Debug, Default)]
pub(super) struct Wire {
    pub(super) observed: Observed,
    /// The time of the last event. Envoy sends its requests at once.
    pub(super) now: Duration,
    /// The server remembers a dead stream of this Envoy in place of its successor. It may continue a wait that began there.
    pub(super) has_memory_of_dead_stream: bool,
    unanswered: Vec<Unanswered>,
    /// The version of the newest response with clusters.
    cluster_version: String,
    /// The words of each version of a resource that Envoy received. In SotW, that is the version of the response.
    words_of_versions: BTreeMap<(Key, Bytes), String>,
}

/// A response with clusters or assignments.
#[derive(Debug)]
struct Unanswered {
    url: TypeUrl,
    nonce: String,
    /// The clusters that it concerns, in the versions that Envoy had received by then.
    clusters: Vec<(Key, String)>,
}

impl Wire {
    pub(super) fn note_connected(&mut self, now: Duration) {
        self.now = now;
        self.unanswered.clear();
        self.observed.subscriptions.clear();
        self.observed.withholds_answer = false;
        self.observed.stream_start = now;
        self.observed.streams += 1;
    }

    /// The bodies of the response are words.
    pub(super) fn note_response(&mut self, now: Duration, response: &Response) {
        self.now = now;
        let url = &response.type_url;
        let mut removed = response.removed.clone();
        if response.variant == Variant::Sotw && is_wildcard(url) {
            let kept = BTreeSet::from_iter(response.resources.iter().map(|sent| sent.name()));
            removed = self.received_names(url);
            removed.retain(|name| !kept.contains(name));
        }
        for name in removed {
            self.replace((url.clone(), name), None);
        }

        let mut clusters = Vec::new();
        for resource in response.resources.iter() {
            let words = String::from_utf8(resource.body().to_vec()).expect("words");
            let key = (url.clone(), resource.name().clone());
            let version = if response.variant == Variant::Sotw {
                response.version.as_str()
            } else {
                resource.version().as_str()
            };
            let version = Bytes::from(version.to_owned());
            self.words_of_versions
                .insert((key.clone(), version), words.clone());
            self.replace(key, Some(words));
            // An assignment has the name of its cluster.
            let cluster = (CLUSTER, resource.name().clone());
            if let Some(version) = self.observed.received.0.get(&cluster) {
                clusters.push((cluster, version.clone()));
            }
        }
        if [CLUSTER, ENDPOINT].contains(url) {
            self.unanswered.push(Unanswered {
                url: url.clone(),
                nonce: response.nonce.to_string(),
                clusters,
            });
        }
        if *url == CLUSTER {
            self.observed.withholds_answer = true;
            self.cluster_version = response.version.as_str().to_owned();
        }
        if !self.received_names(&LISTENER).is_empty() {
            self.observed.first_listener_at.get_or_insert(now);
        }
    }

    pub(super) fn note_request(&mut self, request: &Request) {
        let (url, nonce) = match request {
            Request::Sotw(request) => (&request.type_url, &request.nonce),
            Request::Delta(request) => (&request.type_url, &request.nonce),
            _ => unreachable!("Envoy has two variants"),
        };
        let url = TypeUrl::from(url.as_str());
        if url == CLUSTER && !self.observed.has_requested(&CLUSTER) {
            self.note_reported_clusters(request);
        }
        if !self.observed.has_requested(&url) {
            self.note_kept_versions(&url, request);
        }
        self.note_subscription(&url, request);
        self.note_answer(&url, nonce);
    }

    /// Reads the first request for a type on a stream.
    fn note_kept_versions(&mut self, url: &TypeUrl, request: &Request) {
        for (key, received) in &self.observed.received.0 {
            if key.0 == *url
                && is_bad(received)
                && let Some(version) = reported_version(request, &key.1)
                && let Some(words) = self.words_of_versions.get(&(key.clone(), version))
            {
                self.observed.kept.0.insert(key.clone(), words.clone());
            }
        }
    }

    fn note_reported_clusters(&mut self, request: &Request) {
        let mut reported = self.received_names(&CLUSTER);
        match request {
            Request::Delta(request) => {
                let listed = names(request.initial_versions.iter().map(|(name, _)| name));
                reported.retain(|name| listed.contains(name));
            }
            Request::Sotw(request) if request.version == self.cluster_version => {}
            _ => reported.clear(),
        }
        for name in reported {
            let answered = self.observed.answered_clusters.entry(name);
            let answered = answered.or_insert(self.now);
            if self.observed.has_unknown_past && !self.has_memory_of_dead_stream {
                // No wait of an earlier stream continues.
                *answered = Duration::ZERO;
            }
        }
        self.observed.has_unknown_past = false;
    }

    fn note_subscription(&mut self, url: &TypeUrl, request: &Request) {
        let subscribed = self.observed.subscriptions.entry(url.clone()).or_default();
        if let Request::Sotw(request) = request {
            *subscribed = names(&request.names);
        } else if let Request::Delta(request) = request {
            subscribed.extend(names(&request.subscribe));
            let unsubscribed = names(&request.unsubscribe);
            subscribed.retain(|name| !unsubscribed.contains(name));
        }
        if !is_wildcard(url) {
            let received = &mut self.observed.received.0;
            received.retain(|(other, name), _| other != url || subscribed.contains(name));
            self.observed
                .kept
                .0
                .retain(|key, _| received.contains_key(key));
        }
    }

    /// An answer also covers the earlier responses of its type.
    fn note_answer(&mut self, url: &TypeUrl, nonce: &str) {
        let is_answered = |response: &Unanswered| response.url == *url && response.nonce == nonce;
        let Some(last) = self.unanswered.iter().position(is_answered) else {
            return;
        };
        let observed = &mut self.observed;
        for response in self
            .unanswered
            .extract_if(..=last, |response| response.url == *url)
        {
            for (key, version) in response.clusters {
                if observed.received.0.get(&key) != Some(&version) {
                    continue;
                }
                if *url == CLUSTER {
                    observed.answered_clusters.entry(key.1).or_insert(self.now);
                } else {
                    observed.clusters_with_assignment.insert(key.1);
                }
            }
        }
        let mut unanswered = self.unanswered.iter();
        observed.withholds_answer = unanswered.any(|response| response.url == CLUSTER);
    }

    fn replace(&mut self, key: Key, words: Option<String>) {
        let observed = &mut self.observed;
        observed.kept.0.remove(&key);
        if key.0 == CLUSTER && observed.received.0.get(&key) != words.as_ref() {
            observed.answered_clusters.remove(&key.1);
            observed.clusters_with_assignment.remove(&key.1);
        }
        match words {
            Some(words) => observed.received.0.insert(key, words),
            None => observed.received.0.remove(&key),
        };
    }

    fn received_names(&self, url: &TypeUrl) -> Vec<Name> {
        let keys = self.observed.received.0.keys();
        let of_type = keys.filter(|(other, _)| other == url);
        of_type.map(|(_, name)| name.clone()).collect()
    }
}

fn reported_version(request: &Request, name: &Name) -> Option<Bytes> {
    match request {
        Request::Sotw(request) => Some(Bytes::from(request.version.clone())),
        Request::Delta(request) => {
            let mut listed = request.initial_versions.iter();
            let (_, version) = listed.find(|(other, _)| decode(other) == *name)?;
            Some(version.clone())
        }
        _ => None,
    }
}

fn is_wildcard(url: &TypeUrl) -> bool {
    [CLUSTER, LISTENER, SCOPED_ROUTE].contains(url)
}

fn names<'a>(encoded: impl IntoIterator<Item = &'a Bytes>) -> BTreeSet<Name> {
    encoded.into_iter().map(decode).collect()
}

fn decode(name: &Bytes) -> Name {
    Name::from(std::str::from_utf8(name).expect("a name"))
}
