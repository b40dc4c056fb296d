//! Two processes on one file, as during a deployment. Each has its own connection, and so its own rows in the table of users.

use portolan_steering::{ConfigId, Until};
use rusqlite::Connection;
use tempfile::TempDir;

use crate::bed::{Envoy, GROUP, Replica, model, routes, run};
use crate::standby::move_to;
use crate::without_record::{deployed, has_record, start};

/// Lets time pass, while no node may return to an earlier letter.
async fn run_forward(fleet: &mut [Envoy], seconds: u32) {
    for _ in 0..seconds * 20 {
        let before = routes(fleet);
        let tick = std::time::Duration::from_millis(50);
        tokio::time::sleep(tick).await;
        fleet.iter_mut().for_each(|envoy| envoy.advance(tick));
        let after = routes(fleet);
        let mut pairs = before.chars().zip(after.chars());
        assert!(pairs.all(|(old, new)| old <= new), "{before} to {after}");
    }
}

/// Starts a process that has no row in the table of users before its first write, like one of release 0.1.12.
async fn start_unnoticed(directory: &TempDir) -> Replica {
    let replica = start(directory);
    let connection = Connection::open(directory.path().join("db")).unwrap();
    let unlist = "DELETE FROM users WHERE typeof(name) = 'blob'";
    connection.execute_batch(unlist).unwrap();
    run(&mut [], 1).await;
    replica
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_has_written_nothing_gets_the_decisions() {
    let (directory, old, mut fleet) = deployed().await;
    let standby = start(&directory);
    run(&mut fleet, 1).await;
    old.publish(&model("b"));
    run(&mut fleet, 15).await;
    assert_eq!(routes(&fleet), "bbbbbb");
    assert!(has_record(&directory));
    assert_eq!(standby.events(), old.events());
}

#[tokio::test(start_paused = true)]
async fn the_old_process_follows_the_rollout_of_the_new_one() {
    // The old process has no decisions, or has completed a rollout without a record.
    for earlier in ["a", "b"] {
        let (directory, old, mut fleet) = deployed().await;
        old.publish(&model(earlier));
        run(&mut fleet, 15).await;
        assert!(!has_record(&directory));

        let new = start(&directory);
        new.publish(&model("c"));
        move_to(&new, &mut fleet[..3]);
        run_forward(&mut fleet, 5).await;
        assert_eq!(routes(&fleet), format!("ccc{}", earlier.repeat(3)));
        run_forward(&mut fleet, 15).await;
        assert_eq!(routes(&fleet), "cccccc");
        move_to(&old, &mut fleet);
        run_forward(&mut fleet, 20).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_process_that_starts_during_a_rollout_follows_it() {
    // The new process reads the file in the first step. Its source answers in that step, or after the rollout.
    for delay in [0, 15] {
        let (directory, old, mut fleet) = deployed().await;
        old.publish(&model("b"));
        run(&mut fleet, 3).await;
        let new = start(&directory);
        run_forward(&mut fleet, delay).await;
        new.publish(&model("b"));
        move_to(&new, &mut fleet[4..]);
        run_forward(&mut fleet, 15).await;
        assert_eq!(routes(&fleet), "bbbbbb", "{delay} s");
        assert_eq!(new.events(), old.events(), "{delay} s");
    }
}

#[tokio::test(start_paused = true)]
async fn the_outdated_record_of_a_late_process_takes_no_node_back() {
    for (late_model, expected) in [("b", "bbbbbb"), ("c", "cccccc")] {
        let (directory, old, mut fleet) = deployed().await;
        let late = start_unnoticed(&directory).await;
        old.publish(&model("b"));
        run(&mut fleet, 15).await;
        assert!(!has_record(&directory));

        // The late process starts a rollout with the base `a`.
        move_to(&late, &mut fleet[..3]);
        late.publish(&model(late_model));
        run_forward(&mut fleet, 20).await;
        assert_eq!(routes(&fleet), expected);
        assert_eq!(late.events(), old.events());
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_to_a_late_process_prevails_over_newer_local_decisions() {
    let (directory, old, mut fleet) = deployed().await;
    let late = start_unnoticed(&directory).await;
    old.publish(&model("b"));
    run(&mut fleet, 15).await;
    let first = ConfigId::of(&model("a"));
    let steering = late.0.steering();
    steering
        .rollback(GROUP, first, Until::Released)
        .await
        .unwrap();
    run(&mut fleet, 10).await;
    assert_eq!(routes(&fleet), "aaaaaa");
}
