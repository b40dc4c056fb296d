//! Faults in SotW.

use std::assert_matches;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan_core::{ResourceError, Snapshot};
use portolan_engine::Event;
use portolan_testkit::fixture::Fixture;
use portolan_testkit::{EnvoyClient, EnvoyMux, PlainClient, fixture};

use crate::faults::bed::{Bed, both, nack_messages, snapshot};

fn endpoints<const N: usize>(names: [&'static str; N]) -> Bed {
    Bed::with(names.map(|name| fixture::endpoints(name, "1")))
}

/// Fault: a NACKed version was considered missing at the client, and was re-sent forever.
#[test]
fn b01_c103_c104_c110_c196_c199_a_nack_starts_no_loop_and_a_corrected_resource_is_sent_at_once() {
    for client in both() {
        let bed = Bed::with([fixture::static_cluster("c").bad()]);
        let mut pair = bed.pair(client);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        for round in 0..50 {
            pair.client.nack(&CLUSTER);
            bed.put([fixture::endpoints("e", round)]);
            pair.advance(Duration::from_secs(1));
        }
        assert_eq!(pair.client.received().len(), 1);
        assert_eq!(nack_messages(&pair.take_events()).len(), 1);
        let before = pair.now();
        bed.put([fixture::static_cluster("c")]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&CLUSTER), ["c".into()]);
        assert_eq!(pair.now(), before);
    }
}

/// Fault: NACKs were recognised by their old version, so the NACK of a new name at an unchanged version counted as an
/// ACK.
#[test]
fn b03_a_request_with_an_error_is_a_nack_whatever_its_version() {
    let bed = Bed::with([
        fixture::endpoints("a", "1"),
        fixture::endpoints("b", "1").bad(),
    ]);
    let mut pair = bed.pair(PlainClient::sotw());
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.advance(Duration::from_mins(1));
    pair.expect([
        "> EDS [a] v= n=",
        "< EDS v1 n1 [a]",
        "> ACK EDS n1",
        "> EDS [a b] v=v1 n=n1",
        "< EDS v1 n2 [b]",
        "> NACK EDS n2",
    ]);
    let events = pair.take_events();
    assert_eq!(nack_messages(&events), ["cannot apply b"]);
    let acked = events.iter().filter_map(|event| match event {
        Event::Acked { nonce, .. } => Some(nonce.to_string()),
        _ => None,
    });
    assert_eq!(acked.collect::<Vec<_>>(), ["1"]);
    // An old version without an error is an ACK.
    bed.put([fixture::endpoints("a", "2")]);
    pair.client.set_acks(false);
    pair.drive();
    let mut request = pair.client.sotw_request(&ENDPOINT, ["a", "b"]);
    request.version = "old".to_owned();
    pair.client.send(request);
    pair.drive();
    let events = pair.take_events();
    assert!(events.iter().any(|e| matches!(e, Event::Acked { .. })));
    assert_eq!(nack_messages(&events), [""; 0]);
}

/// Fault: a name that the client unsubscribed from and subscribed to again was not answered, because neither it nor the
/// version had changed.
#[test]
fn b04_a_resource_is_re_sent_when_the_client_subscribes_to_it_again() {
    let make: [fn(&'static str) -> Fixture; 4] = [
        |name| fixture::endpoints(name, "1"),
        |name| fixture::route(name, ["c"]),
        fixture::secret,
        fixture::static_cluster,
    ];
    for (url, make) in [ENDPOINT, ROUTE, SECRET, CLUSTER].into_iter().zip(make) {
        let bed = Bed::with(["a", "b"].map(make));
        let mut pair = bed.pair(PlainClient::sotw());
        pair.client.subscribe(&url, ["a", "b"]);
        pair.drive();
        pair.client.subscribe(&url, ["b"]);
        pair.drive();
        assert_eq!(pair.client.received().len(), 1, "{url}");
        pair.client
            .drop_resources(&url, |name| name.as_str() == "a");
        pair.client.subscribe(&url, ["a", "b"]);
        pair.drive();
        assert_eq!(pair.client.resources(&url).len(), 2, "{url}");
    }
}

/// Fault: a subscribed name without a resource caused a response to every ACK.
#[test]
fn b06_a_missing_resource_starts_no_loop() {
    for client in both() {
        let bed = endpoints(["a"]);
        let mut pair = bed.pair(client);
        pair.client.subscribe(&ENDPOINT, ["a", "ghost"]);
        pair.drive();
        for _ in 0..20 {
            pair.client.ack(&ENDPOINT);
            pair.advance(Duration::from_secs(1));
        }
        assert_eq!(pair.client.received().len(), 1);
        assert_eq!(pair.client.resource_names(&ENDPOINT), ["a".into()]);
    }
}

/// Fault: the second of two requests without a nonce was dropped as stale, together with its new names.
#[test]
fn b08_a_second_request_without_a_nonce_adds_its_names() {
    let bed = endpoints(["r1", "r2", "r3", "r4"]);
    let mut pair = bed.pair(PlainClient::sotw().without_acks());
    pair.set_reading(false);
    pair.client.subscribe(&ENDPOINT, ["r1"]);
    pair.drive();
    pair.client.subscribe(&ENDPOINT, ["r1", "r2", "r3", "r4"]);
    pair.drive();
    // The response was in flight when the client sent the second request, so the server may forget the first one
    // (C-115).
    pair.expect([
        "> EDS [r1] v= n=",
        "< EDS v1 n1 [r1]",
        "> EDS [r1 r2 r3 r4] v= n=",
        "< EDS v1 n2 [r1 r2 r3 r4]",
    ]);
}

/// Fault: a change of one cluster was sent alone, and clients deleted all others.
#[test]
fn b10_responses_with_clusters_and_listeners_are_complete() {
    let make: [fn(&'static str) -> Fixture; 2] = [fixture::static_cluster, fixture::tcp_listener];
    for (url, make) in [CLUSTER, LISTENER].into_iter().zip(make) {
        let bed = Bed::with(["a", "b", "c"].map(make));
        let mut all = bed.pair(PlainClient::sotw());
        all.client.subscribe(&url, []);
        all.drive();
        let mut named = bed.pair(PlainClient::sotw());
        named.client.subscribe(&url, ["a", "b"]);
        named.drive();
        bed.put([make("a").revision(2)]);
        all.drive();
        named.drive();
        assert_eq!(all.client.resources(&url).len(), 3);
        assert_eq!(named.client.resources(&url).len(), 2);
        bed.remove(&url, ["b"]);
        all.drive();
        named.drive();
        assert_eq!(all.client.resource_names(&url), ["a".into(), "c".into()]);
        assert_eq!(named.client.resource_names(&url), ["a".into()]);
        bed.remove(&url, ["a", "c"]);
        all.drive();
        let last = all.client.received().last();
        assert!(last.is_some_and(|response| response.resources.is_empty()));
        assert_eq!(all.client.received().len(), 4);
    }
}

/// Fault: the deletion of a route configuration was sent as an empty response, which has no meaning.
#[test]
fn b11_deleting_a_route_configuration_sends_nothing_and_restoring_it_re_sends_it() {
    let bed = Bed::with(["a", "b"].map(|name| fixture::route(name, ["c"])));
    let mut pair = bed.pair(PlainClient::sotw());
    pair.client.subscribe(&ROUTE, ["a", "b"]);
    pair.drive();
    pair.skip();
    bed.remove(&ROUTE, ["b"]);
    pair.drive();
    pair.expect_quiet();
    bed.put([fixture::route("b", ["c"])]);
    pair.drive();
    pair.expect(["< RDS v1 n2 [b]", "> ACK RDS n2"]);
}

/// Fault: `*` was looked up as a name, and a stream could not change between names and the wildcard.
#[test]
fn b12_a_stream_may_change_between_names_and_the_wildcard() {
    let bed = Bed::with(["a", "b"].map(fixture::static_cluster));
    let mut pair = bed.pair(PlainClient::sotw());
    let mut revision = 1;
    let mut change = |name| {
        revision += 1;
        bed.put([fixture::static_cluster(name).revision(revision)]);
    };
    let mut seen = 0;
    let mut answered = |pair: &mut portolan_testkit::Pair<PlainClient>, with: usize| {
        pair.drive();
        let received = pair.client.received();
        let new: Vec<_> = received[seen..].iter().map(|r| r.resources.len()).collect();
        seen = received.len();
        let expected = if with == 0 { vec![] } else { vec![with] };
        assert_eq!(new, expected, "\n{}", pair.transcript());
    };
    pair.client.subscribe(&CLUSTER, []);
    answered(&mut pair, 2);
    pair.client.subscribe(&CLUSTER, ["*", "a"]);
    // `a` is a new name, and a full-state type is answered with all resources.
    answered(&mut pair, 2);
    change("b");
    answered(&mut pair, 2);
    pair.client.subscribe(&CLUSTER, ["a"]);
    answered(&mut pair, 0);
    change("b");
    answered(&mut pair, 0);
    change("a");
    answered(&mut pair, 1);
    pair.client.subscribe(&CLUSTER, []);
    answered(&mut pair, 0);
    change("a");
    answered(&mut pair, 0);
    pair.client.subscribe(&CLUSTER, ["*"]);
    answered(&mut pair, 2);
}

/// Fault: a client that unsubscribed from its last secret was sent all secrets of the node.
#[test]
fn b13_unsubscribing_from_the_last_name_is_no_wildcard() {
    let bed = Bed::with([fixture::secret("s1")]);
    let mut pair = bed.pair(PlainClient::sotw());
    pair.client.subscribe(&SECRET, ["s1"]);
    pair.drive();
    pair.take_events();
    pair.client.subscribe(&SECRET, []);
    pair.drive();
    let events = pair.take_events();
    let is_unsubscribed = events.iter().any(|event| {
        matches!(event, Event::SubscriptionChanged { removed, wildcard: false, .. } if removed == &["s1".into()])
    });
    assert!(is_unsubscribed, "{events:?}");
    bed.put([fixture::secret("s1").revision(2), fixture::secret("s2")]);
    pair.advance(Duration::from_mins(1));
    assert_eq!(pair.client.received().len(), 1);
    pair.skip();
    pair.client.subscribe(&SECRET, ["s2"]);
    pair.drive();
    pair.expect([
        "-- 60s",
        "> SDS [s2] v=v1 n=n1",
        "< SDS v2 n2 [s2]",
        "> ACK SDS n2",
    ]);
}

/// Fault: a response that waited in a queue was sent after the client had unsubscribed from its names.
#[test]
fn b14_a_resource_unsubscribed_before_its_response_is_not_sent() {
    for client in both() {
        let bed = Bed::with([fixture::secret("s")]);
        let mut pair = bed.pair(client);
        pair.client.subscribe(&SECRET, ["s"]);
        pair.drive();
        pair.set_window(0);
        bed.put([fixture::secret("s").revision(2)]);
        pair.drive();
        match portolan_testkit::Client::variant(&pair.client) {
            portolan_engine::Variant::Sotw => pair.client.subscribe(&SECRET, []),
            _ => pair.client.unsubscribe(&SECRET, ["s"]),
        }
        pair.drive();
        pair.set_window(1);
        pair.drive();
        assert_eq!(pair.client.received().len(), 1);
        pair.client.subscribe(&SECRET, ["s"]);
        pair.drive();
        assert_eq!(pair.client.received().len(), 2);
    }
}

/// Fault: a version counter restarted with the process. A proxy that reconnected with version "1" did not get the new
/// content of version "1".
#[test]
fn b15_a_reused_version_does_not_hide_new_content() {
    let labelled = |revision| {
        let listener = fixture::tcp_listener("l").revision(revision);
        let mut snapshot = snapshot([listener]).edit();
        snapshot.set_label(LISTENER, "1");
        let bed = Bed::new();
        bed.set(snapshot.build());
        bed
    };
    for kind in EnvoyMux::ALL {
        let mut pair = labelled(1).pair(EnvoyClient::new(kind));
        pair.drive();
        pair.connect_to(&labelled(2).reader);
        pair.drive();
        assert_eq!(pair.client.listeners()["l"], "rev=2", "{kind:?}");
    }
    // Equal content has the same version on every server, and is not re-sent.
    let bed = || Bed::with([fixture::tcp_listener("l")]);
    for kind in EnvoyMux::ALL {
        let mut pair = bed().pair(EnvoyClient::new(kind));
        pair.drive();
        pair.note("restart");
        pair.connect_to(&bed().reader);
        pair.drive();
        let transcript = pair.transcript().to_string();
        let (_, transcript) = transcript.split_once("-- restart").expect("it reconnected");
        assert!(!transcript.contains("< LDS"), "{kind:?}{transcript}");
    }
}

/// Fault: a newly subscribed name was considered delivered, because the version had not changed.
#[test]
fn b16_an_unchanged_resource_is_sent_to_a_new_subscription() {
    let bed = endpoints(["a", "b"]);
    let mut pair = bed.pair(PlainClient::sotw());
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    pair.skip();
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.drive();
    pair.expect(["> EDS [a b] v=v1 n=n1", "< EDS v1 n2 [b]", "> ACK EDS n2"]);
}

/// Fault: the endpoints of a cluster that was removed and restored were considered delivered.
#[test]
fn b17_a_restored_cluster_gets_its_endpoints() {
    let bed = Bed::with([fixture::cluster("a"), fixture::endpoints("a", "1")]);
    let mut pair = bed.pair(PlainClient::sotw());
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    pair.skip();
    bed.remove(&CLUSTER, ["a"]);
    pair.drive();
    pair.client.subscribe(&ENDPOINT, []);
    pair.drive();
    bed.put([fixture::cluster("a")]);
    pair.drive();
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    pair.expect([
        "< CDS v2 n3 []",
        "> ACK CDS n3",
        "> EDS [] v=v1 n=n2",
        "< CDS v1 n4 [a]",
        "> ACK CDS n4",
        "> EDS [a] v=v1 n=n2",
        "< EDS v1 n5 [a]",
        "> ACK EDS n5",
    ]);
    for kind in EnvoyMux::ALL {
        let mut pair = bed.pair(EnvoyClient::new(kind));
        pair.drive();
        bed.remove(&CLUSTER, ["a"]);
        pair.drive();
        bed.put([fixture::cluster("a")]);
        pair.drive();
        assert_eq!(pair.client.endpoints("a"), Some("host=1"), "{kind:?}");
        assert!(pair.client.warming_clusters().is_empty(), "{kind:?}");
    }
}

/// Fault: the first request of a stream was ignored because of its nonce or version from an earlier stream.
#[test]
fn b18_the_first_request_is_answered_whatever_its_nonce() {
    let bed = Bed::new();
    let mut pair = bed.pair(PlainClient::sotw());
    let mut request = pair.client.sotw_request(&ROUTE, ["r"]);
    request.version = "7".to_owned();
    request.nonce = "99".to_owned();
    pair.client.send(request);
    pair.drive();
    pair.expect(["> RDS [r] v=7 n=n99"]);
    bed.put([fixture::route("r", ["c"])]);
    pair.drive();
    pair.expect(["< RDS v1 n1 [r]", "> ACK RDS n1"]);
}

/// Fault: a response contained a resource twice, which clients reject, or a builder silently kept one of two.
#[test]
fn b20_c374_names_are_unique_in_snapshots_and_responses() {
    let mut builder = Snapshot::builder();
    let mut insert = |cluster: Fixture| builder.insert(cluster.into()).map(drop);
    insert(fixture::static_cluster("c")).expect("it is the first");
    let error = insert(fixture::static_cluster("c").revision(2));
    let error = error.expect_err("it is the second");
    assert_matches!(error, ResourceError::Duplicate { .. });
    assert!(error.to_string().contains("\"c\""), "{error}");
    for client in both() {
        let bed = Bed::with([fixture::static_cluster("c")]);
        let mut pair = bed.pair(client);
        pair.client.subscribe(&CLUSTER, ["*", "c"]);
        pair.drive();
        assert_eq!(pair.client.received().len(), 1);
        assert_eq!(pair.client.received()[0].resources.len(), 1);
    }
}
