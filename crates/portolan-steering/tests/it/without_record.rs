//! A group that needs no record, because no other process depends on its decisions.

use std::path::Path;

use portolan_core::SnapshotWriter;
use portolan_steering::EventKind::{RolloutCompleted, RolloutStarted, StepPassed};
use portolan_steering::{ConfigId, Until};
use portolan_testkit::fixture;
use rusqlite::Connection;
use tempfile::{TempDir, tempdir};

use crate::bed::{Envoy, GROUP, Replica, fleet, model, routes, run, with};
use crate::disk::open;
use crate::expiry::pass_hours;
use crate::rollout::{assert_failed, in_steps};
use crate::standby::{invalid, move_to, standby};

fn number(directory: impl AsRef<Path>, query: &str) -> i64 {
    let connection = Connection::open(directory.as_ref().join("db")).unwrap();
    connection.query_row(query, [], |row| row.get(0)).unwrap()
}

pub(crate) fn has_record(directory: impl AsRef<Path>) -> bool {
    let query = "SELECT count(*) FROM decisions WHERE key LIKE 'decisions/%'";
    number(directory, query) > 0
}

pub(crate) fn start(directory: impl AsRef<Path>) -> Replica {
    Replica::start(in_steps().with_disk(open(directory.as_ref().join("db"))))
}

/// Six nodes with the model `a`. The first three are canaries.
pub(crate) async fn deployed() -> (TempDir, Replica, Vec<Envoy>) {
    let directory = tempdir().unwrap();
    let steering = in_steps().with_disk(open(directory.path().join("db")));
    let (replica, fleet) = fleet(steering, 6).await;
    (directory, replica, fleet)
}

/// The files as a kill leaves them. The next start is so late that the process counts as stopped.
fn after_kill(directory: &TempDir) -> TempDir {
    let copy = tempdir().unwrap();
    for name in ["db", "db-wal"] {
        std::fs::copy(directory.path().join(name), copy.path().join(name)).unwrap();
    }
    let connection = Connection::open(copy.path().join("db")).unwrap();
    connection.execute_batch("DELETE FROM users").unwrap();
    copy
}

#[tokio::test(start_paused = true)]
async fn a_healthy_rollout_writes_nothing_to_the_decision_store() {
    let (directory, replica, mut fleet) = deployed().await;
    replica.publish(&model("b"));
    run(&mut fleet, 15).await;
    assert_eq!(routes(&fleet), "bbbbbb");
    assert_eq!(
        replica.events(),
        [RolloutStarted, StepPassed, RolloutCompleted]
    );
    assert_eq!(number(&directory, "SELECT revision FROM clock"), 0);

    let killed = after_kill(&directory);
    assert_eq!(start(&killed).events(), replica.events());
}

#[tokio::test(start_paused = true)]
async fn a_restart_with_the_same_configuration_writes_the_index_once() {
    let moved = with(&model("b"), [fixture::endpoints("b", "second")]);
    for first_model in [model("b"), moved] {
        let (directory, replica, mut fleet) = deployed().await;
        replica.publish(&model("b"));
        run(&mut fleet, 15).await;
        let killed = after_kill(&directory);
        let count_writes = "CREATE TABLE writes (name);
            CREATE TRIGGER updated AFTER UPDATE ON archives BEGIN INSERT INTO writes VALUES (new.name); END";
        let connection = Connection::open(killed.path().join("db")).unwrap();
        connection.execute_batch(count_writes).unwrap();

        let restarted = start(&killed);
        move_to(&restarted, &mut fleet);
        run(&mut fleet, 1).await;
        restarted.publish(&first_model);
        run(&mut fleet, 15).await;
        assert_eq!(number(&killed, "SELECT count(*) FROM writes"), 1);
        let killed_again = after_kill(&killed);
        assert_eq!(start(&killed_again).events(), replica.events());
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_and_a_command_create_a_record() {
    let (directory, replica, mut fleet) = deployed().await;
    replica.publish(&invalid("b"));
    run(&mut fleet, 3).await;
    assert_failed(&replica, "NACKed");
    assert!(has_record(&directory));

    let (directory, replica, mut fleet) = deployed().await;
    replica.publish(&model("b"));
    run(&mut fleet, 3).await;
    assert!(!has_record(&directory));
    replica.0.steering().complete_rollout(GROUP).await.unwrap();
    assert!(has_record(&directory));
}

#[tokio::test(start_paused = true)]
async fn a_canary_that_is_lost_during_a_crash_of_the_server_stops_the_rollout() {
    let (directory, replica, mut fleet) = deployed().await;
    replica.publish(&model("b"));
    run(&mut fleet, 3).await;
    let killed = after_kill(&directory);
    fleet.remove(0);
    let replica = start(&killed);
    replica.publish(&model("b"));
    move_to(&replica, &mut fleet);
    run(&mut fleet, 45).await;
    assert_failed(&replica, "lost 1 of its canaries");
    assert_eq!(routes(&fleet), "aaaaa");
}

#[tokio::test(start_paused = true)]
async fn the_decisions_outlast_the_absence_of_all_nodes() {
    // The change arrives before the partition, or with the first node after it.
    for (during_rollout, steering) in [
        (true, in_steps().keeping_histories()),
        (false, in_steps().keeping_histories()),
        (false, in_steps()),
    ] {
        let (replica, mut fleet) = fleet(steering, 6).await;
        replica.publish(&model("b"));
        run(&mut fleet, 15).await;
        if during_rollout {
            replica.publish(&model("c"));
            run(&mut fleet, 3).await;
        }
        move_to(&standby(&[]).await, &mut fleet);
        replica.0.clear(&GROUP.to_owned());
        run(&mut fleet, 5).await;

        replica.publish(&model("c"));
        move_to(&replica, &mut fleet);
        run(&mut fleet, 2).await;
        assert_eq!(routes(&fleet), "cccbbb", "{during_rollout}");
        assert_eq!(
            replica.events(),
            [RolloutStarted, StepPassed, RolloutCompleted, RolloutStarted],
            "{during_rollout}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_record_is_deleted_within_an_hour_and_a_command_creates_it_again() {
    let (directory, replica, mut fleet) = deployed().await;
    replica.publish(&model("b"));
    run(&mut fleet, 3).await;
    replica.0.steering().complete_rollout(GROUP).await.unwrap();
    run(&mut fleet, 1).await;
    let events = replica.events();
    let killed = after_kill(&directory);
    move_to(&standby(&[]).await, &mut fleet);
    drop(replica);

    let replica = start(&killed);
    replica.publish(&model("b"));
    move_to(&replica, &mut fleet);
    run(&mut fleet, 1).await;
    assert!(has_record(&killed));
    pass_hours(1).await;
    run(&mut fleet, 1).await;
    assert!(!has_record(&killed));
    assert_eq!(replica.events(), events);

    let first = ConfigId::of(&model("a"));
    let steering = replica.0.steering();
    steering
        .rollback(GROUP, first, Until::Released)
        .await
        .unwrap();
    assert!(has_record(&killed));
}
