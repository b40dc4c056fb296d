//! A client that applies nothing of a response with an invalid resource still gets all valid ones.

use std::time::Duration;

use portolan_core::well_known::{ENDPOINT, EXTENSION_CONFIG, ROUTE, RUNTIME, SECRET};
use portolan_core::{ResourceFailure, TypeUrl};
use portolan_engine::{ErrorDetail, Event, Variant};
use portolan_testkit::fixture::Fixture;
use portolan_testkit::{Client, Pair, PlainClient, TestSource};

/// About as many names as an Envoy subscribes to at its start.
const NAMES: usize = 300;

const BAD: &str = "n077";

const TYPES: [TypeUrl; 5] = [ENDPOINT, ROUTE, SECRET, EXTENSION_CONFIG, RUNTIME];

const VARIANTS: [Variant; 2] = [Variant::Sotw, Variant::Delta];

fn names() -> Vec<String> {
    (0..NAMES).map(|number| format!("n{number:03}")).collect()
}

/// A resource, which is invalid if it is [`BAD`].
fn resource(url: &TypeUrl, name: &str, revision: u32) -> Fixture {
    let fixture = Fixture::new(url.clone(), name).revision(revision);
    match name == BAD {
        true => fixture.garbled(),
        false => fixture,
    }
}

/// A client that has just subscribed to all names.
fn started(url: &TypeUrl, variant: Variant) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    let names = names();
    source.put(names.iter().map(|name| resource(url, name, 1)));
    let mut pair = Pair::new(PlainClient::new(variant), &source);
    pair.client.subscribe(url, names.iter().map(String::as_str));
    pair.drive();
    (source, pair)
}

/// The names whose resource the client does not have in this revision.
fn missing(pair: &Pair<PlainClient>, url: &TypeUrl, revision: u32) -> Vec<String> {
    let resources = pair.client.resources(url);
    let has = |name: &str| {
        let expected = resource(url, name, revision).build();
        resources
            .get(name)
            .is_some_and(|actual| actual.same_content(&expected))
    };
    let mut names = names();
    names.retain(|name| !has(name));
    names
}

/// Whether each response has all subscribed resources.
fn is_complete(url: &TypeUrl, variant: Variant) -> bool {
    variant == Variant::Sotw && [SECRET, EXTENSION_CONFIG].contains(url)
}

fn settled<C: Client>(pair: &mut Pair<C>) -> Vec<(u64, bool)> {
    let events = pair.take_events().into_iter();
    let settled = events.filter_map(|event| match event {
        Event::Settled {
            generation,
            rejecting,
        } => Some((generation.get(), rejecting)),
        _ => None,
    });
    settled.collect()
}

#[test]
fn c197_a_new_client_gets_every_valid_resource() {
    for url in TYPES {
        for variant in VARIANTS {
            let (_, mut pair) = started(&url, variant);
            assert_eq!(missing(&pair, &url, 1), [BAD], "{url} {variant:?}");
            // Each NACK of several resources causes two responses; secrets in SotW need some more.
            let responses = pair.client.received().len();
            assert!(responses <= 40, "{url} {variant:?}: {responses} responses");
            assert_eq!(settled(&mut pair), [(1, true)], "{url} {variant:?}");
        }
    }
}

#[test]
fn c197_changes_of_valid_resources_reach_the_client_at_once() {
    for url in TYPES {
        for variant in VARIANTS {
            let (source, mut pair) = started(&url, variant);
            let responses = pair.client.received().len();
            source.put(names().iter().map(|name| resource(&url, name, 2)));
            pair.drive();
            assert_eq!(missing(&pair, &url, 2), [BAD], "{url} {variant:?}");
            // One response has the invalid resource. If it was never ACKed, a response without it follows.
            let caused = pair.client.received().len() - responses;
            assert_eq!(
                caused,
                2 + usize::from(is_complete(&url, variant)),
                "{url} {variant:?}"
            );
            settled(&mut pair);
            source.put([Fixture::new(url.clone(), BAD).revision(3)]);
            pair.drive();
            assert!(
                pair.client.resources(&url).contains_key(BAD),
                "{url} {variant:?}"
            );
            assert_eq!(settled(&mut pair), [(3, false)], "{url} {variant:?}");
        }
    }
}

#[test]
fn c197_newer_content_replaces_a_resource_that_waits_to_be_re_sent() {
    let url = ENDPOINT;
    let source = TestSource::new();
    let names = ["a", "b", "c", BAD];
    source.put(names.map(|name| resource(&url, name, 1)));
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&url, names);
    pair.drive();
    pair.client.nack(&url);
    pair.drive();
    source.put([resource(&url, "c", 2)]);
    source.remove(&url, ["b"]);
    pair.drive();
    pair.client.ack(&url);
    pair.drive();
    pair.expect([
        "> EDS [a b c n077] v= n=",
        "< EDS v1 n1 [a b c n077]",
        "> NACK EDS n1",
        "< EDS v1 n2 [a b]",
        "> ACK EDS n2",
        "< EDS v2 n3 [c@2 n077]",
    ]);
}

#[test]
fn c197_re_sending_ends_if_the_client_nacks_every_resource() {
    for url in TYPES {
        for variant in VARIANTS {
            let source = TestSource::new();
            let names = &names()[..32];
            source.put(names.iter().map(|name| resource(&url, name, 1)));
            let mut client = PlainClient::new(variant);
            client.reject_when(|_| true);
            let mut pair = Pair::new(client, &source);
            pair.client
                .subscribe(&url, names.iter().map(String::as_str));
            pair.drive();
            let responses = pair.client.received().len();
            // Between two secrets that were never ACKed, the ACKed ones are sent alone.
            let each = if is_complete(&url, variant) { 4 } else { 2 };
            assert!(
                (names.len()..=each * names.len()).contains(&responses),
                "{url} {variant:?}: {responses}"
            );
            pair.advance(Duration::from_hours(1));
            assert_eq!(pair.client.received().len(), responses, "{url} {variant:?}");
        }
    }
}

#[test]
fn an_invalid_resource_stays_rejected_when_another_is_removed() {
    for url in TYPES {
        for variant in VARIANTS {
            let source = TestSource::new();
            let mut pair = Pair::new(PlainClient::new(variant), &source);
            let names = ["a", "b", "c", BAD];
            source.put(names.map(|name| resource(&url, name, 1)));
            for count in 1..=names.len() {
                pair.client.subscribe(&url, names[..count].iter().copied());
                pair.drive();
            }
            assert_eq!(
                settled(&mut pair).last(),
                Some(&(1, true)),
                "{url} {variant:?}"
            );
            source.remove(&url, ["b"]);
            pair.drive();
            assert_eq!(settled(&mut pair), [(2, true)], "{url} {variant:?}");
            source.put([resource(&url, "a", 2)]);
            pair.drive();
            assert_eq!(
                settled(&mut pair),
                [(3, true)],
                "{url} {variant:?}\n{}",
                pair.transcript()
            );
        }
    }
}

#[test]
fn c198_a_resource_that_returns_after_a_re_sent_removal_is_sent_with_others() {
    let source = TestSource::new();
    source.put([Fixture::new(RUNTIME, "other")]);
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&ROUTE, ["a", "b"]);
    pair.drive();
    pair.client.nack(&ROUTE);
    pair.drive();
    pair.client.subscribe(&ROUTE, ["c"]);
    pair.drive();
    pair.skip();
    source.put(["a", "b", "c"].map(|name| resource(&ROUTE, name, 1)));
    pair.drive();
    pair.expect(["< RDS n5 [a b c]"]);
}

#[test]
fn c196_a_nack_of_an_older_response_re_sends_no_resource_that_was_nacked_since() {
    let source = TestSource::new();
    source.put(["a", "b"].map(|name| resource(&ROUTE, name, 1)));
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&ROUTE, ["a", "b"]);
    pair.drive();
    source.put([resource(&ROUTE, "a", 2)]);
    pair.drive();
    pair.skip();
    for nonce in ["2", "1"] {
        let error = ErrorDetail::new(13, "no");
        pair.client.answer(&ROUTE, nonce, Some(error));
    }
    pair.drive();
    pair.expect(["> NACK RDS n2", "> NACK RDS n1", "< RDS n3 [b]"]);
}

#[test]
fn a_wildcard_that_starts_while_resources_are_re_sent_causes_one_response_for_each() {
    let source = TestSource::new();
    source.put(["a", "b"].map(|name| resource(&ROUTE, name, 1)));
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&ROUTE, ["a", "b"]);
    pair.drive();
    pair.client.nack(&ROUTE);
    pair.set_window(1);
    pair.set_reading(false);
    pair.drive();
    pair.client.subscribe(&ROUTE, ["*"]);
    pair.drive();
    pair.skip();
    pair.set_reading(true);
    pair.drive();
    pair.expect(["< RDS n3 [b]", "< RDS n4 [a]"]);
}

#[test]
fn c198_a_nacked_removal_is_re_sent_if_an_error_replaced_the_resource() {
    let source = TestSource::new();
    source.put([resource(&ROUTE, "b", 1)]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.subscribe(&ROUTE, ["*"]);
    pair.drive();
    pair.client.set_acks(false);
    pair.skip();
    source.put([resource(&ROUTE, "a", 1)]);
    source.edit(|snapshot| {
        let failure = ResourceFailure::unavailable("no");
        snapshot.upsert_failure(ROUTE, "b", failure).unwrap();
    });
    pair.drive();
    pair.expect(["< RDS n2 [a] -[b]"]);
    pair.client.nack(&ROUTE);
    pair.drive();
    pair.expect(["> NACK RDS n2", "< RDS n3 [a]", "< RDS n4 [] -[b]"]);
}
