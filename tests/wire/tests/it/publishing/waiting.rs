//! The rollout reports of a publisher, with clients of real sessions as nodes.

use portolan::core::well_known::CLUSTER;
use portolan_testkit::fixture::{cluster, endpoints, static_cluster};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient};
use tokio::time::Instant;

use crate::publishing::bed::{Model, Plane, outcomes};

fn clusters(revision: u32) -> Model {
    Model::of([
        cluster("a").revision(revision),
        endpoints("a", revision),
        static_cluster("b"),
    ])
}

/// A client that subscribes to all clusters, and sends ACKs only when the test does.
fn silent(plane: &Plane, id: &str) -> Pair<PlainClient> {
    let mut pair = plane.node(id, PlainClient::sotw().without_acks());
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    pair
}

#[tokio::test(start_paused = true)]
async fn a_node_that_acks_is_reported_as_acked() {
    let plane = Plane::new();
    let mut legacy = plane.node("legacy", EnvoyClient::new(EnvoyMux::Legacy));
    let mut delta = plane.node("delta", EnvoyClient::new(EnvoyMux::Delta));
    for revision in 1..=3 {
        let began = Instant::now();
        let waiting = plane.roll_out(clusters(revision)).await;
        let published = Instant::now();
        legacy.drive();
        assert!(!waiting.is_finished());
        delta.drive();
        let rollout = waiting.await.unwrap();
        assert_eq!(outcomes(&rollout), ["delta ACKed", "legacy ACKed"]);
        assert!(rollout.is_accepted());
        assert_eq!(
            began.elapsed(),
            published - began,
            "nothing else was waited for"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_nacks_is_reported_with_the_type_and_the_error() {
    let plane = Plane::new();
    let mut good = plane.node("good", PlainClient::delta());
    good.client.subscribe(&CLUSTER, []);
    let mut bad = plane.node("picky", PlainClient::delta());
    bad.client.subscribe(&CLUSTER, []);
    bad.client
        .reject_when(|resource| resource.name().as_str() == "b");
    let waiting = plane.roll_out(clusters(1)).await;
    good.drive();
    bad.drive();
    let rollout = waiting.await.unwrap();
    let reported = outcomes(&rollout);
    assert_eq!(reported[0], "good ACKed");
    assert!(
        reported[1].starts_with("picky NACKed: envoy.config.cluster.v3.Cluster: "),
        "{}",
        reported[1]
    );

    // A NACKed resource stays NACKed while it is published.
    let waiting = plane.roll_out(clusters(2)).await;
    good.drive();
    bad.drive();
    let reported = outcomes(&waiting.await.unwrap());
    assert!(
        reported[1].starts_with("picky NACKed: envoy.config.cluster.v3.Cluster: "),
        "{}",
        reported[1]
    );

    let waiting = plane.roll_out(Model::of([static_cluster("a")])).await;
    good.drive();
    bad.drive();
    assert_eq!(
        outcomes(&waiting.await.unwrap()),
        ["good ACKed", "picky ACKed"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_publication_without_changes_for_a_node_is_reported_as_acked() {
    let plane = Plane::new();
    let mut pair = silent(&plane, "n");
    let waiting = plane.roll_out(clusters(1)).await;
    pair.drive();
    pair.client.ack(&CLUSTER);
    pair.drive();
    assert!(waiting.await.unwrap().is_accepted());
    let model = Model::of([
        cluster("a").revision(1),
        endpoints("a", 2),
        static_cluster("b"),
    ]);
    let waiting = plane.roll_out(model).await;
    pair.skip();
    pair.drive();
    pair.expect_quiet();
    assert_eq!(outcomes(&waiting.await.unwrap()), ["n ACKed"]);
}

#[tokio::test(start_paused = true)]
async fn unchanged_content_is_reported_as_acked() {
    let plane = Plane::new();
    let mut pair = plane.node("n", EnvoyClient::new(EnvoyMux::Legacy));
    plane.settle(clusters(1)).await;
    pair.drive();
    let waiting = plane.roll_out(clusters(1)).await;
    assert_eq!(outcomes(&waiting.await.unwrap()), ["n ACKed"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_ack_is_pending() {
    let plane = Plane::new();
    let mut pair = silent(&plane, "n");
    let began = Instant::now();
    let waiting = plane.roll_out(clusters(1)).await;
    pair.drive();
    assert_eq!(outcomes(&waiting.await.unwrap()), ["n pending"]);
    assert_eq!(began.elapsed().as_secs(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_skips_a_publication_is_superseded() {
    let plane = Plane::new();
    let mut pair = plane.node("n", EnvoyClient::new(EnvoyMux::Delta));
    plane.settle(clusters(1)).await;
    pair.drive();
    let waiting = plane.roll_out(clusters(2)).await;
    plane.settle(clusters(3)).await;
    pair.drive();
    let rollout = waiting.await.unwrap();
    assert_eq!(outcomes(&rollout), ["n superseded by 3"]);
    assert!(rollout.is_accepted());
}

#[tokio::test(start_paused = true)]
async fn a_reconnecting_node_may_have_the_publication_already() {
    let plane = Plane::new();
    let mut pair = plane.node("n", EnvoyClient::new(EnvoyMux::Delta));
    plane.settle(clusters(1)).await;
    pair.drive();
    let waiting = plane.roll_out(clusters(2)).await;
    pair.disconnect();
    pair.connect();
    pair.drive();
    assert_eq!(outcomes(&waiting.await.unwrap()), ["n ACKed"]);

    // A client that reconnects with the current version is sent nothing.
    pair.disconnect();
    pair.connect();
    let waiting = plane.roll_out(clusters(2)).await;
    pair.drive();
    assert_eq!(outcomes(&waiting.await.unwrap()), ["n ACKed"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_reconnect_is_reported_as_disconnected() {
    let plane = Plane::new();
    let mut pair = plane.node("n", EnvoyClient::new(EnvoyMux::Legacy));
    let waiting = plane.roll_out(clusters(1)).await;
    pair.disconnect();
    let rollout = waiting.await.unwrap();
    assert_eq!(outcomes(&rollout), ["n disconnected"]);
    assert!(!rollout.is_accepted());
}

#[tokio::test(start_paused = true)]
async fn all_streams_of_a_node_count() {
    let plane = Plane::new();
    let mut first = silent(&plane, "n");
    let mut second = silent(&plane, "n");
    let waiting = plane.roll_out(clusters(1)).await;
    for pair in [&mut first, &mut second] {
        assert!(!waiting.is_finished());
        pair.drive();
        pair.client.ack(&CLUSTER);
        pair.drive();
    }
    assert_eq!(outcomes(&waiting.await.unwrap()), ["n ACKed"]);
}

#[tokio::test(start_paused = true)]
async fn no_state_remains_after_the_last_stream_of_a_node() {
    let plane = Plane::new();
    let mut pairs: Vec<_> = (0..10).map(|n| silent(&plane, &n.to_string())).collect();
    plane.settle(clusters(1)).await;
    pairs.iter_mut().for_each(Pair::drive);
    let waiting = plane.roll_out(clusters(2)).await;
    pairs.iter_mut().for_each(Pair::disconnect);
    waiting.abort();
    assert!(waiting.await.unwrap_err().is_cancelled());
    assert_eq!(
        format!("{:?}", plane.tracker),
        "DeliveryTracker { groups: 0, .. }"
    );
}
