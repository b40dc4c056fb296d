//! A group without nodes is removed from the publish loop and from the cache.

use std::time::Duration;

use portolan_testkit::fixture::static_cluster;
use portolan_testkit::{EnvoyClient, EnvoyMux};
use tokio::time::sleep;

use crate::publishing::bed::{Model, Plane};

const LINGER: Duration = Duration::from_secs(30);

fn plane() -> Plane {
    Plane::with(|publish_loop| publish_loop.with_linger(LINGER))
}

#[tokio::test(start_paused = true)]
async fn a_group_without_nodes_is_freed_after_a_delay() {
    let plane = plane();
    let mut pair = plane.node("n", EnvoyClient::new(EnvoyMux::Delta));
    plane.settle(Model::of([static_cluster("a")])).await;
    pair.drive();
    pair.disconnect();
    sleep(LINGER - Duration::from_secs(1)).await;
    assert_eq!(plane.snapshots.total_groups(), 1);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(plane.snapshots.total_groups(), 0);
    assert!(plane.publisher.reports().iter().next().is_none());

    // A node that connects later is served again, with increasing generations.
    pair.connect();
    plane.flush().await;
    pair.drive();
    assert!(pair.client.clusters().contains_key("a"));
    assert_eq!(
        plane.flush().await.outcome.generation().map(|g| g.get()),
        Some(2)
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_reconnects_in_time_keeps_its_group() {
    let plane = plane();
    let mut pair = plane.node("n", EnvoyClient::new(EnvoyMux::Delta));
    plane.settle(Model::of([static_cluster("a")])).await;
    pair.drive();
    pair.disconnect();
    sleep(LINGER / 2).await;
    plane
        .settle(Model::of([static_cluster("a"), static_cluster("b")]))
        .await;
    pair.connect();
    pair.drive();
    assert!(pair.client.clusters().contains_key("b"));
    sleep(LINGER * 2).await;
    assert_eq!(plane.snapshots.total_groups(), 1);
}

#[tokio::test(start_paused = true)]
async fn no_state_remains_of_nodes_with_unknown_groups() {
    let plane = plane();
    plane
        .publisher
        .update(Model::of([static_cluster("a")]))
        .unwrap();
    for number in 0..1000 {
        drop(plane.node_of(
            &format!("g{number}"),
            "n",
            EnvoyClient::new(EnvoyMux::Delta),
        ));
        if number % 100 == 0 {
            plane.publisher.flush().await.unwrap();
        }
    }
    sleep(LINGER * 2).await;
    assert_eq!(plane.snapshots.total_groups(), 0);
    assert_eq!(plane.publisher.reports().iter().count(), 0);
}
