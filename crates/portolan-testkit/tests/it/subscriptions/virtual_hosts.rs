//! Virtual hosts exist only in delta, are on demand, and are answered even if missing.

use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE, VIRTUAL_HOST};
use portolan_core::{ResourceTypes, Snapshot};
use portolan_engine::internal::Scope;
use portolan_engine::{Event, Variant};
use portolan_testkit::{Pair, PlainClient, Setup, TestSource, fixture};

fn with_route_configuration() -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    source.put([fixture::route("r", [""; 0]).discovers_hosts()]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair.skip();
    (source, pair)
}

#[test]
fn an_empty_set_of_virtual_hosts_is_answered_by_a_name_with_the_prefix() {
    // Any name with the route configuration's prefix ends Envoy's wait.
    let (_, mut pair) = with_route_configuration();
    pair.client.subscribe(&VIRTUAL_HOST, []);
    pair.drive();
    pair.expect(["> VHDS", "< VHDS n2 [] -[r/]", "> ACK VHDS n2"]);
}

#[test]
fn an_empty_set_of_virtual_hosts_is_answered_on_a_single_type_stream_too() {
    let source = TestSource::new();
    source.put([
        fixture::route("r1", [""; 0]).discovers_hosts(),
        fixture::route("r2", [""; 0]).discovers_hosts(),
        fixture::route("r3", [""; 0]),
    ]);
    let hosts = Scope::Single(ResourceTypes::well_known().get(VIRTUAL_HOST));
    let setup = Setup::default().with_scope(hosts);
    let mut pair = Pair::open(PlainClient::delta(), &source, setup);
    pair.client.subscribe(&VIRTUAL_HOST, []);
    pair.drive();
    pair.expect(["> VHDS", "< VHDS n1 [] -[r1/ r2/]", "> ACK VHDS n1"]);
}

#[test]
fn without_route_configurations_an_empty_set_of_virtual_hosts_is_answered() {
    let source = TestSource::new();
    source.publish(Snapshot::empty());
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.subscribe(&VIRTUAL_HOST, []);
    pair.drive();
    pair.expect(["> VHDS", "< VHDS n1 []", "> ACK VHDS n1"]);
}

#[test]
fn a_first_request_without_names_subscribes_to_hosts_that_are_not_on_demand() {
    // C-220
    let (source, mut pair) = with_route_configuration();
    source.put([
        fixture::virtual_host("r/base").on_demand(false),
        fixture::virtual_host("r/other"),
    ]);
    pair.client.subscribe(&VIRTUAL_HOST, []);
    pair.drive();
    pair.expect(["> VHDS", "< VHDS n2 [r/base]", "> ACK VHDS n2"]);
}

#[test]
fn an_unknown_host_is_sent_without_a_body_and_with_one_when_it_exists() {
    // C-221, C-222
    let (source, mut pair) = with_route_configuration();
    pair.client.subscribe(&VIRTUAL_HOST, []);
    pair.drive();
    pair.skip();
    pair.client.subscribe(&VIRTUAL_HOST, ["r/nope"]);
    pair.drive();
    pair.expect([
        "> VHDS +[r/nope]",
        "< VHDS n3 [] ?[r/nope]",
        "> ACK VHDS n3",
    ]);
    source.put([fixture::virtual_host("r/nope")]);
    pair.drive();
    pair.expect(["< VHDS n4 [r/nope]", "> ACK VHDS n4"]);
    source.remove(&VIRTUAL_HOST, ["r/nope"]);
    pair.drive();
    pair.expect(["< VHDS n5 [] -[r/nope]", "> ACK VHDS n5"]);
}

#[test]
fn unsubscribed_hosts_are_not_sent() {
    let (source, mut pair) = with_route_configuration();
    source.put([fixture::virtual_host("r/a"), fixture::virtual_host("r/b")]);
    pair.client.subscribe(&VIRTUAL_HOST, []);
    pair.client.subscribe(&VIRTUAL_HOST, ["r/a"]);
    pair.drive();
    pair.skip();
    source.put([fixture::virtual_host("r/b").revision(2)]);
    pair.drive();
    pair.expect_quiet();
    source.put([fixture::virtual_host("r/a").revision(2)]);
    pair.drive();
    pair.expect(["< VHDS n4 [r/a@2]", "> ACK VHDS n4"]);
}

#[test]
fn c048_sotw_has_no_virtual_hosts() {
    let (source, _) = with_route_configuration();
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&VIRTUAL_HOST, ["r/a"]);
    pair.client.subscribe(&VIRTUAL_HOST, ["r/a", "r/b"]);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    pair.expect([
        "> VHDS [r/a] v= n=",
        "> VHDS [r/a r/b] v= n=",
        "> RDS [r] v= n=",
        "< RDS v1 n1 [r]",
        "> ACK RDS n1",
    ]);
    let events = pair.take_events();
    let unsupported = |e: &&Event| matches!(e, Event::UnsupportedVariant { type_url, variant: Variant::Sotw } if *type_url == VIRTUAL_HOST);
    assert_eq!(events.iter().filter(unsupported).count(), 1);
}

#[test]
fn hosts_are_sent_after_their_route_configuration() {
    // C-223, C-243
    let (source, mut pair) = with_route_configuration();
    pair.client.subscribe(&VIRTUAL_HOST, ["r/a"]);
    pair.drive();
    pair.skip();
    source.put([
        fixture::virtual_host("r/a"),
        fixture::route("r", ["c"]).discovers_hosts(),
    ]);
    pair.drive();
    pair.expect([
        "< RDS n3 [r@2]",
        "< VHDS n4 [r/a]",
        "> ACK RDS n3",
        "> ACK VHDS n4",
    ]);
}

#[test]
fn an_empty_wildcard_of_another_type_reports_no_removals() {
    let source = TestSource::new();
    source.put([fixture::cluster("a")]);
    let mut pair = Pair::new(PlainClient::delta(), &source);
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.client.subscribe(&ENDPOINT, ["*"]);
    pair.drive();
    let received = pair.client.received();
    assert_eq!(received.len(), 2, "{}", pair.transcript());
    assert!(received[1].removed.is_empty(), "{:?}", received[1].removed);
}
