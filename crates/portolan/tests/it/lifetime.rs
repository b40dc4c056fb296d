//! The publish loop lives as long as its server or one of its publishers.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::sync::{Arc, Weak};
use std::time::Duration;

use portolan::prelude::well_known::CLUSTER;
use portolan::prelude::*;
use portolan_harness::Delta;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

/// The name of the only cluster.
type Model = &'static str;

const LONG: Duration = Duration::from_secs(30);

/// Returns a plane that has published the cluster `web`, and a reference that shows when the model is freed.
async fn start() -> (ControlPlane<Model, String>, Weak<Model>) {
    let translate = |name: &Model, _: &String, out: &mut SnapshotBuilder| {
        out.add(&build::strict_dns_cluster(*name, "localhost", 80))
            .map(drop)
    };
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    let model = Arc::new("web");
    plane.publish(Arc::clone(&model)).await.unwrap();
    (plane, Arc::downgrade(&model))
}

async fn next_cluster(client: &mut Delta) -> String {
    let response = timeout(LONG, client.accept()).await.unwrap().unwrap();
    response.resources[0].name.clone()
}

#[tokio::test(start_paused = true)]
async fn a_service_serves_new_groups_after_the_plane_is_dropped() {
    let (plane, model) = start().await;
    let xds = plane.xds().clone();
    drop(plane);
    sleep(LONG).await;
    let ads = xds.ads();
    drop(xds);
    sleep(LONG).await;

    let mut client = Delta::open(ads.clone(), "new", &[CLUSTER]).await.unwrap();
    assert_eq!(next_cluster(&mut client).await, "web");

    drop((ads, client));
    sleep(LONG).await;
    assert_eq!(model.strong_count(), 0);
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_publisher_keeps_the_loop_running_without_a_server() {
    let (plane, model) = start().await;
    let publisher = plane.publisher().clone();
    drop(plane);
    sleep(LONG).await;
    publisher.flush().await.unwrap();

    drop(publisher);
    sleep(LONG).await;
    assert_eq!(model.strong_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn dropping_the_last_publisher_skips_the_debounce() {
    let (plane, _) = start().await;
    let mut client = Delta::open(plane.xds().ads(), "a", &[CLUSTER])
        .await
        .unwrap();
    assert_eq!(next_cluster(&mut client).await, "web");

    let began = Instant::now();
    plane.publisher().update("last").unwrap();
    drop(plane);
    assert_eq!(next_cluster(&mut client).await, "last");
    assert!(began.elapsed() < Duration::from_millis(50));
}

#[cfg(feature = "admin")]
#[tokio::test(start_paused = true)]
async fn the_fleet_page_and_a_shutdown_signal_do_not_keep_the_model() {
    let (plane, model) = start().await;
    let _admin = plane.admin();
    let _shutdown = plane.xds().drain_after(std::future::pending::<()>());
    drop(plane);
    sleep(LONG).await;
    assert_eq!(model.strong_count(), 0);
}
