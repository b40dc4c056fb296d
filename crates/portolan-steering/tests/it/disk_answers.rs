//! The disk keeps the ACKs and NACKs of the newest configuration, because a rollback chooses its default target by them.

use std::path::Path;

use portolan_steering::ConfigId;
use portolan_steering::internal::ConfigAckStatus;
use portolan_testkit::fixture;
use tempfile::{TempDir, tempdir};

use crate::bed::{Envoy, GROUP, Replica, fleet, model, run, with};
use crate::disk::{on_disk, restored};
use crate::disk_endpoints::after_kill;

/// The ACK status of a configuration on a restarted server, before any node has reconnected.
fn stored_ack_status(directory: impl AsRef<Path>, id: ConfigId) -> ConfigAckStatus {
    let replica = Replica::start(on_disk(directory));
    let ack_statuses = replica.0.steering().ack_statuses(GROUP);
    *ack_statuses.iter().find(|it| it.id == id).unwrap()
}

/// The nodes have just ACKed a configuration. It needs no transition, whose steps would cause writes.
async fn with_fresh_ack() -> (TempDir, Replica, Vec<Envoy>, ConfigId) {
    let directory = tempdir().unwrap();
    let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    let id = replica.publish(&with(&model("a"), [fixture::static_cluster("x")]));
    run(&mut fleet, 1).await;
    (directory, replica, fleet, id)
}

#[tokio::test(start_paused = true)]
async fn an_ack_survives_an_orderly_stop() {
    let (directory, replica, fleet, id) = with_fresh_ack().await;
    drop((replica, fleet));
    run(&mut [], 1).await;
    assert!(stored_ack_status(&directory, id).has_ack);
}

#[tokio::test(start_paused = true)]
async fn an_ack_survives_a_kill_after_a_minute() {
    let (directory, _replica, mut fleet, id) = with_fresh_ack().await;
    run(&mut fleet, 60).await;
    assert!(stored_ack_status(after_kill(&directory), id).has_ack);
}

#[tokio::test(start_paused = true)]
async fn a_nack_survives_a_kill_after_a_minute() {
    let directory = tempdir().unwrap();
    let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    let id = replica.publish(&with(&model("a"), [fixture::static_cluster("x").bad()]));
    run(&mut fleet, 61).await;
    assert!(stored_ack_status(after_kill(&directory), id).has_nack);
}

#[tokio::test(start_paused = true)]
async fn the_write_of_an_ack_keeps_the_later_model_of_another_process() {
    let (directory, first, fleet, _) = with_fresh_ack().await;
    let second = Replica::start(on_disk(&directory));
    let later = second.publish(&model("b"));
    run(&mut [], 1).await;
    drop((first, fleet));
    run(&mut [], 1).await;
    assert_eq!(ConfigId::of(&restored(&directory).unwrap()), later);
}
