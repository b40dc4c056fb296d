//! Replicas that have judged alone start to share a store.

use std::time::{Duration, SystemTime};

use portolan_steering::{ConfigId, HoldCause, Revision, Steering, StoreError, Until};
use portolan_testkit::fixture;
use tempfile::{TempDir, tempdir};

use crate::bed::{GROUP, Replica, fleet, model, routes, run, with};
use crate::disk::{on_disk, open};
use crate::remote::{Link, Remote};
use crate::rollback::roll_back;

/// The directory of a stopped replica that has rolled back from `b` to `a`.
async fn rolled_back(is_released: bool) -> TempDir {
    let directory = tempdir().unwrap();
    let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    roll_back(&replica, &mut fleet, Until::Released).await;
    if is_released {
        replica.0.steering().release(GROUP).await.unwrap();
    }
    run(&mut fleet, 1).await;
    directory
}

/// Starts a replica with the model `b`.
async fn join(directory: &TempDir, remote: &Remote) -> Result<Replica, StoreError> {
    let disk = open(directory.path().join("db"));
    disk.move_decisions_to(remote.clone()).await?;
    let replica = Replica::start(
        Steering::builder()
            .with_disk(disk)
            .with_decisions(remote.clone()),
    );
    replica.publish(&model("b"));
    run(&mut [], 2).await;
    Ok(replica)
}

async fn route_of_new_node(replica: &Replica) -> String {
    let mut fleet = replica.envoys(9..10);
    run(&mut fleet, 2).await;
    routes(&fleet)
}

#[tokio::test(start_paused = true)]
async fn a_rollback_reaches_a_replica_that_has_joined_before_and_stays_released() {
    let remote = Remote::default();
    let empty = tempdir().unwrap();
    let standby = join(&empty, &remote).await.unwrap();
    let directory = rolled_back(false).await;
    drop(join(&directory, &remote).await.unwrap());
    assert_eq!(route_of_new_node(&standby).await, "a");

    standby.0.steering().release(GROUP).await.unwrap();
    let restarted = join(&directory, &remote).await.unwrap();
    assert_eq!(route_of_new_node(&restarted).await, "b");
}

#[tokio::test(start_paused = true)]
async fn later_decisions_on_the_disk_of_a_joining_replica_end_no_shared_rollback() {
    let remote = Remote::default();
    let first = rolled_back(false).await;
    let second = tempdir().unwrap();
    let (replica, mut nodes) = fleet(on_disk(&second), 3).await;
    // Each replica has a virtual clock of its own, which starts at the real time.
    run(&mut nodes, 100).await;
    roll_back(&replica, &mut nodes, Until::Released).await;
    replica.0.steering().release(GROUP).await.unwrap();
    run(&mut nodes, 1).await;
    drop((replica, nodes));

    let owner = join(&first, &remote).await.unwrap();
    let standby = join(&second, &remote).await.unwrap();
    assert_eq!(route_of_new_node(&owner).await, "a");
    assert_eq!(route_of_new_node(&standby).await, "a");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_stays_on_the_disk_if_the_store_fails_or_has_other_decisions() {
    let remote = Remote::default();
    let directory = rolled_back(false).await;
    let released = rolled_back(true).await;
    remote.set(Link::Fails);
    assert!(join(&directory, &remote).await.is_err());
    // A replica without a hold does not need the store for its start.
    let other = join(&released, &remote).await.unwrap();
    remote.set(Link::Works);
    run(&mut [], 5).await;
    let error = join(&directory, &remote).await.err().unwrap().to_string();
    assert!(error.contains(r#"a quarantine of "edge""#), "{error}");

    let good = ConfigId::of(&model("a"));
    let steering = other.0.steering();
    steering
        .rollback(GROUP, good, Until::Released)
        .await
        .unwrap();
    let joined = join(&directory, &remote).await.unwrap();
    assert_eq!(route_of_new_node(&joined).await, "a");
}

#[tokio::test(start_paused = true)]
async fn a_quarantine_moves_with_its_replacement() {
    let remote = Remote::default();
    let directory = tempdir().unwrap();
    let bad = with(&model("b"), [fixture::static_cluster("x").bad()]);
    let (replica, mut nodes) = fleet(on_disk(&directory).with_quarantine(), 3).await;
    replica.publish(&bad);
    run(&mut nodes, 20).await;
    drop((replica, nodes));
    let disk = open(directory.path().join("db"));
    disk.move_decisions_to(remote.clone()).await.unwrap();

    let other = Replica::start(Steering::builder().with_quarantine().with_decisions(remote));
    other.publish(&bad);
    assert_eq!(route_of_new_node(&other).await, "b");
    assert!(other.holds().contains(&HoldCause::Quarantine));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_of_the_fleet_moves_and_can_be_released() {
    let remote = Remote::default();
    let directory = tempdir().unwrap();
    let (replica, mut nodes) = fleet(on_disk(&directory), 3).await;
    run(&mut nodes, 10).await;
    replica.publish(&model("b"));
    run(&mut nodes, 10).await;
    let before: SystemTime = replica.status().history[0].since - Duration::from_secs(5);
    let steering = replica.0.steering();
    steering
        .rollback_fleet(Revision::Time(before))
        .await
        .unwrap();
    run(&mut nodes, 2).await;
    drop((replica, nodes));

    let replica = join(&directory, &remote).await.unwrap();
    assert_eq!(route_of_new_node(&replica).await, "a");
    replica.0.steering().release_fleet().await.unwrap();
    assert_eq!(route_of_new_node(&replica).await, "b");
}
