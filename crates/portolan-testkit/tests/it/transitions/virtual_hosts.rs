//! Transitions with discovered virtual hosts (VHDS).

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_engine::StepAsideReason::TimeLimit;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Pair, PlainClient, TestSource};

use crate::transitions::harness::*;

fn with_host(routes: &str, on_demand: bool) -> [Fixture; 4] {
    let host = fixture::virtual_host(format!("{routes}/one"));
    [
        fixture::static_cluster("a"),
        fixture::listener("l", routes),
        fixture::route(routes, [""; 0]).discovers_hosts(),
        host.routes_to("a").on_demand(on_demand),
    ]
}

fn serving_host(on_demand: bool) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    publish(&source, with_host("r", on_demand));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup());
    for (url, name) in [
        (CLUSTER, "*"),
        (ENDPOINT, "late"),
        (LISTENER, "*"),
        (ROUTE, "r"),
        (VIRTUAL_HOST, "*"),
        (VIRTUAL_HOST, "r/one"),
    ] {
        pair.client.subscribe(&url, [name]);
    }
    pair.drive();
    (source, pair)
}

/// The sent, missing and removed names of the last response, which must have virtual hosts.
#[track_caller]
fn last_hosts(pair: &Pair<PlainClient>) -> [Vec<&str>; 3] {
    let last = pair.client.received().last().expect("a response");
    assert_eq!(last.type_url, VIRTUAL_HOST, "{}", pair.transcript());
    [
        last.resources.iter().map(|of| of.name().as_str()).collect(),
        last.missing.iter().map(|name| name.as_str()).collect(),
        last.removed.iter().map(|name| name.as_str()).collect(),
    ]
}

#[test]
fn a_renamed_route_configuration_gets_its_hosts_and_the_old_one_keeps_its_own() {
    for (on_demand, reply) in [
        (false, [vec!["new/one"], vec![], vec![]]),
        (true, [vec![], vec![], vec!["new/"]]),
    ] {
        let (source, mut pair) = serving_host(on_demand);
        publish(&source, with_host("new", on_demand));
        pair.drive();
        pair.client.subscribe(&ROUTE, ["new"]);
        pair.drive();
        assert_eq!(last_hosts(&pair), reply);
        pair.advance(secs(10));
        assert!(pair.client.resources(&VIRTUAL_HOST).contains_key("r/one"));
        pair.client.unsubscribe(&ROUTE, ["r"]);
        pair.drive();
        assert_eq!(last_hosts(&pair), [vec![], vec![], vec!["r/one"]]);
    }
}

#[test]
fn a_request_for_a_delayed_host_gets_the_answer_of_the_old_configuration() {
    let (source, mut pair) = serving_host(true);
    source.put([
        fixture::cluster("late"),
        fixture::virtual_host("r/one").routes_to("late"),
        fixture::virtual_host("r/two").routes_to("a"),
    ]);
    pair.drive();
    pair.client.subscribe(&VIRTUAL_HOST, ["r/two"]);
    pair.drive();
    assert_eq!(last_hosts(&pair), [vec![], vec!["r/two"], vec![]]);
    source.put([fixture::endpoints("late", 1)]);
    pair.drive();
    assert_eq!(last_hosts(&pair), [vec!["r/one", "r/two"], vec![], vec![]]);
}

#[test]
fn a_host_that_was_looked_up_waits_two_seconds_for_an_invalid_cluster() {
    let (source, mut pair) = serving_host(true);
    let mut edit = source.snapshot().expect("a snapshot").edit();
    edit.upsert_pending(VIRTUAL_HOST, "r/two").unwrap();
    source.publish(edit.build());
    pair.client.subscribe(&VIRTUAL_HOST, ["r/two"]);
    pair.drive();
    source.put([
        fixture::static_cluster("b").bad(),
        fixture::virtual_host("r/two").routes_to("b"),
    ]);
    pair.advance(secs(2));
    assert_eq!(last_hosts(&pair), [vec!["r/two"], vec![], vec![]]);
    assert_eq!(steps_aside(&pair.take_events()), [(TimeLimit, None)]);
}
