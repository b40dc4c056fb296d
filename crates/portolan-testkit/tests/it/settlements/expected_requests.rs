//! A stream settles only after the requests that the server expects, or after their time limit.

use std::time::Duration;

use portolan_core::Node;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_engine::Event;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource};

use crate::transitions::harness::{ordered, secs, setup};

const MOMENT: Duration = Duration::from_millis(1);

/// For each settlement since the last call, whether the client rejects a resource.
fn settlements<C: Client>(pair: &mut Pair<C>) -> Vec<bool> {
    let mut all = Vec::new();
    for event in pair.take_events() {
        if let Event::Settled { rejecting, .. } = event {
            all.push(rejecting);
        }
    }
    all
}

#[track_caller]
fn assert_settles_after<C: Client>(pair: &mut Pair<C>, time: Duration) {
    if let Some(earlier) = time.checked_sub(MOMENT) {
        pair.advance(earlier);
        assert_eq!(settlements(pair), [false; 0], "{}", pair.transcript());
    }
    pair.advance(time.min(MOMENT));
    assert_eq!(settlements(pair), [false], "{}", pair.transcript());
}

fn with_agent(setup: Setup, user_agent: &str) -> Setup {
    setup.with_node(Node::new("client").with_user_agent(user_agent, "1.40.0"))
}

fn site() -> TestSource {
    let source = TestSource::new();
    source.put([
        fixture::listener("l", "r"),
        fixture::route("r", ["a"]),
        fixture::cluster("a"),
        fixture::endpoints("a", "1"),
    ]);
    source
}

fn envoy(kind: EnvoyMux, source: &TestSource, setup: Setup) -> Pair<EnvoyClient> {
    let mut pair = Pair::open(EnvoyClient::new(kind), source, with_agent(setup, "envoy"));
    assert_settles_after(&mut pair, Duration::ZERO);
    pair
}

/// A gRPC client of the [site] that requests only the names that the test subscribes to.
fn grpc(source: &TestSource) -> Pair<PlainClient> {
    let mut pair = Pair::open(PlainClient::sotw(), source, with_agent(setup(), "gRPC Go"));
    for (url, name) in [
        (LISTENER, "l"),
        (ROUTE, "r"),
        (CLUSTER, "a"),
        (ENDPOINT, "a"),
    ] {
        pair.client.subscribe(&url, [name]);
        pair.drive();
    }
    pair.advance(secs(1));
    assert_eq!(settlements(&mut pair), [false]);
    pair
}

fn route_to_b() -> [Fixture; 3] {
    [
        fixture::route("r", ["a", "b"]),
        fixture::cluster("b"),
        fixture::endpoints("b", "1"),
    ]
}

#[test]
fn a_change_that_envoy_rejects_after_a_reconnect_is_never_acked() {
    for kind in EnvoyMux::ALL {
        for invalid in [fixture::endpoints("a", "2"), fixture::route("r", ["a"])] {
            let source = site();
            let mut pair = envoy(kind, &source, setup());
            source.put([invalid.bad()]);
            pair.connect();
            pair.drive();
            assert_eq!(settlements(&mut pair), [true], "{kind:?}");
        }
    }
}

#[test]
fn an_envoy_that_has_requested_all_published_types_settles_without_a_delay() {
    for kind in EnvoyMux::ALL {
        let mut pair = envoy(kind, &site(), setup());
        pair.connect();
        assert_settles_after(&mut pair, Duration::ZERO);
    }
}

#[test]
fn the_first_answer_of_a_reconnected_envoy_ends_the_wait_for_an_unused_type() {
    // A delta Envoy with current resources gets its first response after a second.
    for (kind, time) in [(EnvoyMux::Legacy, secs(0)), (EnvoyMux::Delta, secs(1))] {
        let source = site();
        source.put([fixture::runtime("unused")]);
        let mut pair = envoy(kind, &source, setup());
        pair.connect();
        assert_settles_after(&mut pair, time);
    }
}

#[test]
fn the_removal_of_the_last_listener_is_not_acked_before_envoy_requests_listeners_again() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::tcp_listener("l")]);
    let mut pair = envoy(EnvoyMux::Delta, &source, setup());
    source.remove(&LISTENER, ["l"]);
    pair.connect();
    pair.set_reading(false);
    pair.drive();
    assert_eq!(settlements(&mut pair), [false; 0]);
    pair.set_reading(true);
    assert_settles_after(&mut pair, Duration::ZERO);
    assert!(pair.client.listeners().is_empty());
}

#[test]
fn an_envoy_without_lds_and_rds_settles_after_60_s_if_its_group_has_listeners_or_routes() {
    let only_routes = site();
    only_routes.remove(&LISTENER, ["l"]);
    let neither = site();
    neither.remove(&LISTENER, ["l"]);
    neither.remove(&ROUTE, ["r"]);
    for (source, time) in [
        (site(), secs(60)),
        (only_routes, secs(60)),
        (neither, secs(0)),
    ] {
        let mut pair = Pair::open(PlainClient::delta(), &source, with_agent(setup(), "envoy"));
        pair.client.subscribe(&CLUSTER, []);
        assert_settles_after(&mut pair, time);

        source.put([fixture::cluster("a").revision(2)]);
        assert_settles_after(&mut pair, Duration::ZERO);
    }
}

#[test]
fn an_envoy_with_a_static_listener_settles_with_the_ack_of_its_routes() {
    let source = site();
    source.remove(&LISTENER, ["l"]);
    let mut pair = Pair::open(PlainClient::delta(), &source, with_agent(setup(), "envoy"));
    pair.client.subscribe(&CLUSTER, []);
    pair.advance(secs(4));
    assert_eq!(settlements(&mut pair), [false; 0]);
    pair.client.subscribe(&ROUTE, ["r"]);
    assert_settles_after(&mut pair, Duration::ZERO);
}

#[test]
fn without_safe_transitions_a_reconnected_envoy_settles_after_its_warming_cluster() {
    let source = site();
    let mut pair = envoy(EnvoyMux::Legacy, &source, ordered());
    source.put([fixture::cluster("b")]);
    pair.drive();
    pair.connect();
    pair.advance(secs(3));
    assert_eq!(pair.client.warming_clusters().len(), 1);
    assert_eq!(settlements(&mut pair), [false; 0]);
    source.put([fixture::endpoints("b", "1")]);
    assert_settles_after(&mut pair, Duration::ZERO);
}

#[test]
fn a_request_that_arrives_during_a_turn_is_answered_before_the_stream_settles() {
    let source = site();
    let mut pair = envoy(EnvoyMux::Delta, &source, setup());
    // Secrets precede listeners in a turn, so the turn has passed them when the request arrives.
    let listener = fixture::tcp_listener("tls").uses_secret("key");
    source.put([listener, fixture::secret("key").bad()]);
    pair.set_reading(false);
    pair.set_window(1);
    pair.drive();
    pair.set_window(0);
    pair.set_reading(true);
    pair.drive();
    pair.set_window(usize::MAX);
    pair.drive();
    assert_eq!(settlements(&mut pair), [true]);
}

#[test]
fn grpc_settles_after_it_has_requested_a_new_cluster_and_its_endpoints() {
    let source = site();
    let mut pair = grpc(&source);
    source.put(route_to_b());
    for url in [CLUSTER, ENDPOINT] {
        pair.advance(secs(1) - MOMENT);
        assert_eq!(settlements(&mut pair), [false; 0]);
        pair.client.subscribe(&url, ["a", "b"]);
    }
    assert_settles_after(&mut pair, Duration::ZERO);
}

#[test]
fn grpc_settles_after_the_last_of_many_new_clusters() {
    let source = site();
    let mut pair = grpc(&source);
    let mut names = Vec::from_iter((0..200).map(|number| format!("c{number}")));
    let clusters = names.iter().map(|name| fixture::static_cluster(&**name));
    source.put(clusters.chain([fixture::route("r", &names).routes_to("a")]));
    pair.drive();
    names.insert(0, "a".to_owned());
    let all = || names.iter().map(String::as_str);
    // gRPC can add the names one by one, but it reads no response before it has added the last one.
    pair.set_reading(false);
    pair.client.subscribe(&CLUSTER, all().take(200));
    pair.drive();
    assert_eq!(settlements(&mut pair), [false; 0]);
    pair.client.subscribe(&CLUSTER, all());
    pair.set_reading(true);
    assert_settles_after(&mut pair, Duration::ZERO);
}

#[test]
fn a_new_grpc_stream_settles_without_the_clusters_of_other_hosts() {
    let source = site();
    source.put(route_to_b());
    let mut pair = Pair::open(PlainClient::sotw(), &source, with_agent(setup(), "gRPC Go"));
    for (url, name) in [(LISTENER, "l"), (ROUTE, "r"), (CLUSTER, "a")] {
        pair.client.subscribe(&url, [name]);
        pair.drive();
    }
    assert_eq!(settlements(&mut pair), [false; 0]);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    assert_settles_after(&mut pair, Duration::ZERO);
}

#[test]
fn clusters_that_were_sent_before_the_ack_of_the_routes_prove_nothing() {
    let source = site();
    let mut pair = grpc(&source);
    pair.set_reading(false);
    source.put(route_to_b());
    pair.drive();
    source.put([fixture::cluster("a").revision(2)]);
    pair.drive();
    pair.set_reading(true);
    assert_settles_after(&mut pair, secs(1));
}

#[test]
fn the_cluster_of_another_virtual_host_delays_grpc_once_by_1_s() {
    let source = site();
    let mut pair = grpc(&source);
    source.put(route_to_b());
    assert_settles_after(&mut pair, secs(1));

    source.put([fixture::route("r", ["a", "b"]).revision(2)]);
    assert_settles_after(&mut pair, Duration::ZERO);
}

#[test]
fn the_time_for_a_request_of_grpc_starts_with_its_ack() {
    let source = site();
    let mut pair = grpc(&source);
    pair.set_reading(false);
    source.put(route_to_b());
    pair.advance(secs(10));
    pair.set_reading(true);
    assert_settles_after(&mut pair, secs(1));
}

#[test]
fn grpc_is_expected_to_request_the_clusters_of_routes_whose_repair_overtakes_the_nack() {
    let source = site();
    let mut pair = grpc(&source);
    let [route, cluster, endpoints] = route_to_b();
    pair.set_reading(false);
    source.put([route.clone().bad(), cluster, endpoints]);
    pair.drive();
    source.put([route]);
    // The server stops pacing a client that does not read.
    pair.advance(secs(10));
    pair.set_reading(true);
    assert_settles_after(&mut pair, secs(1));
}

#[test]
fn grpc_is_expected_to_request_the_clusters_of_repaired_routes() {
    let source = site();
    let mut pair = grpc(&source);
    let [route, cluster, endpoints] = route_to_b();
    source.put([route.clone().bad(), cluster, endpoints]);
    pair.drive();
    assert_eq!(settlements(&mut pair), [true], "a NACK needs no request");

    pair.advance(secs(10));
    source.put([route]);
    assert_settles_after(&mut pair, secs(1));
}

#[test]
fn grpc_does_not_settle_while_it_needs_an_unpublished_cluster_or_assignment() {
    let source = site();
    let mut pair = grpc(&source);
    let [routes, cluster, endpoints] = route_to_b();
    source.put([routes]);
    for (url, missing) in [(CLUSTER, cluster), (ENDPOINT, endpoints)] {
        pair.drive();
        pair.client.subscribe(&url, ["b"]);
        pair.advance(secs(600));
        assert_eq!(settlements(&mut pair), [false; 0], "without {url}");
        source.put([missing]);
    }
    assert_settles_after(&mut pair, Duration::ZERO);
}

#[test]
fn grpc_settles_while_a_running_call_keeps_its_subscription_to_a_deleted_cluster() {
    let source = site();
    let mut pair = grpc(&source);
    source.put([fixture::route("r", [""; 0])]);
    source.remove(&CLUSTER, ["a"]);
    source.remove(&ENDPOINT, ["a"]);
    pair.advance(secs(3600));
    assert_eq!(settlements(&mut pair), [false], "{}", pair.transcript());
}
