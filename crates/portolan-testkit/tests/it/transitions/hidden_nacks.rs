//! Envoy NACKs a route configuration and then ACKs another one. In SotW, its version then covers both.

use portolan_engine::internal::Claims;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, TestSource};

use crate::transitions::harness::*;

/// The routes `r` move to `b`. A second listener has routes of its own.
fn moved(routes: Fixture, has_second_listener: bool) -> Vec<Fixture> {
    let mut all = vec![
        fixture::cluster("b"),
        fixture::endpoints("b", "1"),
        fixture::listener("l", "r"),
        routes,
    ];
    if has_second_listener {
        all.extend([fixture::listener("m", "s"), fixture::route("s", ["b"])]);
    }
    all
}

/// An Envoy that still routes to `a`, although it last ACKed the published version of the routes.
fn with_hidden_nack(kind: EnvoyMux) -> (TestSource, Pair<CheckedEnvoy>) {
    let (source, mut pair) = serving(kind, routed_to("a"));
    for has_second_listener in [false, true] {
        let bad = fixture::route("r", ["b"]).bad();
        publish(&source, moved(bad, has_second_listener));
        pair.advance(secs(10));
    }
    assert_eq!(clusters(&pair), ["a", "b"], "{}", pair.transcript());
    (source, pair)
}

fn expect_kept_until_the_repair(source: &TestSource, pair: &mut Pair<CheckedEnvoy>) {
    for _ in 0..2 {
        pair.advance(secs(100));
        assert_eq!(clusters(pair), ["a", "b"], "{}", pair.transcript());
        pair.resend_resumed(Claims::All);
    }
    publish(source, moved(fixture::route("r", ["b"]), true));
    pair.advance(secs(10));
    expect_only(pair, "b");
}

#[test]
fn another_server_keeps_the_cluster_of_routes_whose_nack_the_version_hides() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = with_hidden_nack(kind);
        pair.connect_to(&source);
        expect_kept_until_the_repair(&source, &mut pair);
    }
}

#[test]
fn the_removal_waits_for_a_late_answer_to_the_first_routes() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = with_hidden_nack(kind);
        pair.connect_to(&source);
        pair.set_reading(false);
        pair.advance(secs(10));
        pair.set_reading(true);
        expect_kept_until_the_repair(&source, &mut pair);
    }
}

#[test]
fn the_same_server_keeps_the_cluster_of_routes_whose_nack_the_version_hides() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = with_hidden_nack(kind);
        pair.disconnect();
        pair.connect();
        expect_kept_until_the_repair(&source, &mut pair);
    }
}
