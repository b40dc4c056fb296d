//! Safe transitions work in the same way after a reconnect, also if the server was restarted.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource, fixture};

use crate::transitions::harness::*;

/// The responses on the newest stream.
fn responses(pair: &Pair<CheckedEnvoy>) -> Vec<&str> {
    let lines = pair.transcript().lines();
    let from = lines.iter().rposition(|l| l.starts_with("-- stream"));
    let lines = lines[from.unwrap_or(0)..].iter().map(String::as_str);
    lines.filter(|line| line.starts_with('<')).collect()
}

#[test]
fn b30_a_reconnected_client_gets_a_moved_route_at_once_and_keeps_the_old_cluster_for_the_grace_period()
 {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        pair.disconnect();
        publish(&source, routed_to("b"));
        pair.connect();
        pair.drive();
        assert_eq!(pair.client.envoy.routes()["r"], "to=b", "{kind:?}");
        assert_eq!(clusters(&pair), ["a", "b"], "{kind:?}");
        pair.advance(times().grace_period() + secs(1));
        assert_eq!(clusters(&pair), ["b"], "{}", pair.transcript());
        expect_faults_only_for(&pair, "b");
    }
}

#[test]
fn a_changed_cluster_keeps_its_endpoints_when_a_cluster_of_an_earlier_server_is_removed() {
    let other = [fixture::cluster("b"), fixture::endpoints("b", "1")];
    let first = routed_to("a").into_iter().chain(other);
    let (_, mut pair) = serving(EnvoyMux::Delta, first);
    let restarted = TestSource::new();
    publish(&restarted, routed_to("c"));
    pair.connect_to(&restarted);
    pair.advance(Duration::from_millis(100));
    // The new revision has no endpoints.
    let mut next = routed_to("a");
    next[0] = fixture::cluster("a").revision(2);
    drop(next.remove(1));
    publish(&restarted, next);
    pair.advance(secs(10));
    assert_eq!(clusters(&pair), ["a"], "{}", pair.transcript());
    expect_faults_only_for(&pair, "c");
}

/// Only a server that published a version knows its content. Others have no reason to delay a change.
#[test]
fn a_sotw_client_with_an_unknown_version_gets_changes_without_delay() {
    for kind in [EnvoyMux::Legacy, EnvoyMux::Unified] {
        let (_, mut pair) = serving(kind, routed_to("a"));
        let restarted = TestSource::new();
        publish(&restarted, routed_to("b"));
        pair.connect_to(&restarted);
        pair.drive();
        assert_eq!(pair.client.envoy.routes()["r"], "to=b", "{kind:?}");
        assert_eq!(clusters(&pair), ["b"], "{kind:?}");
    }
}

/// Versions depend only on the content, so they are the same on each replica and after each restart.
#[test]
fn a_restarted_server_that_published_the_version_of_a_client_removes_its_old_cluster_last() {
    for kind in EnvoyMux::ALL {
        let (_, mut pair) = serving(kind, routed_to("a"));
        let restarted = TestSource::new();
        publish(&restarted, routed_to("a"));
        publish(&restarted, routed_to("b"));
        pair.connect_to(&restarted);
        pair.advance(secs(20));
        assert_eq!(clusters(&pair), ["b"], "{kind:?}\n{}", pair.transcript());
        expect_faults_only_for(&pair, "b");
    }
}

#[test]
fn a_client_that_reconnects_to_unchanged_resources_gets_no_response_and_no_delays() {
    let (source, mut pair) = serving(EnvoyMux::Delta, routed_to("a"));
    pair.connect();
    pair.advance(secs(2));
    assert_eq!(responses(&pair), [""; 0], "{}", pair.transcript());
    // A removal without other changes is not delayed.
    source.put([fixture::static_cluster("spare")]);
    pair.drive();
    source.remove(&CLUSTER, ["spare"]);
    pair.drive();
    assert_eq!(clusters(&pair), ["a"]);
}

/// The client disconnects during a transition, so its resources are not those of any published snapshot.
#[test]
fn b30_a_transition_continues_after_a_reconnect() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, routed_to("b"));
        pair.drive();
        assert_eq!(clusters(&pair), ["a", "b"]);
        publish(&source, routed_to("c"));
        pair.connect();
        pair.advance(Duration::from_millis(100));
        assert_eq!(
            clusters(&pair),
            ["a", "b", "c"],
            "{kind:?}\n{}",
            pair.transcript()
        );
        assert_eq!(pair.client.envoy.routes()["r"], "to=c", "{kind:?}");
        pair.advance(secs(20));
        assert_eq!(clusters(&pair), ["c"], "{kind:?}");
        expect_faults_only_for(&pair, "c");
    }
}

/// The second replica has the same publications, but no stream that built the client's set of clusters.
#[test]
fn a_transition_continues_on_another_replica() {
    for kind in EnvoyMux::ALL {
        let (_second, mut pair) = failing_over(kind, &["a", "b", "c", "d"]);
        pair.advance(Duration::from_millis(100));
        assert_eq!(clusters(&pair), ["a", "b", "c", "d"], "{kind:?}");
        pair.advance(secs(20));
        assert_eq!(clusters(&pair), ["d"], "{kind:?}");
        expect_faults_only_for(&pair, "d");
    }
}

/// Envoy has the clusters `a`, `b` and `c`, routes to `c`, and fails over to a replica with these publications.
fn failing_over(kind: EnvoyMux, published: &[&str]) -> (TestSource, Pair<CheckedEnvoy>) {
    let (first, mut pair) = serving(kind, routed_to("a"));
    for cluster in ["b", "c"] {
        publish(&first, routed_to(cluster));
        pair.drive();
    }
    let second = TestSource::new();
    for cluster in published {
        publish(&second, routed_to(cluster));
    }
    pair.connect_to(&second);
    (second, pair)
}

#[test]
fn a_transition_continues_on_a_replica_that_missed_publications() {
    for kind in EnvoyMux::ALL {
        let (_second, mut pair) = failing_over(kind, &["unused", "c", "d"]);
        pair.advance(secs(1));
        assert!(
            clusters(&pair).ends_with(&["c".into(), "d".into()]),
            "{kind:?}"
        );
        pair.advance(secs(20));
        assert_eq!(clusters(&pair), ["d"], "{kind:?}");
        expect_faults_only_for(&pair, "d");
    }
}

#[test]
fn a_transition_continues_on_a_replica_that_publishes_half_a_second_later() {
    for kind in EnvoyMux::ALL {
        let (second, mut pair) = failing_over(kind, &["a", "b"]);
        pair.advance(Duration::from_millis(500));
        publish(&second, routed_to("c"));
        pair.advance(secs(20));
        assert_eq!(clusters(&pair), ["c"], "{kind:?}");
        expect_no_faults(&pair);
    }
}

/// If a cluster is warming, Envoy requests endpoints first after a reconnect, and clusters last.
#[test]
fn b28_a_warming_cluster_gets_its_endpoints_first_after_a_reconnect() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("b");
        let late = next.remove(1);
        publish(&source, next);
        pair.drive();
        assert_eq!(pair.client.envoy.warming_clusters(), ["b".into()]);
        pair.disconnect();
        source.put([late]);
        pair.connect();
        pair.advance(secs(20));
        let first = responses(&pair)[0].to_owned();
        assert!(
            first.starts_with("< EDS"),
            "{kind:?}\n{}",
            pair.transcript()
        );
        assert_eq!(clusters(&pair), ["b"], "{kind:?}\n{}", pair.transcript());
        expect_no_faults(&pair);
    }
}

const LATENCY: Duration = Duration::from_millis(10);

/// A scope that uses the route configuration `r1`, which routes to `a`.
fn serving_scope(kind: EnvoyMux) -> (TestSource, Pair<CheckedEnvoy>) {
    let setup = setup().with_latency(LATENCY);
    let (source, mut pair) = serving_with(kind, setup, scope_to("r1", "a"));
    pair.advance(secs(1));
    (source, pair)
}

/// While a cluster warms, a reconnecting Envoy does not request clusters. Its scopes may lack their route configuration.
#[test]
fn routes_to_existing_clusters_are_sent_before_clusters_are_requested() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving_scope(kind);
        // Its endpoints never arrive.
        let late = fixture::cluster("late");
        publish(&source, scope_to("r2", "a").into_iter().chain([late]));
        pair.advance(LATENCY + LATENCY / 2);
        pair.disconnect();
        let missing = pair.client.envoy.missing();
        assert_eq!(missing, [(ROUTE, "r2".into())], "{}", pair.transcript());
        pair.connect();
        pair.advance(LATENCY * 5);
        assert_eq!(pair.client.envoy.warming_clusters(), ["late".into()]);
        assert_eq!(pair.client.envoy.missing(), [], "{}", pair.transcript());
        pair.advance(secs(60));
        expect_no_faults(&pair);
    }
}

/// Envoy keeps a route configuration that a response does not contain, and may still use it.
#[test]
fn a_route_configuration_that_is_missing_in_the_last_response_keeps_its_cluster() {
    let routes = |name: &str| {
        vec![
            fixture::static_cluster("a"),
            fixture::listener("l", name),
            fixture::route(name, ["a"]),
        ]
    };
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routes("r"));
        publish(&source, routes("q"));
        pair.drive();
        let mut bad = routes("q");
        bad[2] = fixture::route("q", ["a"]).bad();
        pair.disconnect();
        publish(&source, bad);
        pair.connect();
        pair.drive();
        publish(&source, routes("r"));
        pair.drive();
        assert!(pair.client.envoy.routes().contains_key("q"), "{kind:?}");
        pair.disconnect();
        publish(&source, routed_to("b"));
        pair.connect();
        pair.advance(secs(10));
        expect_faults_only_for(&pair, "b");
        pair.client.faults.clear();
        pair.advance(DRAIN + secs(60));
        expect_only(&pair, "b");
    }
}

/// Envoy applies the valid resources of a response that it NACKs, and does not report them after a reconnect.
#[test]
fn a_valid_route_configuration_of_a_nacked_response_keeps_its_cluster() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, [fixture::static_cluster("a")]);
        let routes = [
            fixture::static_cluster("a"),
            fixture::listener("l", "r"),
            fixture::listener("m", "bad"),
            fixture::route("r", ["a"]),
            fixture::route("bad", ["a"]).bad(),
        ];
        publish(&source, routes);
        pair.drive();
        assert_eq!(pair.client.envoy.routes()["r"], "to=a", "{kind:?}");
        pair.disconnect();
        let next = [
            fixture::static_cluster("b"),
            fixture::listener("l", "s"),
            fixture::route("s", ["b"]),
        ];
        publish(&source, next);
        pair.connect();
        pair.advance(DRAIN + secs(60));
        expect_only(&pair, "b");
    }
}

/// The set that Envoy ACKed last has an older version of the route configuration, which Envoy was not subscribed to.
#[test]
fn a_scope_gets_its_route_configuration_if_the_stream_ended_before_the_request() {
    for kind in EnvoyMux::ALL {
        let resources = scope_to("r1", "a")
            .into_iter()
            .chain([fixture::route("r2", ["a"]).revision(2)]);
        let (source, mut pair) = serving_with(kind, setup().with_latency(LATENCY), resources);
        publish(&source, scope_to("r2", "a"));
        pair.advance(LATENCY + LATENCY / 2);
        pair.disconnect();
        assert_eq!(pair.client.envoy.missing(), [(ROUTE, "r2".into())]);
        source.put([fixture::cluster("late"), fixture::route("r2", ["late"])]);
        pair.connect();
        pair.advance(LATENCY * 5);
        assert_eq!(pair.client.envoy.missing(), [], "{}", pair.transcript());
        expect_faults_only_for(&pair, "late");
    }
}

/// The restarted server cannot tell this client from an Envoy with a warming cluster at first.
#[test]
fn a_restarted_server_stops_waiting_for_a_client_with_clusters_in_its_bootstrap() {
    let resources = |to: &str| {
        let clusters = ["a", "b", to].map(fixture::static_cluster);
        clusters
            .into_iter()
            .chain([fixture::tcp_listener("l").routes_to(to)])
    };
    let source = TestSource::new();
    source.put(resources("a"));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    pair.client.subscribe(&LISTENER, []);
    pair.drive();
    let version = pair.client.resources(&LISTENER)["l"].version().clone();
    pair.connect_to(&source);
    pair.client.resume(&LISTENER, [], [("l", version.as_str())]);
    for (pause, to, wait) in [(3, "b", 0), (2, "early", 20), (40, "late", 0)] {
        pair.advance(secs(pause));
        source.put(resources(to));
        pair.advance(secs(wait));
        let listener = pair.client.resources(&LISTENER)["l"].body();
        assert!(listener.ends_with(to.as_bytes()), "{}", pair.transcript());
    }
}
