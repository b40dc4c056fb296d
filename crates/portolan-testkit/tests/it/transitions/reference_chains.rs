//! A resource that newly refers to a delayed resource is delayed with it, and both delays end at the same time.

use portolan_core::TypeUrl;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

/// A listener that moves to a new route configuration, whose cluster has no endpoints yet.
fn moved_listener() -> Vec<Fixture> {
    let mut all = routed_to("a");
    all[2] = fixture::listener("l", "q");
    all.extend([fixture::route("q", ["b"]), fixture::cluster("b")]);
    all
}

#[test]
fn a_listener_keeps_its_routes_until_the_cluster_of_the_new_ones_is_ready() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, moved_listener());
        pair.advance(secs(1));
        assert_eq!(pair.client.envoy.listeners()["l"], "rds=r", "{kind:?}");
        source.put([fixture::endpoints("b", "1")]);
        pair.advance(secs(1));
        assert_eq!(pair.client.envoy.listeners()["l"], "rds=q", "{kind:?}");
        assert_eq!(pair.client.envoy.routes()["q"], "to=b", "{kind:?}");
        expect_no_faults(&pair);
        assert_eq!(timeouts(&pair.take_events()), 0);
    }
}

#[test]
fn a_listener_and_its_routes_are_sent_together_when_their_delay_times_out() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, routed_to("a"));
        publish(&source, moved_listener());
        pair.advance(SHORT_WAIT - secs(1));
        assert_eq!(pair.client.envoy.listeners()["l"], "rds=r", "{kind:?}");
        pair.advance(secs(1));
        assert_eq!(pair.client.envoy.listeners()["l"], "rds=q", "{kind:?}");
        assert_eq!(pair.client.envoy.routes()["q"], "to=b", "{kind:?}");
        assert_eq!(timeouts(&pair.take_events()), 1, "{kind:?}");
    }
}

/// The client has no listener with a route configuration yet, and has not requested the type.
#[test]
fn a_listener_waits_for_the_cluster_of_its_first_route_configuration() {
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, inline(&["a"], "a"));
        let mut next = routed_to("b");
        let late = next.remove(1);
        next.extend([fixture::cluster("a"), fixture::endpoints("a", "1")]);
        publish(&source, next);
        pair.advance(secs(1));
        assert_eq!(pair.client.envoy.listeners()["l"], "to=a", "{kind:?}");
        source.put([late]);
        pair.drive();
        assert_eq!(pair.client.envoy.listeners()["l"], "rds=r", "{kind:?}");
        expect_no_faults(&pair);
    }
}

/// A client that subscribes to these types and has a ready cluster `a`.
fn subscribed(
    client: PlainClient,
    served: &[Fixture],
    types: &[(&TypeUrl, &[&str])],
) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    let ready = [fixture::cluster("a"), fixture::endpoints("a", "1")];
    publish(&source, ready.into_iter().chain(served.iter().cloned()));
    let mut pair = Pair::open(client, &source, setup());
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    for (url, names) in types {
        pair.client.subscribe(url, names.iter().copied());
    }
    pair.drive();
    (source, pair)
}

fn body(pair: &Pair<PlainClient>, url: &TypeUrl, name: &str) -> String {
    let resources = pair.client.resources(url);
    String::from_utf8(resources[name].body().to_vec()).expect("a text")
}

#[test]
fn a_scope_keeps_its_route_configuration_until_the_cluster_of_the_new_one_is_ready() {
    for client in both() {
        let served = [fixture::scoped_route("s", "r"), fixture::route("r", ["a"])];
        let types: [(&TypeUrl, &[&str]); 2] = [(&SCOPED_ROUTE, &[]), (&ROUTE, &["r"])];
        let (source, mut pair) = subscribed(client, &served, &types);
        source.put([
            fixture::scoped_route("s", "q"),
            fixture::route("q", ["b"]),
            fixture::cluster("b"),
        ]);
        pair.advance(secs(1));
        assert_eq!(body(&pair, &SCOPED_ROUTE, "s"), "rds=r");
        source.put([fixture::endpoints("b", "1")]);
        pair.drive();
        assert_eq!(body(&pair, &SCOPED_ROUTE, "s"), "rds=q");
    }
}

#[test]
fn a_listener_waits_for_the_cluster_of_its_extension_configuration() {
    for client in both() {
        let served = [fixture::tcp_listener("l")];
        let types: [(&TypeUrl, &[&str]); 1] = [(&LISTENER, &[])];
        let (source, mut pair) = subscribed(client, &served, &types);
        source.put([
            fixture::tcp_listener("l").uses_extension("e"),
            fixture::extension_config("e").routes_to("b"),
            fixture::cluster("b"),
        ]);
        pair.advance(secs(1));
        assert_eq!(body(&pair, &LISTENER, "l"), "");
        pair.client.subscribe(&EXTENSION_CONFIG, ["e"]);
        pair.drive();
        assert!(pair.client.resources(&EXTENSION_CONFIG).is_empty());
        source.put([fixture::endpoints("b", "1")]);
        pair.drive();
        assert_eq!(body(&pair, &LISTENER, "l"), "ecds=e");
        assert!(pair.client.resources(&EXTENSION_CONFIG).contains_key("e"));
    }
}

#[test]
fn a_listener_waits_for_the_virtual_hosts_of_its_new_route_configuration() {
    let served = [fixture::listener("l", "r"), fixture::route("r", ["a"])];
    let types: [(&TypeUrl, &[&str]); 2] = [(&LISTENER, &[]), (&ROUTE, &["r"])];
    let (source, mut pair) = subscribed(PlainClient::delta(), &served, &types);
    source.put([
        fixture::listener("l", "q"),
        fixture::route("q", [""; 0]).discovers_hosts(),
        fixture::virtual_host("q/h").routes_to("b"),
        fixture::cluster("b"),
    ]);
    pair.advance(secs(1));
    assert_eq!(body(&pair, &LISTENER, "l"), "rds=r");
    pair.client.subscribe(&VIRTUAL_HOST, ["q/h"]);
    pair.advance(secs(1));
    assert_eq!(body(&pair, &LISTENER, "l"), "rds=q");
    assert_eq!(body(&pair, &VIRTUAL_HOST, "q/h"), "to=b");
}
