//! Delayed removals: because of which references, and until when.

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

/// Publishes that the content of the listener is not known yet.
fn publish_pending_listener(source: &TestSource) {
    source.edit(|snapshot| {
        snapshot.upsert_pending(LISTENER, "l").expect("a name");
    });
}

#[test]
fn a_cluster_is_not_removed_before_a_listener_that_was_replaced_earlier_has_drained() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, inline(&["a", "b"], "a"));
        publish(&source, inline(&["a", "b"], "b"));
        pair.advance(secs(10));
        publish(&source, inline(&["b"], "b"));
        pair.advance(DRAIN - secs(10));
        assert_eq!(clusters(&pair), ["a", "b"], "{kind:?}");
        pair.advance(secs(10) + times().grace_period());
        expect_only(&pair, "b");
    }
}

#[test]
fn a_listener_that_has_drained_delays_no_removal() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, inline(&["a", "b"], "a"));
        publish(&source, inline(&["a", "b"], "b"));
        pair.advance(DRAIN + times().max_removal_delay());
        publish(&source, inline(&["b"], "b"));
        pair.drive();
        expect_only(&pair, "b");
    }
}

/// When the listener is replaced, the server no longer knows its clusters.
#[test]
fn a_cluster_is_not_removed_while_a_replaced_listener_with_unknown_clusters_drains() {
    for wait in [secs(10), DRAIN + times().max_removal_delay()] {
        let (source, mut pair) = serving(EnvoyMux::Delta, inline(&["a", "b"], "a"));
        publish_pending_listener(&source);
        pair.advance(secs(60));
        publish(&source, inline(&["a", "b"], "b"));
        pair.advance(wait);
        publish(&source, inline(&["b"], "b"));
        pair.drive();
        let is_delayed = clusters(&pair) == ["a", "b"];
        assert_eq!(is_delayed, wait == secs(10), "{}", pair.transcript());
        pair.advance(DRAIN + times().grace_period());
        expect_only(&pair, "b");
    }
}

/// A client of each variant with wildcard subscriptions, but without listeners.
fn without_listeners(source: &TestSource) -> [Pair<PlainClient>; 2] {
    both().map(|client| {
        let mut pair = Pair::open(client, source, setup());
        pair.client.subscribe(&CLUSTER, []);
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.drive();
        pair
    })
}

fn without_endpoints_of_b() -> Vec<Fixture> {
    vec![
        fixture::cluster("b"),
        fixture::tcp_listener("l").routes_to("b"),
    ]
}

#[test]
fn a_client_without_listeners_and_routes_gets_the_newest_listener() {
    let source = TestSource::new();
    for variant in 0..2 {
        publish(&source, inline(&["a"], "a"));
        let mut pair = without_listeners(&source).into_iter().nth(variant).unwrap();
        publish(&source, without_endpoints_of_b());
        pair.drive();
        pair.client.subscribe(&LISTENER, []);
        pair.drive();
        let body = pair.client.resources(&LISTENER)["l"].body();
        assert_eq!(body, &b"to=b"[..], "{}", pair.transcript());
    }
}

/// Publishes the resources with a route configuration that no listener uses.
fn publish_with_routes(source: &TestSource, mut resources: Vec<Fixture>) {
    resources.push(fixture::route("other", ["bootstrap"]));
    publish(source, resources);
}

/// A client that has this route configuration, and no listeners.
fn with_only_routes(source: &TestSource, variant: usize) -> Pair<PlainClient> {
    let mut pair = without_listeners(source)
        .into_iter()
        .nth(variant)
        .expect("the variant exists");
    pair.client.subscribe(&ROUTE, ["other"]);
    pair.drive();
    pair
}

#[test]
fn a_later_subscription_gets_the_listener_of_a_cluster_whose_removal_is_delayed() {
    let source = TestSource::new();
    for variant in 0..2 {
        publish_with_routes(&source, inline(&["a"], "a"));
        let mut pair = with_only_routes(&source, variant);
        publish_with_routes(&source, without_endpoints_of_b());
        pair.drive();
        assert!(pair.client.resources(&CLUSTER).contains_key("a"));
        pair.client.subscribe(&LISTENER, []);
        pair.drive();
        let body = pair.client.resources(&LISTENER)["l"].body();
        assert_eq!(body, &b"to=a"[..], "{}", pair.transcript());
    }
}

#[test]
fn a_pending_listener_without_a_subscription_delays_the_removal_of_any_cluster() {
    let source = TestSource::new();
    for variant in 0..2 {
        publish_with_routes(&source, inline(&["a"], "a"));
        let mut pair = with_only_routes(&source, variant);
        publish_pending_listener(&source);
        pair.drive();
        publish_with_routes(&source, without_endpoints_of_b());
        pair.drive();
        assert!(
            pair.client.resources(&CLUSTER).contains_key("a"),
            "{}",
            pair.transcript()
        );
    }
}

/// A removed virtual host, to which the client subscribes by an alias, delays the removal of the cluster.
#[test]
fn a_cluster_removal_is_delayed_until_the_ack_of_a_removed_virtual_host_with_an_alias() {
    let source = TestSource::new();
    let host = fixture::virtual_host("r/v")
        .routes_to("a")
        .alias("r/example.com");
    publish(&source, [fixture::static_cluster("a"), host]);
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    pair.client.subscribe(&CLUSTER, ["*"]);
    pair.client.subscribe(&VIRTUAL_HOST, ["r/example.com"]);
    pair.drive();
    pair.client.set_acks(false);
    publish(&source, [fixture::static_cluster("b")]);
    pair.drive();
    assert!(pair.client.resources(&CLUSTER).contains_key("a"));
    pair.client.set_acks(true);
    pair.client.ack(&VIRTUAL_HOST);
    pair.advance(times().grace_period());
    assert_eq!(pair.client.resource_names(&CLUSTER), ["b".into()]);
}

/// The new route waits until the client has read an earlier response, and then for its own ACK.
#[test]
fn a_cluster_removal_is_delayed_until_the_moved_route_was_sent_and_acked() {
    for client in both() {
        let source = TestSource::new();
        let clusters = || [fixture::static_cluster("a"), fixture::static_cluster("b")];
        publish(
            &source,
            clusters().into_iter().chain([fixture::route("r", ["a"])]),
        );
        let mut pair = Pair::open(client, &source, setup());
        pair.client.subscribe(&CLUSTER, []);
        pair.client.subscribe(&ROUTE, ["r"]);
        pair.drive();
        pair.client.set_acks(false);
        let changed = fixture::route("r", ["a"]).revision(2);
        publish(&source, clusters().into_iter().chain([changed]));
        pair.drive();
        publish(
            &source,
            [fixture::static_cluster("b"), fixture::route("r", ["b"])],
        );
        pair.drive();
        pair.client.ack(&ROUTE);
        pair.advance(times().grace_period() + secs(1));
        assert!(
            pair.client.resources(&CLUSTER).contains_key("a"),
            "{}",
            pair.transcript()
        );
        pair.client.ack(&ROUTE);
        pair.advance(times().grace_period());
        assert_eq!(pair.client.resource_names(&CLUSTER), ["b".into()]);
    }
}

/// After all routes have left the cluster, a NACK is about another change.
#[test]
fn a_later_nack_does_not_extend_the_delay_of_a_removal() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, routed_to("b"));
        pair.advance(secs(1));
        let mut next = routed_to("b");
        next[3] = fixture::route("r", ["b"]).revision(2).bad();
        publish(&source, next);
        pair.advance(times().grace_period() - secs(1));
        expect_only(&pair, "b");
        assert_eq!(nacks(&pair.take_events()), 1);
    }
}

/// The server cannot tell this cluster from a later one that no old listener names.
#[test]
fn an_unknown_listener_keeps_a_cluster_that_was_created_after_the_reconnect() {
    for kind in EnvoyMux::ALL {
        let (_, mut pair) = serving(kind, inline(&["a"], "late"));
        let restarted = TestSource::new();
        publish(&restarted, inline(&["a"], "a"));
        pair.connect_to(&restarted);
        pair.advance(secs(2));
        publish(&restarted, inline(&["a", "late"], "a"));
        pair.advance(secs(2));

        // From now on, the draining connections of the old listener have their cluster.
        pair.client.faults.clear();
        publish(&restarted, inline(&["a"], "a"));
        pair.advance(2 * DRAIN);
        expect_only(&pair, "a");
    }
}
