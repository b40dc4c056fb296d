//! A publication is settled on a stream when no update and no removal is delayed.

use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan_engine::Event;
use portolan_testkit::fixture;
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

fn is_settled(events: &[Event]) -> bool {
    let is_settled = |event: &Event| matches!(event, Event::Settled { .. });
    events.iter().any(is_settled)
}

#[test]
fn a_publication_with_a_delayed_route_is_not_settled() {
    for client in both() {
        let source = TestSource::new();
        publish(&source, routed_to("a"));
        let mut pair = Pair::open(client, &source, setup());
        pair.client.subscribe(&CLUSTER, []);
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.client.subscribe(&ROUTE, ["r"]);
        pair.drive();
        pair.take_events();
        let mut next = routed_to("a");
        next[3] = fixture::route("r", ["b"]);
        next.push(fixture::cluster("b"));
        publish(&source, next);
        pair.advance(secs(1));
        assert!(!is_settled(&pair.take_events()));
        source.put([fixture::endpoints("b", "1")]);
        pair.drive();
        assert!(is_settled(&pair.take_events()));
    }
}

#[test]
fn a_publication_with_a_delayed_removal_of_a_cluster_is_not_settled() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, routed_to("b"));
        pair.advance(secs(1));
        assert!(!is_settled(&pair.take_events()), "{kind:?}");
        pair.advance(times().grace_period());
        assert!(is_settled(&pair.take_events()), "{kind:?}");
    }
}

#[test]
fn a_publication_with_a_delayed_removal_of_routes_is_not_settled() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("a");
        next.truncate(2);
        publish(&source, next);
        pair.advance(secs(1));
        assert!(!is_settled(&pair.take_events()), "{kind:?}");
        pair.advance(DRAIN);
        assert!(is_settled(&pair.take_events()), "{kind:?}");
    }
}

#[test]
fn a_publication_with_a_delayed_removal_of_endpoints_is_not_settled() {
    let source = TestSource::new();
    publish(&source, routed_to("a"));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    pair.take_events();
    publish(&source, [fixture::cluster("a").revision(2)]);
    pair.advance(secs(30));
    assert!(pair.client.resources(&ENDPOINT).contains_key("a"));
    assert!(!is_settled(&pair.take_events()));
    publish(&source, [fixture::static_cluster("a")]);
    pair.advance(secs(30));
    assert!(pair.client.resources(&ENDPOINT).is_empty());
    assert!(is_settled(&pair.take_events()));
}
