//! Limits on the state of a stream, and invalid requests. Both end only the stream of the client at fault.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{ResourceTypes, TypeUrl};
use portolan_engine::internal::Scope;
use portolan_engine::{Event, Limits, ProtocolError, Variant};
use portolan_testkit::{Pair, PlainClient, Setup, TestSource, fixture};

fn limited(client: PlainClient, limits: Limits) -> Pair<PlainClient> {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::endpoints("e", "1")]);
    let config = Setup::default_config().with_limits(limits);
    Pair::open(client, &source, Setup::default().with_config(config))
}

fn type_number(n: usize) -> TypeUrl {
    TypeUrl::from(format!("type.googleapis.com/acme.v1.T{n}"))
}

#[test]
fn sixty_four_types_fit_on_a_stream() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let mut pair = limited(client, Limits::default());
        for n in 0..64 {
            pair.client.subscribe(&type_number(n), ["x"]);
        }
        pair.drive();
        assert!(pair.error().is_none());
        pair.client.subscribe(&type_number(0), ["y"]);
        pair.client.subscribe(&type_number(64), ["x"]);
        pair.drive();
        assert_eq!(pair.error(), Some(&ProtocolError::TooManyTypes { max: 64 }));
    }
}

#[test]
fn names_are_counted_over_all_types() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let mut pair = limited(client, Limits::default().with_names(4));
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.client.subscribe(&ROUTE, ["c", "d"]);
        pair.drive();
        assert_eq!(pair.session().unwrap().subscribed_names(), 4);
        pair.client.subscribe(&CLUSTER, ["e"]);
        pair.drive();
        assert_matches!(
            pair.error(),
            Some(ProtocolError::TooManyNames { max: 4, .. }),
            "{:?}",
            pair.error()
        );
    }
}

fn too_long(pair: &Pair<PlainClient>) -> bool {
    matches!(pair.error(), Some(ProtocolError::NamesTooLong { .. }))
}

#[test]
fn bytes_of_names_are_counted_over_all_types() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let mut pair = limited(client, Limits::default().with_name_bytes(8));
        pair.client.subscribe(&ENDPOINT, ["aaaa"]);
        pair.drive();
        pair.client.subscribe(&ROUTE, ["bbbb"]);
        pair.drive();
        assert_eq!(pair.error(), None);
        pair.client.subscribe(&CLUSTER, ["c"]);
        pair.drive();
        assert!(too_long(&pair), "{:?}", pair.error());
    }
}

#[test]
fn bytes_of_replaced_names_no_longer_count() {
    let mut pair = limited(PlainClient::sotw(), Limits::default().with_name_bytes(8));
    for names in [["aaaa", "bbbb"], ["cccc", "dddd"], ["e", "f"]] {
        pair.client.subscribe(&ENDPOINT, names);
        pair.drive();
    }
    assert_eq!(pair.error(), None);
}

#[test]
fn bytes_of_initial_versions_count_until_they_are_compared() {
    let claims = |url: &TypeUrl| {
        let mut request = PlainClient::delta_request(url, [""; 0], [""; 0]);
        request.initial_versions = vec![("a".into(), "1234".into())];
        request
    };
    // Without a publication the versions cannot be compared.
    let config = Setup::default_config().with_limits(Limits::default().with_name_bytes(9));
    let setup = Setup::default().with_config(config);
    let mut pair = Pair::open(PlainClient::delta(), &TestSource::new(), setup);
    pair.client.send(claims(&CLUSTER));
    pair.drive();
    assert_eq!(pair.error(), None);
    pair.client.send(claims(&LISTENER));
    pair.drive();
    assert!(too_long(&pair), "{:?}", pair.error());
}

#[test]
fn a_type_url_that_is_too_long_ends_the_stream() {
    let mut pair = limited(PlainClient::sotw(), Limits::default());
    pair.client
        .subscribe(&TypeUrl::from("x".repeat(1024)), ["a"]);
    pair.drive();
    assert_eq!(pair.error(), None);
    pair.client
        .subscribe(&TypeUrl::from("x".repeat(1025)), ["a"]);
    pair.drive();
    let error = ProtocolError::TypeUrlTooLong {
        len: 1025,
        max: 1024,
    };
    assert_eq!(pair.error(), Some(&error));
}

#[test]
fn in_sotw_replaced_names_no_longer_count() {
    let mut pair = limited(PlainClient::sotw(), Limits::default().with_names(2));
    for names in [["a", "b"], ["c", "d"], ["e", "f"]] {
        pair.client.subscribe(&ENDPOINT, names);
        pair.drive();
    }
    assert!(pair.error().is_none());
}

#[test]
fn in_delta_unsubscribed_names_no_longer_count() {
    let mut pair = limited(PlainClient::delta(), Limits::default().with_names(2));
    for (sub, unsub) in [("a", "x"), ("b", "a"), ("c", "b"), ("d", "c")] {
        let request = PlainClient::delta_request(&ENDPOINT, [sub], [unsub]);
        pair.client.send(request);
        pair.drive();
    }
    assert!(pair.error().is_none());
    assert_eq!(pair.session().unwrap().subscribed_names(), 1);
}

#[test]
fn unsubscribed_names_count_until_they_are_answered() {
    let mut pair = limited(PlainClient::delta(), Limits::default().with_names(8));
    pair.set_window(0);
    pair.client.subscribe(&CLUSTER, []);
    for n in 0..100 {
        let name = format!("n{n}");
        pair.client.subscribe(&CLUSTER, [name.as_str()]);
        pair.client.unsubscribe(&CLUSTER, [name.as_str()]);
    }
    pair.drive();
    assert_matches!(pair.error(), Some(ProtocolError::TooManyNames { .. }));
}

#[test]
fn the_default_limits_are_the_documented_ones() {
    let limits = Limits::default();
    assert_eq!(limits.types(), 64);
    assert_eq!(limits.names(), 200_000);
    assert_eq!(limits.name_bytes(), 64 << 20);
    assert_eq!(limits.unacked(), 64);
    assert_eq!(limits.nack_text(), 4096);
}

#[test]
fn repeated_nacks_do_not_grow_the_session() {
    // Each NACK is about a name that is then unsubscribed. The debug output shows the whole state of the session.
    let size_after = |rejections| {
        let mut pair = limited(PlainClient::delta(), Limits::default());
        pair.client.set_acks(false);
        let mut previous = String::from("n00000");
        for n in 1..=rejections {
            let name = format!("n{n:05}");
            let subscribe = [name.as_str()];
            let request = PlainClient::delta_request(&ROUTE, subscribe, [previous.as_str()]);
            pair.client.send(request);
            pair.drive();
            pair.client.nack(&ROUTE);
            pair.drive();
            previous = name;
        }
        format!("{:?}", pair.session().unwrap()).len()
    };
    let (few, many) = (size_after(100), size_after(500));
    assert!(
        many < few + few / 10,
        "{few} characters after 100, {many} after 500"
    );
}

#[test]
fn c040_an_unregistered_type_is_a_type_without_resources() {
    // Delta reports the name as missing, SotW sends nothing.
    let url = type_number(0);
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let mut pair = limited(client, Limits::default());
        pair.client.subscribe(&url, []);
        pair.client.subscribe(&url, ["x"]);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        assert!(pair.error().is_none());
        assert_eq!(pair.client.resources(&CLUSTER).len(), 1);
        let removed: Vec<_> = pair
            .client
            .received()
            .iter()
            .flat_map(|r| r.removed.clone())
            .collect();
        match pair.client.received().len() {
            1 => assert!(removed.is_empty()),
            _ => assert_eq!(removed, ["x".into()]),
        }
        let events = pair.take_events();
        let unregistered = |e: &&Event| matches!(e, Event::UnregisteredType { .. });
        assert_eq!(events.iter().filter(unregistered).count(), 1);
    }
}

#[test]
fn resources_of_an_unregistered_type_are_served() {
    let source = TestSource::new();
    source.put([fixture::Fixture::new(type_number(0), "x")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&type_number(0), ["x"]);
    pair.drive();
    pair.expect([
        "> acme.v1.T0 [x] v= n=",
        "< acme.v1.T0 v1 n1 [x]",
        "> ACK acme.v1.T0 n1",
    ]);
}

#[test]
fn c039_each_request_on_an_aggregated_stream_needs_a_type() {
    let mut pair = limited(PlainClient::sotw(), Limits::default());
    pair.client.subscribe(&TypeUrl::from(""), []);
    pair.drive();
    assert_eq!(pair.error(), Some(&ProtocolError::EmptyTypeUrl));
}

#[test]
fn c037_c038_a_request_on_a_single_type_stream_needs_no_type_and_may_have_no_other() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let scope = Scope::Single(ResourceTypes::well_known().get(&CLUSTER));
    let setup = Setup::default().with_scope(scope);
    let mut pair = Pair::open(PlainClient::sotw(), &source, setup);
    pair.client.subscribe(&TypeUrl::from(""), []);
    pair.drive();
    assert_eq!(pair.client.resources(&CLUSTER).len(), 1);
    pair.client.subscribe(&LISTENER, []);
    pair.drive();
    assert_matches!(pair.error(),
        Some(ProtocolError::WrongType { expected, .. }) if *expected == CLUSTER);
}

#[test]
fn a_request_of_the_other_variant_ends_the_stream() {
    let mut pair = limited(PlainClient::sotw(), Limits::default());
    pair.client
        .send(PlainClient::delta_request(&CLUSTER, [], []));
    pair.drive();
    assert_eq!(
        pair.error(),
        Some(&ProtocolError::WrongVariant {
            expected: Variant::Sotw,
            found: Variant::Delta,
        })
    );
}

#[test]
fn names_that_are_not_utf8_end_the_stream() {
    let bad = || vec![Bytes::from_static(b"\xff")];
    let mut sotw = limited(PlainClient::sotw(), Limits::default());
    let mut request = sotw.client.sotw_request(&ENDPOINT, [""; 0]);
    request.names = bad();
    sotw.client.send(request);
    sotw.drive();
    assert_matches!(sotw.error(), Some(ProtocolError::InvalidText { .. }));

    for field in 0..4 {
        let mut pair = limited(PlainClient::delta(), Limits::default());
        let mut request = PlainClient::delta_request(&ENDPOINT, ["a"], []);
        match field {
            0 => request.subscribe = bad(),
            1 => request.unsubscribe = bad(),
            2 => request.initial_versions = vec![(bad().remove(0), Bytes::new())],
            _ => request.initial_versions = vec![(Bytes::from("a"), bad().remove(0))],
        }
        pair.client.send(request);
        pair.drive();
        assert_matches!(
            pair.error(),
            Some(ProtocolError::InvalidText { .. }),
            "{field}"
        );
    }
}

#[test]
fn a_failed_stream_sends_nothing_more() {
    let mut pair = limited(PlainClient::sotw(), Limits::default());
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&TypeUrl::from(""), []);
    pair.client.subscribe(&ENDPOINT, ["e"]);
    pair.drive();
    pair.advance(Duration::from_mins(1));
    assert_eq!(pair.client.received().len(), 1);
}

#[test]
fn c001_c019_c020_c178_a_failed_or_stalled_stream_does_not_affect_others() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::endpoints("a", "1")]);
    let mut stalled = Pair::new(PlainClient::sotw(), &source);
    let mut failed = Pair::new(PlainClient::delta(), &source);
    let mut other = Pair::new(PlainClient::delta(), &source);
    stalled.client.subscribe(&CLUSTER, []);
    stalled.set_window(0);
    let other_variant = failed.client.sotw_request(&CLUSTER, [""; 0]);
    failed.client.send(other_variant);
    other.client.subscribe(&ENDPOINT, ["a"]);
    for pair in [&mut stalled, &mut failed, &mut other] {
        pair.drive();
    }
    assert!(failed.error().is_some());
    for revision in 2..100 {
        source.put([fixture::endpoints("a", revision)]);
        other.drive();
    }
    assert_eq!(
        other.client.resources(&ENDPOINT)["a"].body(),
        &b"host=99"[..]
    );
    assert_eq!(
        other.client.resources(&CLUSTER).len(),
        0,
        "nothing is shared between streams"
    );
    assert_eq!(source.views(), 3);
    failed.disconnect();
    assert_eq!(source.views(), 2);
    stalled.set_window(1);
    stalled.drive();
    assert_eq!(stalled.client.received().len(), 1);
}

#[test]
fn subscribing_again_does_not_count_twice() {
    let mut pair = limited(PlainClient::delta(), Limits::default().with_names(2));
    for _ in 0..3 {
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.drive();
    }
    assert_eq!(pair.error(), None);
}
