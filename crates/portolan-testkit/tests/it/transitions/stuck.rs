//! A cluster that never warms. Envoy ACKs no clusters during that time.

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

/// An Envoy that serves `a`, and waits for the endpoints of `stuck` practically without a timeout.
fn stuck(kind: EnvoyMux) -> (TestSource, Pair<CheckedEnvoy>) {
    let source = TestSource::new();
    publish(&source, routed_to("a"));
    let mut envoy = CheckedEnvoy::new(kind);
    envoy.envoy = EnvoyClient::new(kind)
        .with_drain_time(DRAIN)
        .with_fetch_timeout(secs(100_000));
    let mut pair = Pair::open(envoy, &source, setup());
    pair.drive();
    source.put([fixture::cluster("stuck")]);
    pair.drive();
    assert_eq!(pair.client.envoy.warming_clusters(), ["stuck".into()]);
    pair.take_events();
    (source, pair)
}

/// A cluster that is ready after its own ACK, and a route that moves to it.
fn checked(name: &str) -> [Fixture; 3] {
    [
        fixture::cluster(name).health_checked(),
        fixture::endpoints(name, "1"),
        fixture::route("r", [name]),
    ]
}

fn route(pair: &Pair<CheckedEnvoy>) -> String {
    pair.client.envoy.routes()["r"].clone()
}

#[test]
fn a_route_moves_to_a_static_cluster_without_its_ack() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = stuck(kind);
        source.put([fixture::static_cluster("b"), fixture::route("r", ["b"])]);
        pair.advance(secs(1));
        assert_eq!(route(&pair), "to=b", "{kind:?}\n{}", pair.transcript());
        assert_eq!(timeouts(&pair.take_events()), 0, "{kind:?}");
        expect_no_faults(&pair);
    }
}

#[test]
fn a_cluster_that_never_warms_delays_each_change_by_two_seconds() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = stuck(kind);
        for (old, new) in [("a", "b"), ("b", "c")] {
            source.put(checked(new));
            pair.advance(secs(1));
            assert_eq!(route(&pair), format!("to={old}"), "{kind:?}");
            pair.advance(secs(1));
            assert_eq!(route(&pair), format!("to={new}"), "{kind:?}");
        }
        assert_eq!(timeouts(&pair.take_events()), 2, "{kind:?}");
    }
}

#[test]
fn removed_clusters_do_not_delay_routes_while_a_cluster_never_warms() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = stuck(kind);
        for cluster in ["b", "c", "d", "e", "f", "g", "h", "i", "j"] {
            let moved = [
                fixture::cluster("stuck"),
                fixture::static_cluster(cluster),
                fixture::route("r", [cluster]),
                fixture::listener("l", "r"),
            ];
            publish(&source, moved);
            pair.advance(secs(1));
            let expected = format!("to={cluster}");
            assert_eq!(route(&pair), expected, "{kind:?}\n{}", pair.transcript());
        }
        expect_no_faults(&pair);
    }
}

#[test]
fn removals_in_a_row_do_not_delay_a_new_cluster_while_a_cluster_never_warms() {
    for (kind, count) in EnvoyMux::ALL
        .into_iter()
        .flat_map(|kind| (1..=4).map(move |count| (kind, count)))
    {
        let (source, mut pair) = stuck(kind);
        let unused = ["u", "v", "w", "x"];
        source.put(unused.map(fixture::cluster));
        source.put(unused.map(|name| fixture::endpoints(name, "1")));
        pair.drive();
        for name in &unused[..count] {
            source.remove(&CLUSTER, [*name]);
            pair.drive();
        }
        source.put([
            fixture::cluster("b"),
            fixture::endpoints("b", "1"),
            fixture::route("r", ["b"]),
        ]);
        pair.drive();
        assert_eq!(route(&pair), "to=b", "{kind:?}\n{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

#[test]
fn a_cluster_that_never_became_active_is_not_kept_for_a_draining_listener() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = stuck(kind);
        source.put([fixture::tcp_listener("l").routes_to("stuck")]);
        pair.advance(times().max_update_delay());
        assert_eq!(pair.client.envoy.listeners()["l"], "to=stuck", "{kind:?}");
        publish(&source, routed_to("a"));
        pair.drive();
        assert_eq!(pair.client.envoy.warming_clusters(), [], "{kind:?}");
    }
}

/// Envoy keeps the endpoints of a removed assignment, and withholds the ACK that would show the cluster as active.
#[test]
fn a_cluster_that_may_have_been_active_is_kept_for_a_draining_listener() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = stuck(kind);
        source.put([
            fixture::cluster("b"),
            fixture::endpoints("b", "1"),
            fixture::tcp_listener("l").routes_to("b"),
        ]);
        pair.advance(secs(1));
        source.remove(&ENDPOINT, ["b"]);
        pair.advance(times().max_update_delay() + secs(1));
        let mut back = routed_to("a");
        back.push(fixture::cluster("stuck"));
        publish(&source, back);
        pair.advance(DRAIN - secs(1));
        assert_eq!(clusters(&pair), ["a", "b"], "{kind:?}");
    }
}

#[test]
fn unread_removals_delay_further_removals_but_no_new_resource() {
    let source = TestSource::new();
    source.put(["a", "b", "c", "d"].map(fixture::static_cluster));
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    pair.skip();
    for name in ["a", "b", "c"] {
        source.remove(&CLUSTER, [name]);
        pair.drive();
    }
    pair.expect(["< CDS v2 n2 [b c d]", "< CDS v3 n3 [c d]"]);
    for name in ["e", "f"] {
        source.put([fixture::static_cluster(name)]);
        pair.drive();
    }
    pair.expect(["< CDS v4 n4 [d e]"]);
}
