//! The nonces of requests, and requests whose nonce is unknown.

use std::assert_matches;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER};
use portolan_engine::{Event, Limits};
use portolan_testkit::{Pair, PlainClient, Setup, TestSource, fixture};

fn endpoints(client: PlainClient) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    source.put(["a", "b", "c"].map(|name| fixture::endpoints(name, "1")));
    let mut pair = Pair::new(client.without_acks(), &source);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    pair.skip();
    pair.take_events();
    (source, pair)
}

fn acked(events: &[Event]) -> Vec<String> {
    let nonces = events.iter().filter_map(|e| match e {
        Event::Acked { nonce, .. } => Some(nonce.to_string()),
        _ => None,
    });
    nonces.collect()
}

#[test]
fn c097_c188_c203_an_ack_is_reported_once_and_not_answered() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let (_, mut pair) = endpoints(client);
        pair.client.ack(&ENDPOINT);
        pair.client.ack(&ENDPOINT);
        pair.drive();
        assert_eq!(pair.client.received().len(), 1);
        assert_eq!(acked(&pair.take_events()), ["1"]);
    }
}

#[test]
fn c114_c193_a_request_with_an_unknown_nonce_acks_nothing_but_subscribes() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        for nonce in ["zzz", "0", "01", "-1", "99", "18446744073709551616"] {
            let (_, mut pair) = endpoints(client_like(&client));
            match portolan_testkit::Client::variant(&client) {
                portolan_engine::Variant::Sotw => {
                    let mut request = pair.client.sotw_request(&ENDPOINT, ["a", "b"]);
                    request.nonce = nonce.into();
                    pair.client.send(request);
                }
                _ => {
                    let mut request = PlainClient::delta_request(&ENDPOINT, ["b"], []);
                    request.nonce = nonce.into();
                    pair.client.send(request);
                }
            }
            pair.drive();
            let events = pair.take_events();
            assert_eq!(acked(&events), [""; 0]);
            assert!(events.iter().any(|e| matches!(e, Event::StaleNonce { .. })));
            assert_eq!(pair.client.resources(&ENDPOINT).len(), 2, "{nonce}");
            assert!(pair.error().is_none());
        }
    }
}

#[test]
fn an_unknown_nonce_is_reported_before_the_first_response_too() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let mut pair = Pair::new(client, &TestSource::new());
        pair.client.subscribe(&ENDPOINT, ["a"]);
        pair.drive();
        pair.take_events();
        pair.client.answer(&ENDPOINT, "zzz", None);
        pair.drive();
        let events = pair.take_events();
        assert_matches!(&events[..], [Event::StaleNonce { nonce, .. }] if nonce == "zzz");
    }
}

fn client_like(client: &PlainClient) -> PlainClient {
    PlainClient::new(portolan_testkit::Client::variant(client))
}

#[test]
fn the_event_for_a_long_unknown_nonce_is_truncated() {
    let (_, mut pair) = endpoints(PlainClient::sotw());
    let mut request = pair.client.sotw_request(&ENDPOINT, ["a"]);
    request.nonce = "x".repeat(1 << 16);
    pair.client.send(request);
    pair.drive();
    let events = pair.take_events();
    assert_matches!(&events[..], [Event::StaleNonce { nonce, .. }] if nonce.len() == 64);
}

#[test]
fn an_empty_request_without_a_nonce_is_no_wildcard_after_a_subscribed_name() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.drive();
    pair.skip();
    let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
    request.nonce.clear();
    pair.client.send(request);
    pair.drive();
    pair.expect(["> CDS [] v=v1 n="]);
}

#[test]
fn a_request_without_a_nonce_replaces_the_wildcard_by_its_names() {
    let source = TestSource::new();
    source.put([fixture::endpoints("a", "1")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, ["*"]);
    pair.drive();
    pair.set_window(0);
    for names in [["*"], ["x"]] {
        let mut request = pair.client.sotw_request(&CLUSTER, names);
        request.nonce.clear();
        request.version.clear();
        pair.client.send(request);
    }
    pair.drive();
    pair.skip();
    pair.set_window(1);
    pair.drive();
    pair.expect_quiet();
}

#[test]
fn c090_c187_b48_nonces_are_unique_over_all_types() {
    let (source, mut pair) = endpoints(PlainClient::sotw());
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&LISTENER, []);
    pair.drive();
    for revision in 2..300 {
        source.put([
            fixture::static_cluster("c").revision(revision),
            fixture::endpoints("a", revision),
        ]);
        pair.drive();
        pair.client.ack(&ENDPOINT);
        pair.client.ack(&CLUSTER);
        pair.drive();
    }
    let mut nonces: Vec<_> = pair.client.received().iter().map(|r| r.nonce).collect();
    let count = nonces.len();
    nonces.dedup();
    assert!(count > 500 && nonces.len() == count && nonces.is_sorted());
}

#[test]
fn responses_above_the_limit_of_unacked_ones_are_assumed_accepted() {
    let source = TestSource::new();
    let names: Vec<_> = (0..66).map(|i| format!("e{i:02}")).collect();
    source.put(names.iter().map(|n| fixture::endpoints(n, "1")));
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    for name in &names {
        pair.client.subscribe(&ENDPOINT, [name.as_str()]);
    }
    pair.drive();
    let events = pair.take_events();
    let assumed: Vec<_> = events
        .iter()
        .filter_map(|e| match e {
            Event::AssumedAcked { nonce, .. } => Some(nonce.to_string()),
            _ => None,
        })
        .collect();
    assert_eq!(assumed, ["1", "2"]);
    pair.client.answer(&ENDPOINT, "1", None);
    pair.client.answer(&ENDPOINT, "3", None);
    pair.drive();
    assert_eq!(acked(&pair.take_events()), ["3"]);
    assert!(pair.error().is_none());
}

#[test]
fn the_limit_of_unacked_responses_is_configurable() {
    let source = TestSource::new();
    source.put([fixture::endpoints("a", "1"), fixture::endpoints("b", "1")]);
    let limits = Limits::default().with_unacked(1);
    let setup = Setup::default().with_config(Setup::default_config().with_limits(limits));
    let mut pair = Pair::open(PlainClient::sotw().without_acks(), &source, setup);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.drive();
    let assumed = |e: &Event| matches!(e, Event::AssumedAcked { .. });
    assert_eq!(pair.take_events().iter().filter(|e| assumed(e)).count(), 1);
}

#[test]
fn a_request_without_a_nonce_is_answered_with_a_removal_that_preceded_it() {
    // C-126
    let source = TestSource::new();
    source.put([fixture::static_cluster("a").bad()]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.drive();
    pair.skip();
    pair.set_window(0);
    let mut afresh = pair.client.sotw_request(&CLUSTER, ["a"]);
    afresh.nonce.clear();
    pair.client.send(afresh);
    pair.drive();
    source.remove(&CLUSTER, ["a"]);
    pair.set_window(1);
    pair.drive();
    pair.expect(["> CDS [a] v= n=", "< CDS v2 n2 []", "> ACK CDS n2"]);
}

#[test]
fn a_repeated_ack_is_not_stale() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let source = TestSource::new();
        source.put([fixture::endpoints("a", "1")]);
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&ENDPOINT, ["a"]);
        pair.drive();
        pair.client.ack(&ENDPOINT);
        pair.drive();
        let events = pair.take_events();
        let acked = |e: &&Event| matches!(e, Event::Acked { .. });
        assert_eq!(events.iter().filter(acked).count(), 1, "{events:?}");
        let stale = |e: &Event| matches!(e, Event::StaleNonce { .. });
        assert!(!events.iter().any(stale), "{events:?}");
    }
}
