//! A client gets a NACKed resource again when the cause of the NACK was another resource, and that one is corrected.

use std::collections::BTreeMap;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, SECRET};
use portolan_core::{Name, Node, Resource, TypeUrl};
use portolan_engine::internal::{Request, Response};
use portolan_engine::{ErrorDetail, Event, Variant};
use portolan_testkit::fixture::{Fixture, extension_config, secret, static_cluster, tcp_listener};
use portolan_testkit::{Client, Pair, PlainClient, Setup, TestSource};

use crate::transitions::harness::{ordered, secs, values};

const MISFIT: &str = "Error: filter config has type URL Buffer but expect Lua.";

/// Behaves like Envoy: it keeps the content of a NACKed secret, and NACKs each resource that uses this content. It applies
/// nothing of a NACKed response, and names no resource.
#[derive(Debug)]
struct Proxy {
    inner: PlainClient,
    /// The last content of each secret, valid or not.
    secrets: BTreeMap<String, Resource>,
    /// Whether a draining listener rejects the type of each extension configuration.
    is_draining: bool,
    /// While this is set, it collects the answers to clusters.
    withheld: Option<Vec<(String, Option<ErrorDetail>)>>,
    /// The NACKs of listeners and clusters.
    nacks: usize,
}

fn body(resource: &Resource) -> String {
    String::from_utf8_lossy(&resource.body()).into_owned()
}

fn is_bad(resource: &Resource) -> bool {
    body(resource).split(' ').any(|word| word == "bad")
}

impl Proxy {
    fn validate(&mut self, resource: &Resource) -> Result<(), &'static str> {
        if *resource.type_url() == EXTENSION_CONFIG && self.is_draining {
            return Err(MISFIT);
        }
        if *resource.type_url() == SECRET {
            let name = resource.name().to_string();
            let last = self.secrets.insert(name, resource.clone());
            if last.is_some_and(|last| last.body() == resource.body()) {
                return Ok(());
            }
        }
        let body = body(resource);
        let mut secrets = values(&body, "sds").filter_map(|name| self.secrets.get(name));
        if is_bad(resource) || secrets.any(is_bad) {
            return Err("Failed to load");
        }
        Ok(())
    }

    fn has(&self, url: &TypeUrl, published: Fixture) -> bool {
        let published = published.build();
        let applied = self.inner.resources(url).remove(published.name());
        applied.is_some_and(|applied| applied.body() == published.body())
    }

    fn send_withheld(&mut self) {
        for (nonce, error) in self.withheld.take().unwrap_or_default() {
            self.inner.answer(&CLUSTER, &nonce, error);
        }
    }
}

impl Client for Proxy {
    fn variant(&self) -> Variant {
        self.inner.variant()
    }

    fn handle_connected(&mut self, now: Duration) {
        self.inner.handle_connected(now);
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        let url = &response.type_url;
        let verdict = response
            .resources
            .iter()
            .try_for_each(|resource| self.validate(resource));
        let error = verdict.err().map(|message| ErrorDetail::new(13, message));
        if error.is_none() {
            self.inner.handle_response(now, response);
        } else if [LISTENER, CLUSTER].contains(url) {
            self.nacks += 1;
        }
        let nonce = response.nonce.to_string();
        match &mut self.withheld {
            Some(withheld) if *url == CLUSTER => withheld.push((nonce, error)),
            _ => self.inner.answer(url, &nonce, error),
        }
    }

    fn poll_request(&mut self) -> Option<Request> {
        self.inner.poll_request()
    }
}

fn start(variant: Variant, setup: Setup, first: Vec<Fixture>) -> (TestSource, Pair<Proxy>) {
    let source = TestSource::new();
    source.put([secret("s"), secret("other"), extension_config("guard")]);
    source.put(first);
    let mut inner = PlainClient::new(variant).without_acks();
    inner.reject_when(|_| false);
    let proxy = Proxy {
        inner,
        secrets: BTreeMap::new(),
        is_draining: false,
        withheld: None,
        nacks: 0,
    };
    let setup = setup.with_node(Node::new("n").with_user_agent("envoy", "1.40.0"));
    let mut pair = Pair::open(proxy, &source, setup);
    subscribe(&mut pair);
    (source, pair)
}

/// Requests the types one by one, so that the server sends listeners and clusters before it knows of the secrets.
fn subscribe(pair: &mut Pair<Proxy>) {
    let all: [(TypeUrl, &[&str]); 4] = [
        (CLUSTER, &["*"]),
        (LISTENER, &["*"]),
        (SECRET, &["other", "s"]),
        (EXTENSION_CONFIG, &["guard"]),
    ];
    for (url, names) in all {
        let client = &mut pair.client.inner;
        let held = client.resources(&url);
        let versions = held
            .iter()
            .map(|(name, held)| (name.as_str(), held.version().as_str()));
        match client.variant() {
            Variant::Sotw => client.subscribe(&url, names.iter().copied()),
            _ => client.resume(&url, names.iter().copied(), versions),
        }
        pair.drive();
    }
    pair.advance(secs(10));
}

fn publish(
    source: &TestSource,
    pair: &mut Pair<Proxy>,
    changes: impl IntoIterator<Item = Fixture>,
) {
    source.put(changes);
    // Longer than a change waits for an unanswered response.
    pair.advance(secs(6));
}

fn is_rejecting(pair: &mut Pair<Proxy>) -> Option<bool> {
    let mut events = pair.take_events().into_iter().rev();
    events.find_map(|event| match event {
        Event::Settled { rejecting, .. } => Some(rejecting),
        _ => None,
    })
}

fn setups() -> [Setup; 2] {
    [Setup::default(), ordered()]
}

/// Runs a case for a listener and for a cluster that use the secret `s`, in both variants.
fn for_each_user(case: impl Fn(&TypeUrl, Fixture, TestSource, Pair<Proxy>)) {
    for variant in [Variant::Sotw, Variant::Delta] {
        for (url, user) in [
            (LISTENER, tcp_listener("u")),
            (CLUSTER, static_cluster("u")),
        ] {
            for setup in setups() {
                let user = user.clone().uses_secret("s");
                let (source, pair) = start(variant, setup, vec![user.clone()]);
                case(&url, user, source, pair);
            }
        }
    }
}

#[test]
fn c197_the_rest_of_a_nacked_response_arrives_if_the_fix_overtook_the_nack() {
    for setup in setups() {
        let first = ["web", "other", "old"].map(static_cluster).to_vec();
        let (source, mut pair) = start(Variant::Delta, setup, first);
        pair.client.withheld = Some(Vec::new());
        let web = static_cluster("web").revision(2);
        source.remove(&CLUSTER, ["old"]);
        publish(
            &source,
            &mut pair,
            [web.clone(), static_cluster("other").bad()],
        );
        publish(&source, &mut pair, [static_cluster("other").revision(2)]);
        assert!(!pair.client.has(&CLUSTER, web.clone()));

        pair.client.send_withheld();
        pair.advance(secs(60));
        assert!(pair.client.has(&CLUSTER, web), "{}", pair.transcript());
        let names = pair.client.inner.resource_names(&CLUSTER);
        assert_eq!(names, ["other", "web"].map(Name::from));
        assert_eq!(is_rejecting(&mut pair), Some(false));
    }
}

#[test]
fn c196_an_invalid_cluster_is_re_sent_once_and_does_not_block_a_busy_neighbour() {
    for setup in setups() {
        let busy = |revision| static_cluster("busy").revision(revision);
        let (source, mut pair) = start(Variant::Delta, setup, vec![busy(1)]);
        pair.client.withheld = Some(Vec::new());
        publish(
            &source,
            &mut pair,
            [busy(2), static_cluster("invalid").bad()],
        );
        publish(&source, &mut pair, [busy(3)]);
        for revision in 4..20 {
            // Each change is due just when the answers arrive, and overtakes the next ones.
            source.put([busy(revision)]);
            pair.client.send_withheld();
            pair.client.withheld = Some(Vec::new());
            pair.advance(secs(6));
            assert!(
                pair.client.has(&CLUSTER, busy(revision)),
                "{}",
                pair.transcript()
            );
        }
        assert_eq!(pair.client.nacks, 2, "{}", pair.transcript());
    }
}

#[test]
fn a_resource_that_was_nacked_for_its_secret_arrives_after_the_correction() {
    for_each_user(|url, user, source, mut pair| {
        let user = user.revision(2);
        publish(&source, &mut pair, [secret("s").bad()]);
        publish(&source, &mut pair, [user.clone()]);
        // In SotW, the server restores the last ACKed secret, so the client accepts its user.
        let is_delta = pair.client.variant() == Variant::Delta;
        assert_eq!(pair.client.has(url, user.clone()), !is_delta);

        publish(&source, &mut pair, [secret("s").revision(2)]);
        assert!(pair.client.has(url, user), "{}", pair.transcript());
        assert_eq!(
            is_rejecting(&mut pair),
            Some(false),
            "{}",
            pair.transcript()
        );
    });
}

#[test]
fn a_resource_arrives_if_its_secret_was_corrected_while_the_client_was_disconnected() {
    for is_restart in [false, true] {
        for_each_user(|url, user, source, mut pair| {
            let user = user.revision(2);
            publish(&source, &mut pair, [secret("s").bad()]);
            publish(&source, &mut pair, [user.clone()]);
            pair.disconnect();
            source.put([secret("s").revision(2)]);
            if is_restart {
                pair.connect_to(&source);
            } else {
                pair.connect();
            }
            subscribe(&mut pair);
            assert!(pair.client.has(url, user), "{}", pair.transcript());
        });
    }
}

#[test]
fn a_cluster_arrives_if_its_nack_follows_the_ack_of_the_corrected_secret() {
    for variant in [Variant::Sotw, Variant::Delta] {
        let user = static_cluster("u").uses_secret("s");
        let (source, mut pair) = start(variant, Setup::default(), vec![user.clone()]);
        publish(&source, &mut pair, [secret("s").bad()]);
        pair.client.withheld = Some(Vec::new());
        publish(&source, &mut pair, [user.clone().revision(2)]);
        publish(&source, &mut pair, [secret("s").revision(2)]);
        pair.client.send_withheld();
        pair.advance(secs(1));
        assert!(
            pair.client.has(&CLUSTER, user.revision(2)),
            "{}",
            pair.transcript()
        );
    }
}

#[test]
fn c196_rotating_secrets_do_not_re_send_an_invalid_resource() {
    for_each_user(|_, user, source, mut pair| {
        publish(&source, &mut pair, [user.bad()]);
        publish(&source, &mut pair, [secret("other").bad()]);
        for revision in 2..10 {
            publish(&source, &mut pair, [secret("s").revision(revision)]);
        }
        publish(&source, &mut pair, [secret("other").revision(2)]);
        assert_eq!(pair.client.nacks, 1, "{}", pair.transcript());

        // Correcting the secret that it uses causes one re-send.
        publish(&source, &mut pair, [secret("s").bad()]);
        for revision in 10..20 {
            publish(&source, &mut pair, [secret("s").revision(revision)]);
        }
        assert_eq!(pair.client.nacks, 2, "{}", pair.transcript());
        assert_eq!(is_rejecting(&mut pair), Some(true));
    });
}

/// Each SotW response repeats the last ACKed version of the invalid secret.
#[test]
fn c196_rotating_another_secret_does_not_re_send_the_user_of_a_nacked_one() {
    for_each_user(|_, user, source, mut pair| {
        publish(&source, &mut pair, [secret("s").bad()]);
        publish(&source, &mut pair, [user.bad()]);
        assert_eq!(pair.client.nacks, 1, "{}", pair.transcript());
        for revision in 2..10 {
            publish(&source, &mut pair, [secret("other").revision(revision)]);
        }
        assert_eq!(pair.client.nacks, 1, "{}", pair.transcript());
    });
}

#[test]
fn a_re_send_ends_the_nack_of_an_extension_configuration_that_did_not_fit_a_draining_listener() {
    for variant in [Variant::Sotw, Variant::Delta] {
        let (source, mut pair) = start(variant, Setup::default(), Vec::new());
        let buffer = extension_config("guard").revision(2);
        pair.client.is_draining = true;
        publish(&source, &mut pair, [buffer.clone()]);
        pair.resend_nacked();
        pair.drive();
        assert_eq!(is_rejecting(&mut pair), Some(true), "{}", pair.transcript());

        pair.client.is_draining = false;
        pair.resend_nacked();
        pair.drive();
        assert!(pair.client.has(&EXTENSION_CONFIG, buffer));
        assert_eq!(
            is_rejecting(&mut pair),
            Some(false),
            "{}",
            pair.transcript()
        );
    }
}
