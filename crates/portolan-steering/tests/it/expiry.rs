//! The end of groups without nodes.

use std::time::Duration;

use portolan_core::SnapshotWriter;
use portolan_steering::{DecisionStore, MemoryStore, Steering, Until};
use portolan_testkit::fixture;
use tokio::time::{advance, sleep};

use crate::bed::{GROUP, Replica, fleet, model, run, with};

/// Advances the time by minutes. A `sleep` would run the tasks that wake each second 86,400 times for a day.
pub(crate) async fn pass_hours(hours: u32) {
    for _ in 0..hours * 60 {
        advance(Duration::from_mins(1)).await;
        // Unlike `advance`, a `sleep` waits for the blocking tasks, which a busy machine runs late.
        sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cleared_group_keeps_its_history_only_if_it_had_a_node_within_a_day() {
    for (nodes, absence, keeps_history) in [(0, 0, false), (1, 23, true), (1, 25, false)] {
        let (replica, fleet) = fleet(Steering::builder().keeping_histories(), nodes).await;
        drop(fleet);
        replica.publish(&model("b"));
        pass_hours(absence).await;
        replica.0.clear(&GROUP.to_owned());
        let status = replica.0.steering().status(GROUP);
        assert_eq!(
            status.is_some(),
            keeps_history,
            "{nodes} nodes, {absence} h"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_of_the_last_node_survives_a_restart() {
    for nodes in [0, 1] {
        let directory = tempfile::tempdir().unwrap();
        drop(fleet(crate::disk::on_disk(&directory), nodes).await);
        let replica = Replica::start(crate::disk::on_disk(&directory));
        assert!(replica.status().is_restored);
        assert_eq!(replica.0.steering().was_used_recently(GROUP), nodes > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_group_that_no_replica_has_loses_its_keys_after_a_day() {
    let store = MemoryStore::default();
    let start = || {
        Replica::start(
            Steering::builder()
                .with_decisions(store.clone())
                .with_stored_secrets(),
        )
    };
    let has_key = async || {
        let mut bytes = Vec::new();
        for (key, _) in store.list("").await.unwrap().1 {
            bytes.extend(store.get(&key).await.unwrap().unwrap().1);
        }
        String::from_utf8_lossy(&bytes).contains("hunter2")
    };
    let replica = start();
    let good = replica.publish(&with(&model("a"), [fixture::secret("s").source("hunter2")]));
    replica.publish(&model("b"));
    replica
        .0
        .steering()
        .rollback(GROUP, good, Until::Released)
        .await
        .unwrap();
    drop(replica);

    let replica = start();
    pass_hours(23).await;
    assert!(has_key().await);
    pass_hours(3).await;
    assert!(!has_key().await);
    replica.publish(&model("b"));
    run(&mut [], 1).await;
    assert_eq!(replica.status().served, good);
}

#[tokio::test(start_paused = true)]
async fn a_restored_group_without_nodes_does_not_expire_while_it_is_registered_and_failing() {
    for is_registered in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        drop(fleet(crate::disk::on_disk(&directory), 0).await);
        let replica = Replica::start(crate::disk::on_disk(&directory));
        replica.0.model_arrived();
        let _ = replica.0.set(&"other".to_owned(), model("a"));
        if is_registered {
            replica.0.keep_stored(&GROUP.to_owned());
        }
        pass_hours(3).await;
        assert_eq!(replica.0.get(&GROUP.to_owned()).is_some(), is_registered);
    }
}
