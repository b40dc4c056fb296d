//! Faults of snapshot caches: cleared groups, reconnecting nodes, and several streams of one node.

use portolan_cache::SnapshotCache;
use portolan_core::node_hash::NodeCluster;
use portolan_core::well_known::CLUSTER;
use portolan_core::{Node, TypeUrl};
use portolan_testkit::{Pair, PlainClient, Setup, fixture};

use crate::faults::bed::{Bed, both, snapshot};

/// The body of a resource that a client has.
fn body_of(pair: &Pair<PlainClient>, url: &TypeUrl, name: &str) -> String {
    let body = pair.client.resources(url)[name].body();
    String::from_utf8_lossy(&body).into_owned()
}

/// Fault: clearing a snapshot dropped the subscriptions of open streams, and proxies received nothing more.
#[test]
fn b57_streams_of_a_cleared_group_get_the_next_publication_as_a_difference() {
    for client in both() {
        let bed = Bed::with(["a", "b"].map(fixture::static_cluster));
        let mut pair = bed.pair(client);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        bed.writer.clear(&bed.group);
        pair.drive();
        assert_eq!(
            pair.client.received().len(),
            1,
            "nothing is removed (C-129)"
        );
        assert!(bed.writer.get(&bed.group).is_none());
        assert_eq!(bed.writer.streams(&bed.group), 1);
        bed.set(snapshot(["b", "c"].map(fixture::static_cluster)));
        pair.drive();
        assert_eq!(pair.client.received().len(), 2);
        assert_eq!(
            pair.client.resource_names(&CLUSTER),
            ["b".into(), "c".into()]
        );
    }
}

/// Fault: a reconnecting node was served the snapshot of the time of its disconnect, for example with expired
/// certificates.
#[test]
fn b58_a_reconnecting_node_is_served_the_newest_snapshot_of_its_group() {
    for client in both() {
        let (writer, reader) = SnapshotCache::new(NodeCluster::default()).split();
        let group = "edge".to_owned();
        let publish = |revision| {
            let cluster = fixture::static_cluster("a").revision(revision);
            let _ = writer.set(&group, snapshot([cluster]));
        };
        publish(1);
        let node = Node::new("n1").with_cluster("edge");
        let mut pair = Pair::open(client, &reader, Setup::default().with_node(node));
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        assert_eq!(writer.streams(&group), 1);
        pair.disconnect();
        assert_eq!(writer.streams(&group), 0);
        publish(2);
        publish(3);
        pair.connect();
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        assert_eq!(pair.client.received().len(), 2, "one for each stream");
        assert_eq!(body_of(&pair, &CLUSTER, "a"), "rev=3");
    }
}

/// Fault: streams were identified by the node's ID, and the end of an old stream cancelled the subscriptions of the new
/// one.
#[test]
fn b60_streams_of_one_node_are_independent() {
    for variant in 0..2 {
        let bed = Bed::with([fixture::static_cluster("a")]);
        let open = || {
            let [sotw, delta] = both();
            let mut pair = bed.pair(if variant == 0 { sotw } else { delta });
            pair.client.subscribe(&CLUSTER, []);
            pair.drive();
            pair
        };
        let mut first = open();
        let mut second = open();
        bed.put([fixture::static_cluster("a").revision(2)]);
        for pair in [&mut first, &mut second] {
            pair.drive();
            assert_eq!(body_of(pair, &CLUSTER, "a"), "rev=2");
        }
        drop(first);
        for revision in 3..103 {
            bed.put([fixture::static_cluster("a").revision(revision)]);
            second.drive();
            assert_eq!(body_of(&second, &CLUSTER, "a"), format!("rev={revision}"));
            let restarted = open();
            assert_eq!(bed.writer.streams(&bed.group), 2);
            second = restarted;
        }
        assert_eq!(bed.writer.streams(&bed.group), 1);
    }
}

/// Fault: a resource was modified in place while a response with it was being encoded.
#[test]
fn b61_a_response_has_the_resources_of_the_time_of_its_creation() {
    for client in both() {
        let bed = Bed::with([fixture::static_cluster("a")]);
        let mut pair = bed.pair(client);
        pair.client.subscribe(&CLUSTER, []);
        pair.set_reading(false);
        pair.drive();
        bed.put([fixture::static_cluster("a").revision(2)]);
        pair.drive();
        pair.set_reading(true);
        pair.drive();
        let sent = pair.client.received().iter().map(|response| {
            let bytes = response.parts().concat();
            String::from_utf8_lossy(&bytes).contains("rev=2")
        });
        assert_eq!(sent.collect::<Vec<_>>(), [false, true]);
    }
}
