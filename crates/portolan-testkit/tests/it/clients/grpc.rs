//! Proxyless gRPC: SotW, and subscriptions by name.

use portolan_core::well_known::CLUSTER;
use portolan_engine::Event;
use portolan_testkit::{GrpcClient, Pair, TestSource, fixture};

fn service() -> (TestSource, Pair<GrpcClient>) {
    let source = TestSource::new();
    source.put([
        fixture::listener("svc", "r"),
        fixture::route("r", ["a"]),
        fixture::cluster("a").service("e"),
        fixture::endpoints("e", "1"),
    ]);
    // The client is not sent resources that it did not subscribe to.
    source.put((0..50).map(|i| fixture::cluster(format!("other{i}"))));
    let pair = Pair::new(GrpcClient::new(["svc"]), &source);
    (source, pair)
}

fn started() -> (TestSource, Pair<GrpcClient>) {
    let (source, mut pair) = service();
    pair.drive();
    pair.skip();
    (source, pair)
}

#[test]
fn each_type_is_sent_when_it_is_requested() {
    let (_, mut pair) = service();
    pair.drive();
    pair.expect([
        "> LDS [svc] v= n=",
        "< LDS v1 n1 [svc]",
        "> ACK LDS n1",
        "> RDS [r] v= n=",
        "< RDS v1 n2 [r]",
        "> ACK RDS n2",
        "> CDS [a] v= n=",
        "< CDS v1 n3 [a]",
        "> ACK CDS n3",
        "> EDS [e] v= n=",
        "< EDS v1 n4 [e]",
        "> ACK EDS n4",
    ]);
}

#[test]
fn a_client_that_moves_to_another_cluster_subscribes_to_both_meanwhile() {
    let (source, mut pair) = started();
    source.put([
        fixture::cluster("b").service("f"),
        fixture::endpoints("f", "1"),
    ]);
    source.put([fixture::route("r", ["a", "b"])]);
    pair.drive();
    pair.expect([
        "< RDS v2 n5 [r@2]",
        "> ACK RDS n5",
        "> CDS [a b] v=v1 n=n3",
        "< CDS v2 n6 [a b]",
        "> ACK CDS n6",
        "> EDS [e f] v=v1 n=n4",
        "< EDS v2 n7 [f]",
        "> ACK EDS n7",
    ]);
    source.put([fixture::route("r", ["b"])]);
    pair.drive();
    pair.expect([
        "< RDS v3 n8 [r@3]",
        "> ACK RDS n8",
        "> CDS [b] v=v2 n=n6",
        "> EDS [f] v=v2 n=n7",
    ]);
}

#[test]
fn b17_c063_a_restored_cluster_gets_its_unchanged_endpoints() {
    let (source, mut pair) = started();
    source.remove(&CLUSTER, ["a"]);
    pair.drive();
    assert!(pair.client.clusters().is_empty());
    pair.expect(["< CDS v2 n5 []", "> ACK CDS n5", "> EDS [] v=v1 n=n4"]);
    source.put([fixture::cluster("a").service("e")]);
    pair.drive();
    pair.expect([
        "< CDS v1 n6 [a]",
        "> ACK CDS n6",
        "> EDS [e] v=v1 n=n4",
        "< EDS v1 n7 [e]",
        "> ACK EDS n7",
    ]);
    assert_eq!(pair.client.endpoints()["e"], "host=1");
}

#[test]
fn c274_a_client_accepts_the_unchanged_endpoints_of_a_changed_cluster() {
    // The client did not request them again, and they did not change.
    let (source, mut pair) = started();
    source.put([fixture::cluster("a").service("e").revision(2)]);
    pair.drive();
    pair.expect([
        "< CDS v2 n5 [a@2]",
        "< EDS v1 n6 [e]",
        "> ACK CDS n5",
        "> ACK EDS n6",
    ]);
}

#[test]
fn a_client_that_stops_watching_is_sent_nothing_more() {
    let (source, mut pair) = started();
    pair.client.unwatch("svc");
    pair.drive();
    pair.expect([
        "> LDS [] v=v1 n=n1",
        "> RDS [] v=v1 n=n2",
        "> CDS [] v=v1 n=n3",
        "> EDS [] v=v1 n=n4",
    ]);
    source.put([
        fixture::listener("svc", "r2"),
        fixture::cluster("a").revision(2),
        fixture::endpoints("e", "2"),
    ]);
    pair.drive();
    pair.expect_quiet();
    pair.client.watch("svc");
    pair.drive();
    assert!(pair.client.listeners().contains_key("svc"));
}

#[test]
fn a_missing_listener_is_sent_when_it_exists() {
    let source = TestSource::new();
    source.put([fixture::cluster("x")]);
    let mut pair = Pair::new(GrpcClient::new(["svc"]), &source);
    pair.drive();
    pair.expect(["> LDS [svc] v= n="]);
    source.put([fixture::listener("svc", "r")]);
    pair.drive();
    pair.expect(["< LDS v1 n1 [svc]", "> ACK LDS n1", "> RDS [r] v= n="]);
}

#[test]
fn a_repeated_error_is_one_nack_and_does_not_prevent_subscriptions() {
    let (source, _) = service();
    source.put([
        fixture::route("r", ["a", "b"]),
        fixture::cluster("b").bad(),
        fixture::listener("svc2", "r2"),
        fixture::route("r2", ["c"]),
        fixture::static_cluster("c"),
    ]);
    let client = GrpcClient::new(["svc"]).with_sticky_errors(true);
    let mut pair = Pair::new(client, &source);
    pair.drive();
    pair.client.watch("svc2");
    pair.drive();
    // The client subscribes to the new name with the old error. The server answers, and the client NACKs again for the
    // old reason.
    assert!(pair.client.clusters().contains_key("c"));
    let events = pair.take_events();
    let nacked: Vec<_> = events
        .iter()
        .filter_map(|e| match e {
            Event::Nacked {
                type_url, nonce, ..
            } => Some((type_url.clone(), nonce.to_string())),
            _ => None,
        })
        .collect();
    let mut once = nacked.clone();
    once.dedup();
    assert_eq!(nacked, once);
    assert!(nacked.iter().all(|(url, _)| *url == CLUSTER));
}

#[test]
fn the_valid_clusters_of_a_nacked_response_are_used() {
    let (source, mut pair) = started();
    source.put([fixture::route("r", ["a", "b"]), fixture::cluster("b").bad()]);
    pair.drive();
    assert_eq!(pair.client.clusters().len(), 1);
    source.put([fixture::cluster("b"), fixture::endpoints("b", "1")]);
    pair.drive();
    assert_eq!(pair.client.endpoints()["b"], "host=1");
}

#[test]
fn a_client_may_unsubscribe_and_subscribe_in_quick_succession() {
    let (source, mut pair) = started();
    source.put([
        fixture::listener("svc2", "r2"),
        fixture::route("r2", ["a", "b"]),
        fixture::cluster("b"),
        fixture::endpoints("b", "1"),
    ]);
    for _ in 0..3 {
        pair.client.watch("svc2");
        pair.drive();
        pair.client.unwatch("svc2");
        pair.client.watch("svc2");
        pair.drive();
        assert_eq!(pair.client.listeners().len(), 2);
        assert_eq!(pair.client.endpoints()["b"], "host=1");
        pair.client.unwatch("svc2");
        pair.drive();
    }
}

#[test]
fn a_grpc_server_subscribes_to_its_listener_by_address() {
    let name = "grpc/server?xds.resource.listening_address=127.0.0.1:50051";
    let source = TestSource::new();
    source.put([fixture::tcp_listener(name), fixture::tcp_listener("other")]);
    let mut pair = Pair::new(GrpcClient::new([name]), &source);
    pair.drive();
    assert_eq!(pair.client.listeners().len(), 1);
    let lines = pair.transcript().lines();
    assert!(lines.iter().all(|line| line.contains("LDS")), "{lines:?}");
}

#[test]
fn calls_fail_if_the_server_removes_their_cluster() {
    let (source, mut pair) = started();
    assert_eq!(pair.client.lost_clusters(), []);
    source.remove(&CLUSTER, ["a"]);
    pair.advance(std::time::Duration::from_mins(2));
    assert_eq!(
        pair.client.lost_clusters(),
        ["a".into()],
        "{}",
        pair.transcript()
    );
}

#[test]
fn calls_use_their_old_cluster_until_the_new_one_has_endpoints() {
    let (source, mut pair) = started();
    source.put([fixture::cluster("b"), fixture::route("r", ["b"])]);
    pair.drive();
    assert_eq!(pair.client.clusters().len(), 2, "{}", pair.transcript());
    source.put([fixture::endpoints("b", "1")]);
    pair.drive();
    assert_eq!(pair.client.clusters().len(), 1, "{}", pair.transcript());
    assert_eq!(pair.client.lost_clusters(), []);
}
