//! Two processes on one file, as during a deployment. Each has its own connection, and so its own rows in the table of users.

use std::env;
use std::io::{self, BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use portolan_steering::{ConfigId, Until};
use rusqlite::{Connection, ErrorCode};
use tempfile::TempDir;

use crate::bed::{Envoy, GROUP, Replica, model, routes, run};
use crate::disk::open;
use crate::standby::move_to;
use crate::without_record::{deployed, has_record, start};

/// The path of the store, in a process that a test has started.
const CHILD_FILE: &str = "PORTOLAN_CHILD_FILE";

/// Lets time pass, while no node may return to an earlier letter.
async fn run_forward(fleet: &mut [Envoy], seconds: u32) {
    for _ in 0..seconds * 20 {
        let before = routes(fleet);
        let tick = Duration::from_millis(50);
        tokio::time::sleep(tick).await;
        fleet.iter_mut().for_each(|envoy| envoy.advance(tick));
        let after = routes(fleet);
        let mut pairs = before.chars().zip(after.chars());
        assert!(pairs.all(|(old, new)| old <= new), "{before} to {after}");
    }
}

/// Starts a server that has no row in the table of users before its first write, like one of release 0.1.12. The other server is in the
/// same process, and so sees no lock of it either.
async fn start_unnoticed(directory: &TempDir) -> Replica {
    let replica = start(directory);
    let connection = Connection::open(directory.path().join("db")).unwrap();
    let unlist = "DELETE FROM users WHERE typeof(name) = 'blob'";
    connection.execute_batch(unlist).unwrap();
    run(&mut [], 1).await;
    replica
}

/// Runs a test again in another process, which sees the locks of this one, and holds its own.
fn child(test: &str, directory: &TempDir) -> Command {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args([test, "--exact", "--nocapture"]);
    command.env(CHILD_FILE, directory.path().join("db"));
    command
}

/// Starts a process that keeps the store open until its input is closed, and writes nothing.
fn hold_in_other_process(test: &str, directory: &TempDir) -> Child {
    let mut child = child(test, directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut log = BufReader::new(child.stderr.take().unwrap()).lines();
    assert_eq!(log.next().unwrap().unwrap(), "open");
    child
}

fn hold_until_end_of_input(file: &str) {
    let connection = Connection::open(file).unwrap();
    let revision =
        connection.query_row("SELECT revision FROM clock", [], |row| row.get::<_, i64>(0));
    revision.unwrap();
    eprintln!("open");
    io::read_to_string(io::stdin()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_only_holds_a_lock_gets_the_decisions_before_the_old_process_stops() {
    if let Ok(file) = env::var(CHILD_FILE) {
        return hold_until_end_of_input(&file);
    }
    let test = "two_processes::a_standby_that_only_holds_a_lock_gets_the_decisions_before_the_old_process_stops";
    // The standby starts before the rollout, in its first step, or after it.
    for delay in [0, 3, 15] {
        let (directory, old, mut fleet) = deployed().await;
        if delay > 0 {
            old.publish(&model("b"));
            run(&mut fleet, delay).await;
        }
        let mut holder = hold_in_other_process(test, &directory);
        let standby = start_unnoticed(&directory).await;
        for cluster in ["b", "c"] {
            old.publish(&model(cluster));
            run(&mut fleet, 15).await;
        }
        let events = old.events();
        move_to(&standby, &mut fleet);
        drop(old);

        standby.publish(&model("c"));
        fleet.extend(standby.envoys(6..7));
        run_forward(&mut fleet, 3).await;
        assert_eq!(routes(&fleet), "ccccccc", "{delay} s");
        assert_eq!(standby.events(), events, "{delay} s");
        assert!(holder.wait().unwrap().success());
    }
}

#[tokio::test(start_paused = true)]
async fn closing_a_second_store_keeps_the_lock_of_the_first_one() {
    if let Ok(file) = env::var(CHILD_FILE) {
        let connection = Connection::open(file).unwrap();
        connection.busy_timeout(Duration::ZERO).unwrap();
        connection
            .pragma_update(None, "locking_mode", "EXCLUSIVE")
            .unwrap();
        let error = connection.execute_batch("BEGIN IMMEDIATE").unwrap_err();
        return assert_eq!(error.sqlite_error_code(), Some(ErrorCode::DatabaseBusy));
    }
    let test = "two_processes::closing_a_second_store_keeps_the_lock_of_the_first_one";
    let (directory, _first, mut fleet) = deployed().await;
    drop(open(directory.path().join("db")));
    run(&mut fleet, 1).await;
    let output = child(test, &directory).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{output:?}");
}

#[tokio::test(start_paused = true)]
async fn the_newer_model_of_a_process_that_starts_during_a_rollout_reaches_all_nodes() {
    // The model arrives before the old process has noticed the new one or after that, and before the first node or after it.
    for (delay, has_nodes) in [(0, false), (0, true), (1, false), (1, true)] {
        let (directory, old, mut fleet) = deployed().await;
        old.publish(&model("b"));
        run(&mut fleet, 3).await;
        let new = start(&directory);
        run(&mut fleet, delay).await;
        if has_nodes {
            move_to(&new, &mut fleet[..3]);
        }
        new.publish(&model("c"));
        run_forward(&mut fleet, 2).await;
        move_to(&new, &mut fleet);
        drop(old);
        run_forward(&mut fleet, 40).await;
        assert_eq!(routes(&fleet), "cccccc", "{delay} s, {has_nodes}");
    }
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
