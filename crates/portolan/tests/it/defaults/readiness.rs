//! A control plane is not ready until it has something to serve.

use std::time::Duration;

use tokio::time::sleep;

use super::*;

/// Two listeners with one address.
fn invalid() -> Model {
    let mut model = proxy("web");
    model.push(build::tcp_listener("other", ADDRESS, "web").to_resource());
    model
}

#[tokio::test(start_paused = true)]
async fn the_first_model_makes_a_control_plane_ready() {
    let plane = builder().start();
    sleep(Duration::from_mins(1)).await;
    assert!(!plane.xds().is_ready());
    plane.publish(proxy("web")).await.unwrap();
    assert!(plane.xds().is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_registered_group_needs_a_snapshot_and_a_later_denial_changes_nothing() {
    let plane = registered(builder());
    plane.publish(invalid()).await.unwrap_err();
    assert!(!plane.xds().is_ready());
    plane.publish(proxy("web")).await.unwrap();
    assert!(plane.xds().is_ready());
    plane.publish(invalid()).await.unwrap_err();
    assert!(plane.xds().is_ready());
}

#[tokio::test(start_paused = true)]
async fn the_users_readiness_takes_precedence() {
    let early = builder().start();
    early.xds().set_ready(true);
    assert!(early.xds().is_ready());

    let stopped = builder().start();
    stopped.xds().set_ready(false);
    let standby = builder().with_server(|server| server.with_ready(false));
    for plane in [stopped, standby.start()] {
        plane.publish(proxy("web")).await.unwrap();
        assert!(!plane.xds().is_ready());
    }
}

#[cfg(feature = "store")]
#[test]
fn only_a_store_with_a_snapshot_makes_a_control_plane_ready() {
    use portolan::steering::{DiskStore, Steering};

    let directory = tempfile::tempdir().unwrap();
    for has_snapshot in [false, true] {
        let store = DiskStore::open(directory.path().join("state.db")).unwrap();
        // Dropping the runtime finishes all writes.
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let plane = registered(builder().with_steering(Steering::builder().with_disk(store)));
            assert_eq!(plane.xds().is_ready(), has_snapshot);
            plane.publish(proxy("web")).await.unwrap();
        });
    }
}
