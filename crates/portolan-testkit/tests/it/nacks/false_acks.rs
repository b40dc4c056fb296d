//! Envoy ACKs a secret or an extension configuration that it has NACKed, if it receives the same bytes again.

use std::collections::BTreeMap;
use std::time::Duration;

use portolan_core::well_known::{EXTENSION_CONFIG, SECRET};
use portolan_core::{Node, Resource, TypeUrl};
use portolan_engine::internal::{Request, Response};
use portolan_engine::{ErrorDetail, Event, Variant};
use portolan_testkit::fixture::Fixture;
use portolan_testkit::{Client, Pair, PlainClient, Setup, TestSource};

/// Skips the resource that it received last under a name, and stops at the first invalid one.
#[derive(Debug)]
struct Skipping {
    inner: PlainClient,
    invalid: Resource,
    last: BTreeMap<String, Resource>,
}

impl Client for Skipping {
    fn variant(&self) -> Variant {
        self.inner.variant()
    }

    fn handle_connected(&mut self, now: Duration) {
        self.inner.handle_connected(now);
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        let is_nacked = response.resources.iter().any(|resource| {
            let last = self
                .last
                .insert(resource.name().to_string(), resource.clone());
            resource.name() == self.invalid.name()
                && resource.body() == self.invalid.body()
                && last.is_none_or(|it| it.body() != resource.body())
        });
        if is_nacked {
            let error = Some(ErrorDetail::new(13, "Failed to load private key"));
            self.inner
                .answer(&response.type_url, &response.nonce.to_string(), error);
        } else {
            self.inner.handle_response(now, response);
        }
    }

    fn poll_request(&mut self) -> Option<Request> {
        self.inner.poll_request()
    }
}

fn resources(url: &TypeUrl, names: &[String], revision: u32) -> Vec<Fixture> {
    let resource = |name: &String| Fixture::new(url.clone(), name.as_str()).revision(revision);
    names.iter().map(resource).collect()
}

/// A client for which revision 2 of one name is invalid, after it has received revision `first` of all names.
fn start(
    url: &TypeUrl,
    variant: Variant,
    names: &[String],
    bad: usize,
    first: u32,
) -> (TestSource, Pair<Skipping>) {
    let source = TestSource::new();
    source.put(resources(url, names, first));
    let client = Skipping {
        inner: PlainClient::new(variant),
        invalid: resources(url, names, 2).remove(bad).build(),
        last: BTreeMap::new(),
    };
    let setup = Setup::default().with_node(Node::new("n").with_user_agent("envoy", "1.40.0"));
    let mut pair = Pair::open(client, &source, setup);
    pair.client
        .inner
        .subscribe(url, names.iter().map(String::as_str));
    pair.drive();
    (source, pair)
}

fn reconnect(pair: &mut Pair<Skipping>, url: &TypeUrl, names: &[String]) {
    pair.connect();
    resume(pair, url, names);
}

fn resume(pair: &mut Pair<Skipping>, url: &TypeUrl, names: &[String]) {
    let (client, names) = (&mut pair.client.inner, names.iter().map(String::as_str));
    let held = client.resources(url);
    let versions = held
        .iter()
        .map(|(name, it)| (name.as_str(), it.version().as_str()));
    match client.variant() {
        Variant::Sotw => client.subscribe(url, names),
        _ => client.resume(url, names, versions),
    }
    pair.drive();
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("n{number:03}")).collect()
}

/// Whether the stream has last settled with a NACK.
fn is_rejecting(pair: &mut Pair<Skipping>) -> Option<bool> {
    let mut events = pair.take_events().into_iter().rev();
    events.find_map(|event| match event {
        Event::Settled { rejecting, .. } => Some(rejecting),
        _ => None,
    })
}

#[test]
fn a_resource_that_envoy_skips_stays_nacked_until_it_is_corrected() {
    for url in [SECRET, EXTENSION_CONFIG] {
        for variant in [Variant::Sotw, Variant::Delta] {
            for (count, bad, first) in [
                (2, 0, 1),
                (2, 1, 1),
                (2, 0, 2),
                (5, 3, 2),
                (100, 3, 1),
                (100, 77, 2),
            ] {
                let (names, case) = (
                    names(count),
                    format!("{url} {variant:?} {count} {bad} {first}"),
                );
                let (source, mut pair) = start(&url, variant, &names, bad, first);
                source.put(resources(&url, &names, 2));
                pair.drive();
                assert_eq!(is_rejecting(&mut pair), Some(true), "{case}");
                pair.resend_nacked();
                pair.drive();
                assert_ne!(
                    is_rejecting(&mut pair),
                    Some(false),
                    "after a re-send: {case}"
                );
                reconnect(&mut pair, &url, &names);
                let is_nack = |event: &Event| matches!(event, Event::Nacked { .. });
                let events = pair.take_events();
                assert!(events.iter().any(is_nack), "after a reconnect: {case}");
                let is_clean = |event: &Event| {
                    matches!(
                        event,
                        Event::Settled {
                            rejecting: false,
                            ..
                        }
                    )
                };
                assert!(!events.iter().any(is_clean), "after a reconnect: {case}");
                source.put(resources(&url, &names[bad..=bad], 3));
                pair.drive();
                assert_eq!(
                    is_rejecting(&mut pair),
                    Some(false),
                    "after the correction: {case}\n{}",
                    pair.transcript()
                );
            }
        }
    }
}

#[test]
fn a_nacked_resource_that_returns_unchanged_counts_as_nacked_again() {
    for url in [SECRET, EXTENSION_CONFIG] {
        for variant in [Variant::Sotw, Variant::Delta] {
            let case = format!("{url} {variant:?}");
            let names = names(1);
            let (source, mut pair) = start(&url, variant, &names, 0, 2);
            assert_eq!(is_rejecting(&mut pair), Some(true), "{case}");

            source.remove(&url, names.iter().map(String::as_str));
            pair.drive();
            assert_eq!(is_rejecting(&mut pair), Some(false), "removed: {case}");

            source.put(resources(&url, &names, 2));
            pair.drive();
            assert_eq!(is_rejecting(&mut pair), Some(true), "returned: {case}");

            source.put(resources(&url, &names, 3));
            pair.drive();
            assert_eq!(is_rejecting(&mut pair), Some(false), "corrected: {case}");
        }
    }
}

#[test]
fn a_server_without_a_record_of_the_nack_reports_it_until_the_resource_is_corrected() {
    for url in [SECRET, EXTENSION_CONFIG] {
        for variant in [Variant::Sotw, Variant::Delta] {
            for (count, bad, first) in [(1, 0, 1), (1, 0, 2), (2, 1, 1), (5, 3, 2), (60, 33, 1)] {
                let names = names(count);
                let case = format!("{url} {variant:?} {count} {bad} {first}");
                let (source, mut pair) = start(&url, variant, &names, bad, first);
                source.put(resources(&url, &names, 2));
                pair.drive();
                let restart = |pair: &mut Pair<Skipping>| {
                    pair.take_events();
                    pair.connect_to(&source);
                    resume(pair, &url, &names);
                    is_rejecting(pair)
                };
                for _ in 0..3 {
                    let is_rejecting = restart(&mut pair);
                    assert_eq!(is_rejecting, Some(true), "{case}\n{}", pair.transcript());
                }
                source.put(resources(&url, &names[bad..=bad], 3));
                pair.drive();
                assert_eq!(is_rejecting(&mut pair), Some(false), "{case}");
                let is_rejecting = restart(&mut pair);
                assert_eq!(is_rejecting, Some(false), "{case}\n{}", pair.transcript());
            }
        }
    }
}

#[test]
fn after_a_restart_a_change_of_a_valid_secret_does_not_hide_the_invalid_one() {
    for variant in [Variant::Sotw, Variant::Delta] {
        let names = names(3);
        let (source, mut pair) = start(&SECRET, variant, &names, 0, 1);
        source.put(resources(&SECRET, &names[..1], 2));
        pair.drive();
        for revision in 3..6 {
            pair.connect_to(&source);
            resume(&mut pair, &SECRET, &names);
            source.put(resources(&SECRET, &names[1..], revision));
            pair.drive();
            let is_rejecting = is_rejecting(&mut pair);
            assert_eq!(is_rejecting, Some(true), "{}", pair.transcript());
        }
    }
}

#[test]
fn with_delta_a_change_of_a_valid_secret_does_not_hide_the_invalid_one_beside_it() {
    let names = names(16);
    let (source, mut pair) = start(&SECRET, Variant::Delta, &names, 7, 2);
    source.put(resources(&SECRET, &names[..7], 3));
    source.put(resources(&SECRET, &names[8..], 3));
    pair.drive();
    assert_eq!(is_rejecting(&mut pair), Some(true));
}
