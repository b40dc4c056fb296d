//! The end of groups without nodes.

use std::time::Duration;

use portolan_core::SnapshotWriter;
use portolan_steering::Steering;
use tokio::time::advance;

use crate::bed::{GROUP, Replica, fleet, model};

/// Advances the time by minutes. A `sleep` would run the tasks that wake each second 86,400 times for a day.
async fn pass_hours(hours: u32) {
    for _ in 0..hours * 60 {
        advance(Duration::from_secs(60)).await;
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
