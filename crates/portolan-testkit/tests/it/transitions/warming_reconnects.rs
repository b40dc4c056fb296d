//! An Envoy that reconnects while a cluster is warming requests no clusters. The server must neither wait for nothing, nor report
//! a state that is false.

use portolan_core::well_known::{ENDPOINT, LISTENER};
use portolan_engine::Event;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

/// A cluster with endpoints, of which only the ACK of clusters shows that it is active.
fn checked(name: &str) -> [Fixture; 2] {
    [
        fixture::cluster(name).health_checked(),
        fixture::endpoints(name, "1"),
    ]
}

fn has_settled(events: &[Event]) -> bool {
    let is_settled = |event: &Event| matches!(event, Event::Settled { .. });
    events.iter().any(is_settled)
}

#[test]
fn a_reconnect_does_not_turn_a_short_wait_into_a_long_one() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let others = [fixture::cluster("late"), fixture::route("r", ["b"])];
        source.put(checked("b").into_iter().chain(others));
        pair.advance(secs(1));
        pair.connect();
        pair.advance(secs(2));
        let routes = pair.client.envoy.routes();
        assert_eq!(routes["r"], "to=b", "{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

#[test]
fn a_static_cluster_beside_a_warming_one_is_active_after_a_reconnect() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        source.put([fixture::static_cluster("b"), fixture::cluster("late")]);
        pair.advance(secs(1));
        pair.connect();
        pair.advance(secs(3));
        source.put([fixture::route("r", ["b"])]);
        pair.advance(secs(1));
        let routes = pair.client.envoy.routes();
        assert_eq!(routes["r"], "to=b", "{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

#[test]
fn a_warming_envoy_does_not_settle_at_a_restarted_server() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        source.put([fixture::cluster("late")]);
        pair.advance(secs(1));
        pair.connect_to(&source);
        pair.take_events();
        pair.advance(secs(10));
        assert!(!has_settled(&pair.take_events()), "{}", pair.transcript());
        source.put([fixture::endpoints("late", "1")]);
        pair.advance(secs(2));
        assert!(has_settled(&pair.take_events()), "{}", pair.transcript());
    }
}

/// A client that has reconnected to a restarted server with its listener and the `endpoints`, and requests no clusters.
fn resumed_without_clusters(source: &TestSource, endpoints: &[&str]) -> Pair<PlainClient> {
    let mut pair = Pair::open(PlainClient::delta(), source, setup());
    pair.client.subscribe(&LISTENER, []);
    pair.drive();
    let version = pair.client.resources(&LISTENER)["l"].version().clone();
    pair.connect_to(source);
    pair.take_events();
    pair.client.resume(&LISTENER, [], [("l", version.as_str())]);
    for name in endpoints {
        pair.client.subscribe(&ENDPOINT, [*name]);
    }
    pair
}

#[test]
fn a_client_that_requests_no_clusters_settles_after_a_minute() {
    // Its bootstrap can have an EDS cluster, also with the name of a published one.
    for endpoints in [&["a"][..], &["own"], &[]] {
        let source = TestSource::new();
        source.put(inline(&["a"], "a"));
        source.put([fixture::endpoints("own", "1")]);
        let mut pair = resumed_without_clusters(&source, endpoints);
        pair.advance(secs(59));
        assert!(!has_settled(&pair.take_events()), "{endpoints:?}");
        pair.advance(secs(2));
        assert!(has_settled(&pair.take_events()), "{endpoints:?}");
    }
}

#[test]
fn a_client_without_clusters_settles_at_once_if_none_is_published() {
    let source = TestSource::new();
    publish(&source, [fixture::tcp_listener("l").routes_to("own")]);
    let mut pair = resumed_without_clusters(&source, &[]);
    pair.drive();
    assert!(has_settled(&pair.take_events()), "{}", pair.transcript());
}

#[test]
fn the_kept_endpoints_of_a_removed_cluster_do_not_wait_for_a_source() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, inline(&["a"], "a"));
        let mut next = inline(&["b"], "b");
        let late = next.remove(1);
        publish(&source, next);
        pair.advance(secs(3));
        pair.connect();
        pair.advance(secs(3));
        source.put([late]);
        pair.advance(secs(3));
        assert_eq!(pair.client.envoy.listeners()["l"], "to=b", "{kind:?}");
        let is_lookup = |event: &Event| matches!(event, Event::AwaitsPending { .. });
        let events = pair.take_events();
        assert!(!events.iter().any(is_lookup), "{kind:?}: {events:?}");
        pair.advance(DRAIN + secs(10));
        assert_eq!(clusters(&pair), ["b"], "{kind:?}");
        assert!(has_settled(&pair.take_events()), "{}", pair.transcript());
    }
}

/// An Envoy that has reconnected while the cluster `late` is warming.
fn reconnected_beside_a_warming_cluster(
    kind: EnvoyMux,
    is_restart: bool,
) -> (TestSource, Pair<CheckedEnvoy>) {
    let (source, mut pair) = serving(kind, inline(&["a", "ready"], "a"));
    source.put([fixture::cluster("late")]);
    pair.advance(secs(1));
    if is_restart {
        pair.connect_to(&source);
    } else {
        pair.connect();
    }
    pair.advance(secs(3));
    (source, pair)
}

#[test]
fn a_move_after_a_reconnect_waits_while_envoy_withholds_its_request_for_clusters() {
    for kind in EnvoyMux::ALL {
        for is_restart in [false, true] {
            let (source, mut pair) = reconnected_beside_a_warming_cluster(kind, is_restart);
            let next = inline(&["b"], "b").into_iter();
            publish(&source, next.chain([fixture::cluster("late")]));
            pair.advance(secs(1));
            assert_eq!(pair.client.envoy.listeners()["l"], "to=a", "{kind:?}");
            source.put([fixture::endpoints("late", "1")]);
            pair.drive();
            let listeners = pair.client.envoy.listeners();
            assert_eq!(listeners["l"], "to=b", "{}", pair.transcript());
            expect_no_faults(&pair);
        }
    }
}

#[test]
fn a_move_to_an_active_cluster_does_not_wait_for_the_request_for_clusters() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = reconnected_beside_a_warming_cluster(kind, false);
        source.put([fixture::tcp_listener("l").routes_to("ready")]);
        pair.drive();
        assert_eq!(pair.client.envoy.listeners()["l"], "to=ready", "{kind:?}");
    }
}

#[test]
fn a_move_in_the_first_second_of_a_stream_waits_unless_it_is_in_the_first_snapshot() {
    for kind in EnvoyMux::ALL {
        for is_first_snapshot in [false, true] {
            let (source, mut pair) = serving(kind, routed_to("a"));
            pair.connect();
            if !is_first_snapshot {
                pair.drive();
            }
            source.put([fixture::cluster("b"), fixture::route("r", ["b"])]);
            pair.advance(secs(1));
            let expected = if is_first_snapshot { "to=b" } else { "to=a" };
            let routes = pair.client.envoy.routes();
            assert_eq!(routes["r"], expected, "{}", pair.transcript());
        }
    }
}
