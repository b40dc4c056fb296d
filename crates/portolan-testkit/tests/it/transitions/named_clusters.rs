//! Clients that subscribe to clusters by name, as gRPC does: removals of clusters are delayed while calls may use them.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{GrpcClient, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

const LATENCIES: [Duration; 2] = [Duration::ZERO, Duration::from_millis(25)];

/// A gRPC client whose route uses cluster `a`.
fn grpc_client(latency: Duration, clusters_first: bool) -> (TestSource, Pair<GrpcClient>) {
    let source = TestSource::new();
    publish(&source, routed_to("a"));
    let client = GrpcClient::new(["l"]).with_clusters_first(clusters_first);
    let mut pair = Pair::open(client, &source, setup().with_latency(latency));
    pair.advance(secs(1));
    assert_eq!(pair.client.clusters().len(), 1);
    pair.skip();
    (source, pair)
}

/// The same with a new route configuration.
fn routed_by_new_name(cluster: &str) -> Vec<Fixture> {
    let mut resources = routed_to(cluster);
    resources[2] = fixture::listener("l", format!("to-{cluster}"));
    resources[3] = fixture::route(format!("to-{cluster}"), [cluster]);
    resources
}

#[track_caller]
fn expect_moved(pair: &Pair<GrpcClient>, cluster: &str) {
    let clusters: Vec<_> = pair.client.clusters().keys().map(|n| n.as_str()).collect();
    assert_eq!(clusters, [cluster], "{}", pair.transcript());
    assert_eq!(pair.client.lost_clusters(), [], "{}", pair.transcript());
}

#[test]
fn a_grpc_client_loses_no_cluster_when_its_route_moves() {
    for latency in LATENCIES {
        for next in [routed_to("b"), routed_by_new_name("b")] {
            let (source, mut pair) = grpc_client(latency, false);
            publish(&source, next);
            pair.advance(secs(1));
            expect_moved(&pair, "b");
        }
    }
}

#[test]
fn a_grpc_client_loses_no_cluster_when_its_server_restarts_with_a_moved_route() {
    for latency in LATENCIES {
        for clusters_first in [false, true] {
            for next in [routed_to("b"), routed_by_new_name("b")] {
                let (_, mut pair) = grpc_client(latency, clusters_first);
                let restarted = TestSource::new();
                publish(&restarted, next);
                pair.connect_to(&restarted);
                pair.advance(secs(2));
                expect_moved(&pair, "b");
            }
        }
    }
}

#[test]
fn a_grpc_client_that_was_disconnected_while_its_route_moved_loses_no_cluster() {
    for clusters_first in [false, true] {
        let (source, mut pair) = grpc_client(LATENCIES[1], clusters_first);
        pair.disconnect();
        publish(&source, routed_to("b"));
        pair.connect();
        pair.advance(secs(2));
        expect_moved(&pair, "b");
    }
}

#[test]
fn a_grpc_client_that_was_disconnected_while_its_routes_were_removed_loses_no_cluster() {
    let source = TestSource::new();
    publish(&source, inline(&["a"], "a"));
    let client = GrpcClient::new(["l"]).with_clusters_first(true);
    let mut pair = Pair::open(client, &source, setup());
    pair.advance(secs(1));
    // The client requests route configurations after clusters, and in the opposite order when it reconnects.
    publish(&source, routed_to("a"));
    pair.advance(secs(10));
    pair.disconnect();
    publish(&source, inline(&["b"], "b"));
    pair.connect();
    pair.advance(secs(2));
    expect_moved(&pair, "b");
}

/// A client that subscribes to two clusters by name, and to a route that uses the first one.
fn subscribed(client: PlainClient) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    publish(&source, routed_to("a"));
    let mut pair = Pair::open(client, &source, setup());
    pair.client.subscribe(&LISTENER, ["l"]);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.client.subscribe(&CLUSTER, ["a", "b"]);
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.drive();
    (source, pair)
}

#[test]
fn a_cluster_that_is_still_subscribed_is_removed_a_grace_period_after_the_ack_of_routes() {
    for client in both() {
        let (source, mut pair) = subscribed(client);
        pair.client.set_acks(false);
        publish(&source, routed_to("b"));
        pair.advance(times().grace_period());
        // Routes are not delayed: the client requests their clusters when it has them.
        assert_eq!(pair.client.resources(&ROUTE)["r"].body(), &b"to=b"[..]);
        assert_eq!(
            pair.client.resources(&CLUSTER).len(),
            2,
            "{}",
            pair.transcript()
        );
        assert!(pair.client.resources(&ENDPOINT).contains_key("a"));
        pair.client.set_acks(true);
        pair.client.ack(&ROUTE);
        pair.advance(times().grace_period() - secs(1));
        assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
        pair.advance(secs(1));
        assert_eq!(pair.client.resource_names(&CLUSTER), ["b".into()]);
    }
}

#[test]
fn a_cluster_is_removed_at_once_if_nothing_else_changed() {
    for client in both() {
        let (source, mut pair) = subscribed(client);
        source.put([fixture::cluster("b")]);
        pair.drive();
        source.remove(&CLUSTER, ["b"]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&CLUSTER), ["a".into()]);
    }
}

#[test]
fn a_client_without_routes_gets_its_clusters_one_second_after_a_reconnect() {
    let (_, mut pair) = subscribed(PlainClient::sotw());
    pair.disconnect();
    let restarted = TestSource::new();
    publish(&restarted, [fixture::static_cluster("b")]);
    pair.connect_to(&restarted);
    pair.client.subscribe(&CLUSTER, ["a", "b"]);
    pair.advance(Duration::from_millis(900));
    assert_eq!(pair.client.resource_names(&CLUSTER), ["a".into()]);
    pair.advance(Duration::from_millis(100));
    assert_eq!(pair.client.resource_names(&CLUSTER), ["b".into()]);
}

#[test]
fn a_client_that_acks_no_routes_gets_its_clusters_20_seconds_after_a_reconnect() {
    let (_, mut pair) = subscribed(PlainClient::sotw());
    let restarted = TestSource::new();
    publish(&restarted, routed_to("b"));
    pair.connect_to(&restarted);
    pair.client.set_acks(false);
    pair.client.subscribe(&CLUSTER, ["a", "b"]);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.advance(times().max_update_delay() - secs(1));
    assert_eq!(pair.client.resource_names(&CLUSTER), ["a".into()]);
    pair.advance(secs(1));
    assert_eq!(pair.client.resource_names(&CLUSTER), ["b".into()]);
}

#[test]
fn a_reconnected_client_gets_its_clusters_at_once_if_none_was_removed() {
    let (_, mut pair) = subscribed(PlainClient::sotw());
    let restarted = TestSource::new();
    let mut next = routed_to("b");
    next.push(fixture::cluster("a"));
    publish(&restarted, next);
    pair.connect_to(&restarted);
    pair.client.subscribe(&CLUSTER, ["a", "b"]);
    pair.drive();
    assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
}
