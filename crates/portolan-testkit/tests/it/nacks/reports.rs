//! NACKs are reported once and start no loop, and the client still gets the valid resources of the response.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_engine::{ErrorDetail, Event, Limits};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource, fixture};

/// A delta client of three listeners that NACKed a response with two of them.
fn nacked_listeners() -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    source.put([
        fixture::listener("good", "c"),
        fixture::listener("poor", "c"),
        fixture::listener("other", "c"),
    ]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.subscribe(&LISTENER, ["good", "poor", "other"]);
    pair.drive();
    source.put([
        fixture::listener("good", "d"),
        fixture::listener("poor", "d").garbled(),
    ]);
    pair.drive();
    pair.expect([
        "> LDS +[good poor other]",
        "< LDS n1 [good other poor]",
        "> ACK LDS n1",
        "< LDS n2 [good@2 poor@2]",
        "> NACK LDS n2",
    ]);
    (source, pair)
}

#[test]
fn a_listener_re_sent_since_its_nack_is_not_sent_again_with_the_correction() {
    let (source, mut pair) = nacked_listeners();
    pair.client.subscribe(&LISTENER, ["good"]);
    pair.drive();
    source.put([fixture::listener("poor", "e")]);
    pair.drive();
    pair.expect([
        "> LDS +[good]",
        "< LDS n3 [good@2]",
        "> ACK LDS n3",
        "< LDS n4 [poor@3]",
        "> ACK LDS n4",
    ]);
}

#[test]
fn a_change_of_a_listener_re_sent_since_its_nack_is_sent_alone() {
    let (source, mut pair) = nacked_listeners();
    pair.client.subscribe(&LISTENER, ["good"]);
    pair.drive();
    pair.skip();
    source.put([fixture::listener("good", "e")]);
    pair.drive();
    pair.expect(["< LDS n4 [good@3]", "> ACK LDS n4"]);
}

#[test]
fn a_change_of_a_valid_listener_re_sends_the_others_of_the_nacked_response() {
    let (source, mut pair) = nacked_listeners();
    source.put([fixture::listener("good", "e")]);
    pair.drive();
    pair.expect(["< LDS n3 [good@3 poor@2]", "> NACK LDS n3"]);
}

#[test]
fn an_unsubscribed_listener_of_a_nacked_response_is_not_reported_removed() {
    let (source, mut pair) = nacked_listeners();
    pair.client.unsubscribe(&LISTENER, ["poor"]);
    pair.drive();
    pair.skip();
    source.put([fixture::listener("good", "e")]);
    pair.drive();
    pair.expect(["< LDS n3 [good@3]", "> ACK LDS n3"]);
}

#[test]
fn deleting_the_invalid_listener_re_sends_the_valid_ones() {
    let (source, mut pair) = nacked_listeners();
    source.remove(&LISTENER, ["poor"]);
    pair.drive();
    pair.expect(["< LDS n3 [good@2] -[poor]", "> ACK LDS n3"]);
}

#[test]
fn a_reply_with_the_corrected_listener_re_sends_the_valid_ones_although_changes_are_paced() {
    let (source, mut pair) = nacked_listeners();
    pair.client.set_acks(false);
    source.put([fixture::listener("other", "d")]);
    pair.drive();
    source.put([
        fixture::listener("other", "e"),
        fixture::listener("poor", "e"),
    ]);
    pair.drive();
    pair.expect(["< LDS n3 [other@2]"]);
    pair.client.subscribe(&LISTENER, ["poor"]);
    pair.drive();
    pair.expect(["> LDS +[poor]", "< LDS n4 [good@2 poor@3]"]);
}

#[test]
fn a_nack_of_an_older_response_does_not_affect_a_listener_that_was_re_sent() {
    let source = TestSource::new();
    source.put([fixture::listener("a", "c"), fixture::listener("b", "c")]);
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&LISTENER, ["a", "b"]);
    pair.client.subscribe(&LISTENER, ["b"]);
    pair.drive();
    pair.client.answer(&LISTENER, "2", None);
    pair.client
        .answer(&LISTENER, "1", Some(ErrorDetail::new(13, "no")));
    pair.drive();
    expect_only_a_again(&source, &mut pair);
}

/// Only `a` counts as NACKed, so neither its re-send nor its next version includes another listener.
fn expect_only_a_again(source: &TestSource, pair: &mut Pair<PlainClient>) {
    let last = pair.transcript().lines().last();
    assert_eq!(last.map(String::as_str), Some("< LDS n3 [a]"));
    pair.client.nack(&LISTENER);
    pair.drive();
    pair.skip();
    source.put([fixture::listener("a", "d").revision(2)]);
    pair.drive();
    pair.expect(["< LDS n4 [a@2]"]);
}

#[test]
fn the_error_message_of_a_nack_is_escaped_and_truncated() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let limits = Limits::default().with_nack_text(20);
    let config = Setup::default_config().with_limits(limits);
    let setup = Setup::default().with_config(config);
    let mut pair = Pair::open(PlainClient::delta().without_acks(), &source, setup);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    let text = format!("no\n{}", "x".repeat(10_000));
    pair.client
        .answer(&CLUSTER, "1", Some(ErrorDetail::new(13, text)));
    pair.drive();
    let events = pair.take_events();
    assert_eq!(nack_text(&events), format!("no\\n{}", "x".repeat(16)));
}

fn nack_text(events: &[Event]) -> &str {
    for event in events {
        if let Event::Nacked { message, .. } = event {
            return message;
        }
    }
    panic!("no NACK was reported: {events:?}")
}

#[test]
fn by_default_four_kibibytes_of_an_error_message_are_kept() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    let text = "x".repeat(1 << 20);
    pair.client
        .answer(&CLUSTER, "1", Some(ErrorDetail::new(13, text)));
    pair.drive();
    let events = pair.take_events();
    assert_eq!(nack_text(&events).len(), 4096);
}

#[test]
fn c111_a_stale_nack_is_reported_and_affects_only_resources_that_were_not_replaced() {
    let source = TestSource::new();
    source.put([fixture::endpoints("a", "1"), fixture::endpoints("b", "1")]);
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.drive();
    source.put([fixture::endpoints("b", "2")]);
    pair.drive();
    pair.client
        .answer(&ENDPOINT, "1", Some(ErrorDetail::new(13, "no")));
    pair.client.answer(&ENDPOINT, "2", None);
    pair.drive();
    let events = pair.take_events();
    let verdicts: Vec<_> = events
        .iter()
        .filter_map(|e| match e {
            Event::Nacked {
                stale, generation, ..
            } => Some(("nacked", *stale, generation.get())),
            Event::Acked { generation, .. } => Some(("acked", false, generation.get())),
            _ => None,
        })
        .collect();
    assert_eq!(verdicts, [("nacked", true, 1), ("acked", false, 2)]);
    // The client may have stopped at the endpoints that were replaced since, before it applied the others.
    pair.expect([
        "> EDS [a b] v= n=",
        "< EDS v1 n1 [a b]",
        "< EDS v2 n2 [b@2]",
        "> NACK EDS n1",
        "> ACK EDS n2",
        "< EDS v2 n3 [a]",
    ]);
}

#[test]
fn envoy_keeps_the_valid_clusters_and_gets_the_corrected_one() {
    for kind in EnvoyMux::ALL {
        let source = TestSource::new();
        source.put([fixture::static_cluster("a")]);
        let mut pair = Pair::new(EnvoyClient::new(kind), &source);
        pair.drive();
        source.put([
            fixture::static_cluster("good"),
            fixture::static_cluster("poor").bad(),
        ]);
        pair.drive();
        assert_eq!(pair.client.clusters().len(), 2, "{kind:?}");
        source.put([fixture::static_cluster("poor")]);
        pair.drive();
        assert_eq!(pair.client.clusters().len(), 3, "{kind:?}");
    }
}

#[test]
fn clusters_of_an_undecodable_response_warm_when_they_are_re_sent() {
    // Envoy applied nothing of the NACKed response, so the next response has the unchanged cluster too.
    for kind in EnvoyMux::ALL {
        let source = TestSource::new();
        source.put([fixture::cluster("a"), fixture::endpoints("a", "1")]);
        let mut pair = Pair::new(EnvoyClient::new(kind), &source);
        pair.drive();
        source.put([
            fixture::cluster("a").revision(2),
            fixture::static_cluster("poor").garbled(),
        ]);
        pair.drive();
        assert_eq!(pair.client.clusters()["a"], "eds=a", "{kind:?}");
        source.put([fixture::static_cluster("poor")]);
        pair.advance(Duration::from_secs(1));
        assert_eq!(
            pair.client.clusters()["a"],
            "eds=a rev=2",
            "{kind:?}\n{}",
            pair.transcript()
        );
        // Envoy has ACKed the clusters, so they are not followed by endpoints any more.
        pair.skip();
        source.put([fixture::static_cluster("poor").revision(2)]);
        pair.drive();
        let lines = pair.transcript().lines();
        let tail = &lines[lines.len() - 2..];
        assert!(
            tail[0].starts_with("< CDS") && tail[1].starts_with("> ACK CDS"),
            "{tail:?}"
        );
    }
}

#[test]
fn a_nack_of_routes_does_not_affect_listeners() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::listener("l", "r")]);
    source.put([fixture::route("r", ["a"]).bad()]);
    let mut pair = Pair::new(EnvoyClient::new(EnvoyMux::Legacy), &source);
    pair.drive();
    assert_eq!(pair.client.missing(), [(ROUTE, "r".into())]);
    source.put([fixture::route("r", ["a"])]);
    pair.drive();
    assert_eq!(pair.client.missing(), []);
    let events = pair.take_events();
    let of = |url| {
        let nacked = events
            .iter()
            .filter(move |e| matches!(e, Event::Nacked { type_url, .. } if type_url == url));
        nacked.count()
    };
    assert_eq!((of(&ROUTE), of(&LISTENER)), (1, 0));
}

#[test]
fn a_removal_that_sotw_does_not_send_is_not_part_of_a_nacked_response() {
    let source = TestSource::new();
    source.put([fixture::route("a", ["d"])]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&ROUTE, ["a", "b"]);
    pair.drive();
    source.edit(|snapshot| {
        snapshot.remove(&ROUTE, "a");
        let put = snapshot.upsert(fixture::route("b", ["d"]).bad().into());
        put.expect("a name and a type");
    });
    pair.drive();
    pair.skip();
    source.put([fixture::route("a", ["d"])]);
    pair.drive();
    pair.expect(["< RDS v3 n3 [a]", "> ACK RDS n3"]);
}

#[test]
fn two_nacks_in_reverse_order_affect_only_the_last_response_of_each_listener() {
    let source = TestSource::new();
    source.put(["a", "b"].map(|name| fixture::listener(name, "d")));
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&LISTENER, ["a", "b"]);
    pair.drive();
    source.put([fixture::listener("b", "d").revision(2)]);
    pair.drive();
    for nonce in ["2", "1"] {
        let error = ErrorDetail::new(13, "no");
        pair.client.answer(&LISTENER, nonce, Some(error));
    }
    pair.drive();
    expect_only_a_again(&source, &mut pair);
}
