//! Faults with clients other than a usual Envoy: proxyless gRPC, and proxies that drain.

use std::time::Duration;

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_testkit::fixture::Fixture;
use portolan_testkit::{GrpcClient, PlainClient, Setup, fixture};

use crate::faults::bed::{Bed, both};

/// Fault: listeners were matched by a part of their names, or a client was sent what another client of the node had
/// requested.
#[test]
fn b90_each_grpc_client_of_a_node_is_sent_its_own_listener_by_exact_name() {
    const SERVER: &str = "grpc/server?xds.resource.listening_address=0.0.0.0:8080";
    const TARGET: &str = "svc.ns:50051";
    const ABSENT: &str = "grpc/server?xds.resource.listening_address=[::]:8080";

    let bed = Bed::with([SERVER, TARGET].map(fixture::tcp_listener));
    // Names that an inexact match would find.
    bed.put([&SERVER[..SERVER.len() - 1], "SVC.ns:50051"].map(fixture::tcp_listener));
    let mut server = bed.pair(GrpcClient::new([SERVER]));
    let mut client = bed.pair(GrpcClient::new([TARGET]));
    let mut early = bed.pair(GrpcClient::new([ABSENT]));
    server.drive();
    client.drive();
    early.drive();
    server.expect([
        &format!("> LDS [{SERVER}] v= n="),
        &format!("< LDS v1 n1 [{SERVER}]"),
        "> ACK LDS n1",
    ]);
    client.expect([
        "> LDS [svc.ns:50051] v= n=",
        "< LDS v1 n1 [svc.ns:50051]",
        "> ACK LDS n1",
    ]);
    early.expect([format!("> LDS [{ABSENT}] v= n=")]);

    bed.put([fixture::tcp_listener(SERVER).revision(2)]);
    server.drive();
    client.drive();
    server.expect([&format!("< LDS v2 n2 [{SERVER}@2]"), "> ACK LDS n2"]);
    client.expect_quiet();
    early.drive();
    early.expect_quiet();
    bed.put([fixture::tcp_listener(ABSENT)]);
    early.drive();
    early.expect([&format!("< LDS v1 n1 [{ABSENT}]"), "> ACK LDS n1"]);
}

/// Fault: an empty request of a gRPC client was treated as a wildcard.
#[test]
fn b92_an_empty_first_request_is_no_wildcard_if_that_is_switched_off() {
    for client in both() {
        let bed = Bed::with(["a", "b"].map(fixture::static_cluster));
        let config = Setup::default_config().with_legacy_wildcard(false);
        let mut pair = bed.pair_set_up(client, Setup::default().with_config(config));
        pair.client.subscribe(&CLUSTER, []);
        pair.advance(Duration::from_mins(1));
        assert!(pair.client.received().is_empty());
        pair.client.subscribe(&CLUSTER, ["*"]);
        pair.drive();
        assert_eq!(pair.client.resources(&CLUSTER).len(), 2);
    }
}

/// A client that had a listener and its route configuration, both of which were removed.
fn drained(client: PlainClient) -> (Bed, portolan_testkit::Pair<PlainClient>) {
    let resources: [Fixture; 2] = [fixture::listener("l", "r"), fixture::route("r", [""; 0])];
    let bed = Bed::with(resources);
    let mut pair = bed.pair(client);
    pair.client.subscribe(&LISTENER, []);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    let mut edit = bed.snapshot().edit();
    edit.remove(&LISTENER, "l").remove(&ROUTE, "r");
    bed.set(edit.build());
    pair.drive();
    (bed, pair)
}

/// Fault: a draining listener kept requesting its deleted route configuration, and each request was answered at once.
#[test]
fn b95_repeated_requests_for_a_removed_resource_start_no_loop() {
    let (_bed, mut pair) = drained(PlainClient::sotw());
    let before = pair.client.received().len();
    for _ in 0..3 {
        pair.client.subscribe(&ROUTE, ["r"]);
        pair.advance(Duration::from_secs(1));
    }
    assert_eq!(pair.client.received().len(), before);

    // Delta reports a missing route configuration once for each subscription (C-147).
    let (_bed, mut pair) = drained(PlainClient::delta());
    let before = pair.client.received().len();
    for count in 1..=2 {
        pair.client.subscribe(&ROUTE, ["r"]);
        pair.advance(Duration::from_mins(1));
        let responses = &pair.client.received()[before..];
        assert_eq!(responses.len(), count);
        assert_eq!(responses[count - 1].removed, ["r".into()]);
    }
}
