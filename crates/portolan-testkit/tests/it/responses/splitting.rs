//! A response that is too large is split into parts.

use std::collections::BTreeSet;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, SCOPED_ROUTE};
use portolan_core::{Resource, ResourceBuilder, TypeUrl};
use portolan_engine::Event;
use portolan_engine::internal::Response;
use portolan_testkit::{Pair, PlainClient, Setup, TestSource, fixture};

/// Too small for a hundred fixtures.
const MAX: usize = 2_000;

fn pair(client: PlainClient, source: &TestSource) -> Pair<PlainClient> {
    let config = Setup::default_config().with_max_response(MAX);
    Pair::open(client, source, Setup::default().with_config(config))
}

fn name(number: usize) -> String {
    format!("r{number:03}")
}

fn endpoints(range: std::ops::Range<usize>, addresses: &str) -> Vec<fixture::Fixture> {
    range
        .map(|n| fixture::endpoints(name(n).as_str(), addresses))
        .collect()
}

fn clusters(range: std::ops::Range<usize>) -> Vec<fixture::Fixture> {
    range
        .map(|n| fixture::static_cluster(name(n).as_str()))
        .collect()
}

fn len(response: &Response) -> usize {
    let removed: usize = response.removed.iter().map(|name| name.len() + 2).sum();
    response
        .parts()
        .iter()
        .map(bytes::Bytes::len)
        .sum::<usize>()
        + removed
}

fn names(response: &Response) -> BTreeSet<String> {
    response
        .resources
        .iter()
        .map(|r| r.name().to_string())
        .collect()
}

/// Checks that the responses are small, repeat no name, and have `expected` names together.
fn check_parts(responses: &[Response], expected: usize) {
    assert!(responses.len() > 1, "{responses:?}");
    let mut seen = BTreeSet::new();
    let mut nonces = BTreeSet::new();
    for response in responses {
        assert!(len(response) <= MAX, "{} bytes", len(response));
        assert!(nonces.insert(response.nonce));
        for name in names(response) {
            assert!(seen.insert(name.clone()), "{name} was sent twice");
        }
    }
    assert_eq!(seen.len(), expected);
}

fn oversized(pair: &mut Pair<PlainClient>) -> usize {
    let events = pair.take_events().into_iter();
    events
        .filter(|event| matches!(event, Event::Oversized { .. }))
        .count()
}

#[test]
fn c140_c424_a_large_first_response_is_split() {
    let source = TestSource::new();
    source.put(endpoints(0..100, "1"));
    let all: Vec<_> = (0..100).map(name).collect();
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let mut pair = pair(client, &source);
        pair.client
            .subscribe(&ENDPOINT, all.iter().map(String::as_str));
        pair.drive();
        check_parts(pair.client.received(), 100);
        assert_eq!(oversized(&mut pair), 0);
        let before = pair.client.received().len();
        source.put([fixture::endpoints("r000", "2")]);
        pair.drive();
        assert_eq!(
            pair.client.received().len(),
            before + 1,
            "the rest is known"
        );
        source.put([fixture::endpoints("r000", "1")]);
    }
}

#[test]
fn c425_a_large_delta_response_to_a_wildcard_is_split() {
    let source = TestSource::new();
    source.put(clusters(0..500));
    let mut pair = pair(PlainClient::delta(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    check_parts(pair.client.received(), 500);
}

#[test]
fn c141_c426_sotw_responses_of_full_state_types_are_not_split() {
    let source = TestSource::new();
    source.put(clusters(0..100));
    let mut pair = pair(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    assert_eq!(pair.client.received().len(), 1);
    assert_eq!(oversized(&mut pair), 1);
}

#[test]
fn c427_an_oversized_resource_is_sent_alone_and_reported() {
    let source = TestSource::new();
    let large = "x".repeat(2 * MAX);
    source.put([
        fixture::endpoints("a", "1"),
        fixture::endpoints("large", &large),
        fixture::endpoints("z", "1"),
    ]);
    let mut pair = pair(PlainClient::delta(), &source);
    pair.client.subscribe(&ENDPOINT, ["a", "large", "z"]);
    pair.drive();
    let sent: Vec<_> = pair.client.received().iter().map(names).collect();
    assert_eq!(
        sent,
        [["a"], ["large"], ["z"]].map(|names| names.map(str::to_owned).into())
    );
    assert_eq!(oversized(&mut pair), 1);
}

#[test]
fn a_response_that_fits_is_not_reported_as_oversized() {
    let mut counts = BTreeSet::new();
    for max in 300..600 {
        let source = TestSource::new();
        source.put(endpoints(0..2, "1"));
        let config = Setup::default_config().with_max_response(max);
        let setup = Setup::default().with_config(config);
        let mut pair = Pair::open(PlainClient::delta(), &source, setup);
        pair.client.subscribe(&ENDPOINT, ["r000", "r001"]);
        pair.drive();
        let count = pair.client.received().len();
        if count == 1 {
            assert_eq!(oversized(&mut pair), 0, "{max}");
        }
        counts.insert(count);
    }
    assert_eq!(counts, [1, 2].into());
}

/// Replaces the two resources that a client has by a hundred others. Returns the responses.
fn replaced(url: &TypeUrl) -> Vec<Response> {
    let source = TestSource::new();
    let resource =
        |name: &str| -> ResourceBuilder { Resource::builder(url.clone(), name, vec![b'x'; 100]) };
    source.edit(|snapshot| {
        snapshot.upsert(resource("old-1")).expect("it is valid");
        snapshot.upsert(resource("old-2")).expect("it is valid");
    });
    let mut pair = pair(PlainClient::delta(), &source);
    pair.client.subscribe(url, ["*"]);
    pair.drive();
    let before = pair.client.received().len();
    source.edit(|snapshot| {
        snapshot.remove(url, "old-1").remove(url, "old-2");
        for number in 0..100 {
            snapshot
                .upsert(resource(&name(number)))
                .expect("it is valid");
        }
    });
    pair.drive();
    pair.client.received()[before..].to_vec()
}

fn removals(responses: &[Response]) -> Vec<usize> {
    responses
        .iter()
        .map(|response| response.removed.len())
        .collect()
}

#[test]
fn removed_listeners_are_in_the_first_part_and_removed_clusters_in_the_last() {
    let listeners = replaced(&LISTENER);
    check_parts(&listeners, 100);
    assert_eq!(
        removals(&listeners).first(),
        Some(&2),
        "their ports may be needed"
    );
    let clusters = replaced(&CLUSTER);
    check_parts(&clusters, 100);
    assert_eq!(removals(&clusters).last(), Some(&2), "they may be in use");
    assert_eq!(removals(&clusters).iter().sum::<usize>(), 2);
}

#[test]
fn c211_scoped_routes_change_in_one_response() {
    let scopes = replaced(&SCOPED_ROUTE);
    assert_eq!(scopes.len(), 1);
    assert_eq!(scopes[0].removed.len(), 2);
}

#[test]
fn many_removed_names_are_split() {
    let source = TestSource::new();
    source.put(clusters(0..300));
    let mut pair = pair(PlainClient::delta(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    let before = pair.client.received().len();
    source.edit(|snapshot| {
        for number in 0..300 {
            snapshot.remove(&CLUSTER, &name(number));
        }
    });
    pair.drive();
    let responses = &pair.client.received()[before..];
    assert!(responses.len() > 1 && responses.iter().all(|response| len(response) <= MAX));
    assert_eq!(removals(responses).iter().sum::<usize>(), 300);
}

/// A client that was sent a hundred load assignments.
fn endpoints_sent(source: &TestSource, client: PlainClient) -> Pair<PlainClient> {
    source.put(endpoints(0..100, "1"));
    let mut pair = pair(client, source);
    let all: Vec<_> = (0..100).map(name).collect();
    pair.client
        .subscribe(&ENDPOINT, all.iter().map(String::as_str));
    pair.drive();
    pair
}

#[test]
fn the_parts_do_not_wait_for_each_other_but_the_next_change_waits_for_the_last_one() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let source = TestSource::new();
        let mut pair = endpoints_sent(&source, client);
        pair.client.set_acks(false);
        let before = pair.client.received().len();
        source.put(endpoints(0..100, "2"));
        pair.drive();
        let parts = pair.client.received()[before..].to_vec();
        check_parts(&parts, 100);

        source.put(endpoints(0..1, "3"));
        pair.drive();
        let first = parts[0].nonce.to_string();
        pair.client.answer(&ENDPOINT, &first, None);
        pair.drive();
        assert_eq!(
            pair.client.received().len(),
            before + parts.len(),
            "the last is unread"
        );
        let last = parts[parts.len() - 1].nonce.to_string();
        pair.client.answer(&ENDPOINT, &last, None);
        pair.drive();
        assert_eq!(pair.client.received().len(), before + parts.len() + 1);
    }
}

#[test]
fn no_other_response_is_sent_between_the_parts() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let source = TestSource::new();
        source.put(endpoints(0..100, "1"));
        let mut pair = pair(client, &source);
        pair.set_window(1);
        pair.set_reading(false);
        let all: Vec<_> = (0..100).map(name).collect();
        pair.client
            .subscribe(&ENDPOINT, all.iter().map(String::as_str));
        pair.drive();
        // A type that is sent before endpoints, and content that is newer than the response in flight.
        pair.client.subscribe(&CLUSTER, ["c"]);
        source.put([
            fixture::static_cluster("c"),
            fixture::endpoints("r099", "2"),
        ]);
        pair.drive();
        pair.set_reading(true);
        pair.drive();
        let responses = pair.client.received();
        let first = responses[0].generation;
        let parts = responses
            .iter()
            .take_while(|r| r.type_url == ENDPOINT && r.generation == first);
        let (parts, later) = responses.split_at(parts.count());
        check_parts(parts, 100);
        let later: Vec<_> = later.iter().map(|r| (&r.type_url, names(r))).collect();
        let expected = [(&CLUSTER, "c"), (&ENDPOINT, "r099")];
        assert_eq!(
            later,
            expected.map(|(url, name)| (url, [name.to_owned()].into()))
        );
    }
}

/// NACKs one part and ACKs the others, in order.
fn nack_one(pair: &mut Pair<PlainClient>, parts: &[Response], rejected: usize) {
    for (at, part) in parts.iter().enumerate() {
        let error = (at == rejected).then(|| portolan_engine::ErrorDetail::new(13, "no"));
        pair.client
            .answer(&ENDPOINT, &part.nonce.to_string(), error);
    }
    pair.drive();
}

#[test]
fn only_the_resources_of_a_nacked_part_are_re_sent() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let source = TestSource::new();
        let mut pair = endpoints_sent(&source, client.without_acks());
        let parts = pair.client.received().to_vec();
        nack_one(&mut pair, &parts, 0);
        let events = pair.take_events();
        let stale = |event: &Event| matches!(event, Event::Nacked { stale: true, .. });
        assert!(!events.iter().any(stale), "no other answer came after it");
        assert_eq!(re_sent(&mut pair, &parts), names(&parts[0]));
    }
}

#[test]
fn the_resources_of_a_nacked_part_are_re_sent_even_after_a_later_response() {
    let source = TestSource::new();
    let mut pair = endpoints_sent(&source, PlainClient::sotw().without_acks());
    source.put([fixture::endpoints("r099", "2")]);
    pair.drive();
    let parts = pair.client.received().to_vec();
    nack_one(&mut pair, &parts, 0);
    assert_eq!(re_sent(&mut pair, &parts), names(&parts[0]));
}

/// The names that a client is sent after `parts`, while it ACKs everything.
fn re_sent(pair: &mut Pair<PlainClient>, parts: &[Response]) -> BTreeSet<String> {
    for _ in 0..2 {
        pair.client.ack(&ENDPOINT);
        pair.drive();
    }
    let again = pair.client.received()[parts.len()..].iter();
    again.flat_map(names).collect()
}

#[test]
fn b14_resources_unsubscribed_between_two_parts_are_not_sent() {
    let source = TestSource::new();
    source.put(endpoints(0..100, "1"));
    let mut pair = pair(PlainClient::delta(), &source);
    pair.set_window(1);
    pair.set_reading(false);
    let all: Vec<_> = (0..100).map(name).collect();
    pair.client
        .subscribe(&ENDPOINT, all.iter().map(String::as_str));
    pair.drive();
    pair.client
        .unsubscribe(&ENDPOINT, all[50..].iter().map(String::as_str));
    pair.drive();
    pair.set_reading(true);
    pair.drive();
    let sent: BTreeSet<_> = pair.client.received().iter().flat_map(names).collect();
    assert_eq!(sent.len(), 50, "{sent:?}");
    let nothing = |response: &Response| names(response).is_empty();
    assert!(!pair.client.received().iter().any(nothing));
}

#[test]
fn c167_a_name_subscribed_again_between_two_parts_is_not_reported_removed() {
    let source = TestSource::new();
    source.put(endpoints(0..100, "1"));
    source.put([fixture::endpoints("x", "1").on_demand(true)]);
    let mut pair = pair(PlainClient::delta(), &source);
    pair.client.subscribe(&ENDPOINT, ["*", "x"]);
    pair.drive();
    let before = pair.client.received().len();
    pair.set_window(1);
    pair.set_reading(false);
    pair.client
        .send(PlainClient::delta_request(&ENDPOINT, ["*"], ["x"]));
    pair.drive();
    pair.client.subscribe(&ENDPOINT, ["x"]);
    pair.drive();
    pair.set_reading(true);
    pair.drive();
    let responses = &pair.client.received()[before..];
    let removed: Vec<_> = responses.iter().flat_map(|r| &r.removed).collect();
    assert!(removed.is_empty(), "{removed:?}");
    let last = responses.last().map(names).expect("an answer");
    assert_eq!(last, ["x".to_owned()].into());
    check_parts(&responses[..responses.len() - 1], 100);
}
