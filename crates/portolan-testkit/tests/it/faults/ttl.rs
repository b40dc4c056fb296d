//! Faults with TTLs.

use std::time::Duration;

use portolan_core::Node;
use portolan_core::well_known::{ROUTE, RUNTIME};
use portolan_engine::internal::Response;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Pair, PlainClient, Setup};

use crate::faults::bed::{Bed, both};

const SECOND: Duration = Duration::from_secs(1);

/// A client that announces the TTL features.
fn pair(bed: &Bed, client: PlainClient) -> Pair<PlainClient> {
    let node = Node::new(&*bed.group)
        .with_client_feature("xds.config.supports-resource-ttl")
        .with_client_feature("xds.config.resource-in-sotw");
    Pair::open(client, &bed.reader, Setup::default().with_node(node))
}

fn route(name: &str) -> Fixture {
    fixture::route(name, ["c"])
}

/// Fault: the heartbeat timer fired before the first publication, and panicked.
#[test]
fn b75_there_are_no_heartbeats_before_the_first_publication() {
    for client in both() {
        let bed = Bed::new();
        let mut pair = pair(&bed, client);
        pair.client.subscribe(&RUNTIME, ["a"]);
        pair.advance(SECOND);
        pair.skip();
        assert_eq!(pair.session().unwrap().poll_timeout(), None);
        let short_lived = || fixture::runtime("a").ttl(Duration::from_millis(40));
        bed.put([short_lived()]);
        pair.drive();
        assert_eq!(pair.client.received().len(), 1);
        pair.advance(Duration::from_millis(110));
        let received = pair.client.received();
        assert_eq!(received.len(), 6);
        assert!(received[1..].iter().all(|r| r.heartbeats.len() == 1));

        // The same applies after the publication was withdrawn: streams stay open and receive nothing.
        bed.writer.clear(&bed.group);
        pair.advance(SECOND);
        assert_eq!(pair.client.received().len(), 6);
        bed.put([short_lived()]);
        pair.drive();
        let again = pair.client.received().last().unwrap();
        assert_eq!(
            again.resources.len(),
            1,
            "the resource has expired at the client"
        );
    }
}

/// The common part of `b76` and `b77`: ten heartbeats, then the end of the TTL.
fn heartbeats(client: PlainClient) -> Pair<PlainClient> {
    let bed = Bed::with([route("a").ttl(SECOND), route("b")]);
    let mut pair = pair(&bed, client);
    pair.client.subscribe(&ROUTE, ["a", "b"]);
    pair.drive();
    let first = &pair.client.received()[0];
    assert_eq!(first.resources.len(), 2);
    let version = (first.version.clone(), first.resources.get("a").cloned());
    pair.advance(SECOND * 5);
    let received = pair.client.received();
    assert_eq!(received.len(), 11);
    for response in &received[1..] {
        let [heartbeat] = &response.heartbeats[..] else {
            panic!("{response:?}");
        };
        assert_eq!((&*heartbeat.name, heartbeat.ttl), ("a", SECOND));
        assert!(response.resources.is_empty() && response.removed.is_empty());
        assert_eq!(response.version, version.0);
    }
    pair.skip();

    bed.put([route("a")]);
    pair.advance(SECOND * 60);
    pair
}

/// Fault: heartbeats had no version or a newer one, or were sent for resources without a TTL or without a subscription.
#[test]
fn b76_heartbeats_have_the_sent_version_and_only_name_resources_with_a_ttl() {
    let mut pair = heartbeats(PlainClient::sotw());
    let versions = |r: &Response| r.heartbeats.iter().all(|h| h.version == r.version);
    assert!(pair.client.received().iter().all(versions));
    pair.expect(["< RDS v1 n12 [a]", "> ACK RDS n12"]);
}

/// Fault: delta had no heartbeats, and resources with a TTL expired.
#[test]
fn b77_delta_has_heartbeats() {
    let mut pair = heartbeats(PlainClient::delta());
    let received = pair.client.received();
    let sent = received[0].resources.get("a").unwrap().version();
    let mut heartbeats_sent = received.iter().flat_map(|r| &r.heartbeats);
    assert!(heartbeats_sent.all(|heartbeat| heartbeat.version == *sent));
    pair.expect(["< RDS n12 [a]", "> ACK RDS n12"]);
}
