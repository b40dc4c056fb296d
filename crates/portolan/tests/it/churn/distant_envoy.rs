//! A model of a delta Envoy for [the gateway](super::gateway), at a distance. It knows no rule of the server.
//!
//! Envoy subscribes to the names in a cluster or listener before it ACKs the response. A listener warms until each of its secrets and
//! route configurations has been answered, and a newer version replaces a warming one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan::types::Any;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::{Secret, secret};
use portolan::types::envoy::service::discovery::v3::DeltaDiscoveryResponse;
use portolan_harness::Delta;
use tokio::time::Instant;

use super::gateway::{Plane, backend_of, open, receive};

const ONE_WAY: Duration = Duration::from_millis(20);

/// Envoy rejects the secrets with such a revision.
pub(super) fn is_invalid(revision: u64) -> bool {
    revision % 2 == 1
}

enum Message {
    Subscription(TypeUrl, String),
    Answer(DeltaDiscoveryResponse, Option<&'static str>),
}

pub(super) struct DistantEnvoy {
    stream: Delta,
    /// The messages on their way, each with the time of its arrival.
    responses: VecDeque<(Instant, DeltaDiscoveryResponse)>,
    requests: VecDeque<(Instant, Message)>,
    subscribed: BTreeSet<(TypeUrl, String)>,
    answered: BTreeSet<(TypeUrl, String)>,
    /// The revisions of the valid resources. Clusters and endpoints have the revision 0.
    applied: BTreeMap<(TypeUrl, String), u64>,
    /// The hosts of the newest listener, which may be warming.
    newest_hosts: Vec<String>,
    active_hosts: Vec<String>,
}

impl DistantEnvoy {
    pub(super) async fn connect(plane: &Plane) -> Self {
        let mut stream: Delta = open(plane, "envoy").await;
        stream.subscribe(&CLUSTER, &[]);
        stream.subscribe(&LISTENER, &[]);
        Self {
            stream,
            responses: VecDeque::new(),
            requests: VecDeque::new(),
            subscribed: BTreeSet::new(),
            answered: BTreeSet::new(),
            applied: BTreeMap::new(),
            newest_hosts: Vec::new(),
            active_hosts: Vec::new(),
        }
    }

    /// Whether Envoy serves a host, in this revision or a later one.
    pub(super) fn serves(&self, host: &str, revision: u64) -> bool {
        let applied = |url: TypeUrl, name: &str| self.applied.get(&(url, name.to_owned())).copied();
        let backend = backend_of(host);
        let has_backend =
            applied(CLUSTER, backend).is_some() && applied(ENDPOINT, backend).is_some();
        let has_revision = applied(SECRET, host).min(applied(ROUTE, host)) >= Some(revision);
        has_backend && has_revision && self.is_active(host)
    }

    /// Whether the active listener has the chain of a host.
    pub(super) fn is_active(&self, host: &str) -> bool {
        self.active_hosts.iter().any(|name| name == host)
    }

    /// Delivers the due messages, and lets a millisecond pass. At most one request arrives, so that each has its own turn.
    pub(super) async fn tick(&mut self) {
        let now = Instant::now();
        while self.responses.front().is_some_and(|(due, _)| *due <= now) {
            let (_, response) = self.responses.pop_front().unwrap();
            let error = self.apply(&response);
            self.send(Message::Answer(response, error));
        }
        if self.requests.front().is_some_and(|(due, _)| *due <= now) {
            match self.requests.pop_front().unwrap().1 {
                Message::Subscription(url, name) => self.stream.subscribe(&url, &[&name]),
                Message::Answer(response, error) => self.stream.answer(&response, error),
            }
        }
        while let Some(response) = receive(&mut self.stream).await {
            self.responses
                .push_back((Instant::now() + ONE_WAY, response));
        }
    }

    fn apply(&mut self, response: &DeltaDiscoveryResponse) -> Option<&'static str> {
        let url = TypeUrl::from(response.type_url.as_str());
        let mut error = None;
        for entry in &response.resources {
            let Some(body) = &entry.resource else {
                continue;
            };
            if url == CLUSTER {
                self.subscribe(ENDPOINT, &entry.name);
            } else if url == LISTENER {
                self.start_warming(body.unpack().unwrap());
            }
            let key = (url.clone(), entry.name.clone());
            self.answered.insert(key.clone());
            let revision = revision_of(&url, body);
            if url == SECRET && is_invalid(revision) {
                error = Some("invalid secret");
            } else {
                self.applied.insert(key, revision);
            }
        }
        let is_answered = |url, host: &String| self.answered.contains(&(url, host.clone()));
        let mut hosts = self.newest_hosts.iter();
        if hosts.all(|host| is_answered(SECRET, host) && is_answered(ROUTE, host)) {
            self.active_hosts.clone_from(&self.newest_hosts);
        }
        error
    }

    fn start_warming(&mut self, listener: Listener) {
        let hosts = Vec::from_iter(listener.filter_chains.into_iter().map(|chain| chain.name));
        for host in &hosts {
            self.subscribe(SECRET, host);
            self.subscribe(ROUTE, host);
        }
        self.newest_hosts = hosts;
    }

    fn subscribe(&mut self, url: TypeUrl, name: &str) {
        if self.subscribed.insert((url.clone(), name.to_owned())) {
            self.send(Message::Subscription(url, name.to_owned()));
        }
    }

    fn send(&mut self, message: Message) {
        self.requests.push_back((Instant::now() + ONE_WAY, message));
    }
}

fn revision_of(url: &TypeUrl, body: &Any) -> u64 {
    if *url == ROUTE {
        let routes: RouteConfiguration = body.unpack().unwrap();
        return routes.virtual_hosts[0].name.parse().unwrap();
    }
    if *url == SECRET
        && let Some(secret::Type::TlsCertificate(certificate)) =
            body.unpack::<Secret>().unwrap().r#type
    {
        return certificate.watched_directory.unwrap().path[1..]
            .parse()
            .unwrap();
    }
    0
}
