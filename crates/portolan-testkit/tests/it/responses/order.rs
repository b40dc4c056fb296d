//! The order of types that change together.

use std::time::Duration;

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, RUNTIME, SCOPED_ROUTE, SECRET,
    VIRTUAL_HOST,
};
use portolan_core::{ResourceTypes, TypeUrl};
use portolan_engine::Transitions;
use portolan_engine::internal::Scope;
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource, fixture};

fn all(source: &TestSource, revision: u32) {
    source.put(
        [
            fixture::cluster("a"),
            fixture::endpoints("a", "1"),
            fixture::listener("l", "r"),
            fixture::route("r", ["a"]),
            fixture::scoped_route("s", "r"),
            fixture::virtual_host("r/h"),
            fixture::secret("x"),
            fixture::runtime("t"),
            fixture::extension_config("e"),
        ]
        .map(|fixture| fixture.revision(revision)),
    );
}

#[test]
fn c238_c239_c240_c241_c243_referenced_types_are_sent_before_the_types_that_refer_to_them() {
    let source = TestSource::new();
    all(&source, 1);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    for (url, names) in [
        (VIRTUAL_HOST, &["r/h"][..]),
        (ROUTE, &["r"]),
        (LISTENER, &[]),
        (SCOPED_ROUTE, &[]),
        (EXTENSION_CONFIG, &["e"]),
        (ENDPOINT, &["a"]),
        (CLUSTER, &[]),
        (SECRET, &["x"]),
        (RUNTIME, &["t"]),
    ] {
        pair.client.subscribe(&url, names.iter().copied());
    }
    pair.drive();
    pair.skip();
    pair.client.set_acks(false);
    all(&source, 2);
    pair.drive();
    pair.expect([
        "< RTDS n11 [t@2]",
        "< SDS n12 [x@2]",
        "< CDS n13 [a@2]",
        "< EDS n14 [a@2]",
        "< ECDS n15 [e@2]",
        "< LDS n16 [l@2]",
        "< SRDS n17 [s@2]",
        "< RDS n18 [r@2]",
        "< VHDS n19 [r/h@2]",
    ]);
}

#[test]
fn requests_that_wait_together_are_answered_in_the_order_of_types() {
    let source = TestSource::new();
    all(&source, 1);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.set_window(0);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.client.subscribe(&LISTENER, []);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    pair.skip();
    pair.set_window(10);
    pair.client.set_acks(false);
    pair.drive();
    pair.expect([
        "< CDS v1 n1 [a]",
        "< EDS v1 n2 [a]",
        "< LDS v1 n3 [l]",
        "< RDS v1 n4 [r]",
    ]);
}

#[test]
fn c248_c250_a_change_of_routes_does_not_wait_for_unsubscribed_clusters() {
    let source = TestSource::new();
    all(&source, 1);
    let mut pair = Pair::new(PlainClient::delta().without_acks(), &source);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair.skip();
    source.put([
        fixture::route("r", ["a"]).revision(2),
        fixture::cluster("b"),
    ]);
    pair.drive();
    pair.expect(["< RDS n2 [r@2]"]);
}

#[test]
fn c242_envoy_activates_a_new_listener_with_its_route_and_cluster_without_a_timeout() {
    for kind in EnvoyMux::ALL {
        let source = TestSource::new();
        all(&source, 1);
        let mut pair = Pair::new(EnvoyClient::new(kind), &source);
        pair.drive();
        source.put([
            fixture::cluster("b"),
            fixture::endpoints("b", "1"),
            fixture::listener("m", "q"),
            fixture::route("q", ["b"]),
        ]);
        pair.drive();
        assert!(pair.client.listeners().contains_key("m"), "{kind:?}");
        assert!(pair.client.warming_clusters().is_empty(), "{kind:?}");
        assert_eq!(pair.client.fetch_timeouts(), 0);
    }
}

#[test]
fn c253_the_publications_of_a_type_are_sent_in_order() {
    let source = TestSource::new();
    all(&source, 0);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    for revision in 1..100 {
        pair.set_window(revision as usize % 3);
        pair.client.set_acks(revision % 4 < 2);
        all(&source, revision);
        pair.advance(Duration::from_secs(1));
    }
    for url in [CLUSTER, ENDPOINT, ROUTE] {
        let of_type = pair.client.received().iter().filter(|r| r.type_url == url);
        let generations: Vec<_> = of_type.map(|r| r.generation).collect();
        assert!(generations.len() > 5);
        assert!(generations.is_sorted(), "{url}: {generations:?}");
    }
}

#[test]
fn c254_streams_of_single_types_do_not_wait_for_each_other() {
    let source = TestSource::new();
    all(&source, 1);
    let of_type = |url: &TypeUrl| {
        let resource_type = ResourceTypes::well_known().get(url);
        let setup = Setup::default().with_scope(Scope::Single(resource_type));
        let mut pair = Pair::open(PlainClient::sotw().without_acks(), &source, setup);
        let names: &[&str] = if *url == ROUTE { &["r"] } else { &[] };
        pair.client.subscribe(url, names.iter().copied());
        pair.drive();
        pair
    };
    let (mut clusters, mut routes) = (of_type(&CLUSTER), of_type(&ROUTE));
    clusters.set_window(0);
    source.put([fixture::cluster("b"), fixture::route("r", ["b"])]);
    clusters.drive();
    routes.drive();
    assert_eq!(clusters.client.received().len(), 1);
    assert_eq!(routes.client.received().len(), 2);
}

#[test]
fn c257_an_aggregate_cluster_is_sent_with_its_members() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let source = TestSource::new();
        all(&source, 1);
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        let aggregate = fixture::static_cluster("aggregate")
            .routes_to("m1")
            .routes_to("m2");
        source.put([aggregate, fixture::cluster("m1"), fixture::cluster("m2")]);
        pair.drive();
        let last = pair.client.received().last().expect("it was served");
        for name in ["aggregate", "m1", "m2"] {
            assert!(last.resources.get(name).is_some(), "{}", pair.transcript());
        }
    }
}

/// A listener waits for a paced change of clusters in the same publication, unless transitions are immediate.
#[test]
fn paced_clusters_precede_a_changed_listener_unless_transitions_are_immediate() {
    for (transitions, keeps_order) in [
        (Transitions::Ordered, true),
        (Transitions::Immediate, false),
    ] {
        let source = TestSource::new();
        source.put([fixture::static_cluster("a"), fixture::listener("l", "r")]);
        let config = Setup::default_config().with_transitions(transitions);
        let setup = Setup::default().with_config(config);
        let mut pair = Pair::open(PlainClient::sotw().without_acks(), &source, setup);
        pair.client.subscribe(&CLUSTER, []);
        pair.client.subscribe(&LISTENER, []);
        pair.drive();
        source.put([fixture::static_cluster("a").revision(2)]);
        pair.drive();
        pair.skip();
        source.put([
            fixture::static_cluster("a").revision(3),
            fixture::listener("l", "r").revision(2),
        ]);
        pair.drive();
        if keeps_order {
            pair.expect(["< CDS v3 n4 [a@3]", "< LDS v2 n5 [l@2]"]);
        } else {
            pair.expect(["< LDS v2 n4 [l@2]"]);
        }
    }
}
