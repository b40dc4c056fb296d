//! With stored secrets, a key that is no longer needed leaves each byte of the file.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use metrics_exporter_prometheus::PrometheusBuilder;
use portolan_core::{Snapshot, SnapshotWriter};
use portolan_steering::Until;
use portolan_testkit::fixture;
use tempfile::tempdir;

use crate::bed::{GROUP, Replica, model, run, with};
use crate::disk::{on_disk, open};
use crate::rollout::in_steps;

fn start(directory: impl AsRef<Path>) -> Replica {
    Replica::start(on_disk(directory).with_stored_secrets())
}

/// A text that [`stop`] finds even in a part of it.
fn key(number: usize, length: usize) -> String {
    format!("KEY{number:05}").repeat(length)
}

fn with_secret(cluster: &str, number: usize) -> Snapshot {
    with(
        &model(cluster),
        [fixture::secret("s").source(key(number, 20))],
    )
}

fn with_inline_key(snapshot: &Snapshot, number: usize) -> Snapshot {
    let pem = format!("-----BEGIN PRIVATE KEY-----{}", key(number, 20));
    with(snapshot, [fixture::tcp_listener("tls").source(pem)])
}

/// Returns the numbers of the keys in all files.
async fn stop(replica: Replica, directory: impl AsRef<Path>) -> Vec<usize> {
    run(&mut [], 1).await;
    drop(replica);
    run(&mut [], 1).await;
    let mut numbers = BTreeSet::new();
    for file in fs::read_dir(directory).unwrap() {
        let bytes = fs::read(file.unwrap().path()).unwrap();
        for window in bytes.windows(8) {
            if let Some(digits) = window.strip_prefix(b"KEY") {
                numbers.extend(String::from_utf8_lossy(digits).parse::<usize>());
            }
        }
    }
    Vec::from_iter(numbers)
}

#[tokio::test(start_paused = true)]
async fn a_replaced_secret_only_stays_while_a_rollback_serves_its_configuration() {
    for (releases, expected) in [(false, &[2, 3][..]), (true, &[3])] {
        let directory = tempdir().unwrap();
        let replica = start(&directory);
        replica.publish(&with_secret("a", 0));
        replica.publish(&with_secret("b", 1));
        let good = replica.publish(&with_secret("b", 2));
        replica.publish(&with_secret("c", 3));
        let steering = replica.0.steering();
        steering
            .rollback(GROUP, good, Until::Released)
            .await
            .unwrap();
        if releases {
            steering.release(GROUP).await.unwrap();
        }
        assert_eq!(stop(replica, &directory).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_is_deleted_after_a_rollout_leaves_the_record() {
    let directory = tempdir().unwrap();
    let disk = open(directory.path().join("db"));
    let replica = Replica::start(in_steps().with_disk(disk).with_stored_secrets());
    replica.publish(&with_secret("a", 0));
    let mut fleet = replica.envoys(0..6);
    run(&mut fleet, 1).await;
    replica.publish(&with_secret("b", 1));
    run(&mut fleet, 30).await;
    assert_eq!(replica.holds(), []);
    replica.publish(&model("b"));
    drop(fleet);
    assert_eq!(stop(replica, &directory).await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_inline_key_leaves_with_its_last_configuration() {
    let directory = tempdir().unwrap();
    let replica = Replica::start(on_disk(&directory).with_stored_secrets().with_history(2));
    // The archive also has the sets that this node gets.
    let mut fleet = replica.envoys(0..1);
    for number in 0..4 {
        replica.publish(&with_inline_key(&model("a"), number));
        run(&mut fleet, 1).await;
    }
    drop(fleet);
    assert_eq!(stop(replica, &directory).await, [2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_group_keeps_its_rollback_but_no_key() {
    let directory = tempdir().unwrap();
    let steering = on_disk(&directory)
        .with_stored_secrets()
        .keeping_histories();
    let replica = Replica::start(steering);
    let group = GROUP.to_owned();
    let good = replica.publish(&with_inline_key(&with_secret("a", 0), 1));
    replica.publish(&with_secret("b", 2));
    let steering = replica.0.steering();
    steering
        .rollback(GROUP, good, Until::Released)
        .await
        .unwrap();
    // A group that has had a node keeps its history in memory.
    run(&mut replica.envoys(0..1), 1).await;
    replica.0.group_ended(&group);
    assert_eq!(stop(replica, &directory).await, [0; 0]);

    let replica = start(&directory);
    replica.publish(&with_secret("b", 2));
    run(&mut [], 1).await;
    assert_eq!(replica.status().served, good);
}

/// SQLite moves small rows between pages while other groups come and go.
#[tokio::test(start_paused = true)]
async fn no_replaced_key_stays_in_an_unused_part_of_a_page() {
    for seed in 0..portolan_cases::count(8) as u64 {
        let mut random = fastrand::Rng::with_seed(seed);
        let directory = tempdir().unwrap();
        let replica = start(&directory);
        let mut keys = [None; 40];
        for number in 0..1500 {
            let index = random.usize(..keys.len());
            let group = format!("g{index}");
            let mut resource = fixture::endpoints("a", number);
            if random.u8(..4) == 0 {
                resource = fixture::secret("s").source(key(number, random.usize(10..200)));
                keys[index] = Some(number);
            }
            let snapshot = replica.0.get(&group).unwrap_or_else(Snapshot::empty);
            let _ = replica.0.set(&group, with(&snapshot, [resource]));
        }
        let mut expected = Vec::from_iter(keys.into_iter().flatten());
        expected.sort_unstable();
        assert_eq!(stop(replica, &directory).await, expected, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_metric_has_the_size_of_the_file() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let directory = tempdir().unwrap();
    let replica = start(&directory);
    replica.publish(&with(
        &model("a"),
        [fixture::endpoints("a", "x".repeat(100_000))],
    ));
    run(&mut [], 2).await;
    stop(replica, &directory).await;
    let size = fs::metadata(directory.path().join("db")).unwrap().len();
    let metrics = recorder.handle().render();
    assert!(
        metrics.contains(&format!("portolan_steering_store_bytes {size}\n")),
        "{metrics}"
    );
}
