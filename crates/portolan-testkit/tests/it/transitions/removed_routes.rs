//! Which removals of route configurations are delayed, and which are not.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_testkit::fixture;
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

/// A delta client with subscriptions to all these resources.
fn plain() -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    publish(&source, routed_to("a"));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.client.subscribe(&LISTENER, []);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    (source, pair)
}

/// The listener stays, so no connection drains. The new clusters of the listener are unknown.
#[test]
fn a_route_configuration_that_a_listener_still_refers_to_is_removed_at_once() {
    let (source, mut pair) = plain();
    let mut next = routed_to("a");
    next.truncate(3);
    publish(&source, next);
    pair.drive();
    assert!(
        pair.client.resources(&ROUTE).is_empty(),
        "{}",
        pair.transcript()
    );
}

/// The route configuration is removed before the request for it arrives, but the next scope is delayed.
#[test]
fn a_removed_route_configuration_is_sent_while_a_scope_refers_to_it() {
    for kind in EnvoyMux::ALL {
        let latency = Duration::from_millis(10);
        let (source, mut pair) =
            serving_with(kind, setup().with_latency(latency), scope_to("r1", "a"));
        pair.advance(secs(1));
        publish(&source, scope_to("r2", "a"));
        pair.advance(latency + latency / 2);
        let mut next = scope_to("r3", "b");
        let late = next.remove(1);
        publish(&source, next);
        pair.advance(latency * 5);
        let missing = pair.client.envoy.missing();
        assert_eq!(missing, [], "{}", pair.transcript());
        source.put([late]);
        pair.advance(DRAIN * 3 + secs(60));
        expect_only(&pair, "b");
    }
}

/// No connection uses it.
#[test]
fn a_nacked_route_configuration_is_removed_at_once() {
    let (source, mut pair) = plain();
    pair.client.set_acks(false);
    source.put([fixture::route("r", ["a"]).revision(2)]);
    pair.drive();
    pair.client.nack(&ROUTE);
    pair.drive();
    let mut next = routed_to("a");
    next.truncate(2);
    publish(&source, next);
    pair.drive();
    assert!(
        pair.client.resources(&ROUTE).is_empty(),
        "{}",
        pair.transcript()
    );
}

/// No connection of the client uses it.
#[test]
fn a_route_configuration_without_a_subscription_delays_no_removal() {
    let (source, mut pair) = plain();
    let mut more = routed_to("a");
    more.extend([
        fixture::static_cluster("spare"),
        fixture::route("q", ["spare"]),
    ]);
    publish(&source, more);
    pair.drive();
    assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
    publish(&source, routed_to("a"));
    pair.advance(times().grace_period());
    assert_eq!(pair.client.resource_names(&CLUSTER), ["a".into()]);
}

/// The new listener routes to a cluster that the client rejected, so it waits without a timeout.
#[test]
fn a_route_configuration_is_not_removed_before_its_listener() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let next = |cluster| [cluster, fixture::tcp_listener("m").routes_to("b")];
        publish(&source, next(fixture::static_cluster("b").bad()));
        pair.advance(secs(1));
        assert!(pair.client.envoy.listeners().contains_key("l"), "{kind:?}");
        assert!(pair.client.envoy.routes().contains_key("r"), "{kind:?}");
        publish(&source, next(fixture::static_cluster("b")));
        pair.advance(DRAIN + secs(60));
        expect_only(&pair, "b");
    }
}

/// Names of route configurations and names of clusters are independent.
#[test]
fn a_listener_does_not_wait_for_a_cluster_with_the_name_of_its_route_configuration() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        let mut next = routed_to("a");
        next[2] = fixture::listener("l", "b");
        next[3] = fixture::route("b", ["a"]);
        next.push(fixture::cluster("b"));
        publish(&source, next);
        pair.drive();
        assert!(pair.client.envoy.routes().contains_key("b"), "{kind:?}");
    }
}
