//! The responses to an Envoy that reconnects to a restarted server with the current versions.

use std::time::Duration;

use portolan_core::Node;
use portolan_core::well_known::{ROUTE, VIRTUAL_HOST};
use portolan_engine::internal::Claims;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource};

use crate::transitions::harness::{publish, routed_to, scope_to, secs, setup};

fn envoy_setup() -> Setup {
    setup().with_node(Node::new("proxy").with_user_agent("envoy", "1.40.0"))
}

fn serving(mux: EnvoyMux, resources: Vec<Fixture>) -> (TestSource, Pair<EnvoyClient>) {
    let source = TestSource::new();
    publish(&source, resources);
    let envoy = EnvoyClient::new(mux).with_named_errors(true);
    let mut pair = Pair::open(envoy, &source, envoy_setup());
    pair.drive();
    (source, pair)
}

/// The type and the content of each response within this time.
fn responses(pair: &mut Pair<impl Client>, time: Duration) -> Vec<String> {
    let before = pair.transcript().lines().len();
    pair.advance(time);
    let mut responses = Vec::new();
    for line in &pair.transcript().lines()[before..] {
        if let Some((_, response)) = line.split_once("< ") {
            let words = Vec::from_iter(response.split(' '));
            responses.push(format!("{} {}", words[0], words[words.len() - 1]));
        }
    }
    responses
}

#[test]
fn c180_a_delta_envoy_gets_an_empty_response_for_each_wildcard_after_one_second() {
    let (source, mut pair) = serving(EnvoyMux::Delta, routed_to("a"));
    pair.connect_to(&source);
    assert_eq!(responses(&mut pair, Duration::from_millis(999)), [""; 0]);
    assert_eq!(
        responses(&mut pair, Duration::from_millis(1)),
        ["CDS []", "LDS []"]
    );
    assert_eq!(responses(&mut pair, secs(600)), [""; 0]);
}

#[test]
fn a_stream_without_a_wildcard_gets_one_empty_response() {
    let source = TestSource::new();
    let routes = fixture::route("r", ["a"]);
    source.put([routes.clone()]);
    let mut pair = Pair::open(PlainClient::delta(), &source, envoy_setup());
    let version = routes.build().version().clone();
    pair.client.resume(&ROUTE, ["r"], [("r", version.as_str())]);
    pair.advance(secs(600));
    let received = pair.client.received();
    assert!(
        received.len() == 1 && received[0].resources.is_empty(),
        "{}",
        pair.transcript()
    );
}

#[test]
fn c170_the_default_resend_has_only_scopes_and_the_wildcards_of_sotw() {
    let cases = [
        (EnvoyMux::Delta, routed_to("a"), vec![]),
        (EnvoyMux::Delta, scope_to("r", "a"), vec!["SRDS [s]"]),
        (
            EnvoyMux::Legacy,
            routed_to("a"),
            vec!["CDS [a]", "EDS [a]", "LDS [l]"],
        ),
    ];
    for (mux, resources, expected) in cases {
        let (source, mut pair) = serving(mux, resources);
        pair.connect_to(&source);
        pair.advance(secs(3));
        assert!(!pair.resend_resumed(Claims::Doubtful));
        assert_eq!(responses(&mut pair, secs(60)), expected);
    }
}

#[test]
fn the_default_resend_has_virtual_hosts_only_beside_several_route_configurations() {
    for (names, expected) in [(&["r"][..], vec![]), (&["r", "s"], vec!["VHDS [r/shop]"])] {
        let source = TestSource::new();
        let host = fixture::virtual_host("r/shop").on_demand(false);
        source.put([host.clone()]);
        let mut pair = Pair::open(PlainClient::delta(), &source, envoy_setup());
        let version = host.build().version().clone();
        pair.client.subscribe(&ROUTE, names.iter().copied());
        pair.client
            .resume(&VIRTUAL_HOST, ["*"], [("r/shop", version.as_str())]);
        pair.advance(secs(3));
        pair.resend_resumed(Claims::Doubtful);
        assert_eq!(responses(&mut pair, secs(60)), expected);
    }
}

#[test]
fn the_default_resend_repairs_clusters_whose_nack_a_warming_envoy_has_withheld() {
    let (source, mut pair) = serving(EnvoyMux::Delta, routed_to("a"));
    let before = pair.client.clusters()["a"].clone();
    source.put([
        fixture::cluster("a").revision(2),
        fixture::cluster("invalid").bad(),
        fixture::cluster("warming"),
    ]);
    pair.advance(secs(1));
    let restarted = TestSource::new();
    publish(&restarted, routed_to("a"));
    pair.connect_to(&restarted);
    pair.advance(secs(20));
    assert_ne!(pair.client.clusters()["a"], before);
    pair.resend_resumed(Claims::Doubtful);
    pair.advance(secs(1));
    assert_eq!(pair.client.clusters()["a"], before, "{}", pair.transcript());
}

#[test]
fn c439_routes_follow_the_scopes_of_a_listener_with_a_new_source() {
    for restarts in [false, true] {
        let (source, mut pair) = serving(EnvoyMux::Delta, scope_to("r", "a"));
        source.put([fixture::tcp_listener("l").uses_scopes().source(2)]);
        if restarts {
            pair.connect_to(&source);
        }
        let sent = responses(&mut pair, Duration::from_millis(500));
        assert_eq!(sent[1..], ["SRDS [s]", "RDS [r]"], "{}", pair.transcript());
    }
}
