use std::fs;
use std::path::Path;

use portolan_core::well_known::{CLUSTER, ENDPOINT, SECRET};
use portolan_core::{Snapshot, SnapshotWriter};
use portolan_resources::build::all_setters::*;
use portolan_resources::{AddTyped, build};
use portolan_steering::{DiskStore, Steering, SteeringBuilder, Until};
use portolan_testkit::fixture;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::{Secret, secret};
use rusqlite::Connection;
use tempfile::tempdir;

use crate::bed::{GROUP, Replica, fleet, model, routes, run, with};
use crate::rollback::roll_back;

pub(crate) fn on_disk(directory: impl AsRef<Path>) -> SteeringBuilder {
    Steering::builder().with_disk(open(directory.as_ref().join("db")))
}

/// A publisher waits for each write, however slow the machine is.
pub(crate) fn open(file: impl AsRef<Path>) -> DiskStore {
    DiskStore::open(file)
        .unwrap()
        .with_write_wait(std::time::Duration::from_hours(1))
}

pub(crate) fn restored(directory: impl AsRef<Path>) -> Option<Snapshot> {
    Replica::start(on_disk(directory)).0.get(&GROUP.to_owned())
}

#[tokio::test(start_paused = true)]
async fn only_new_clients_get_the_stored_snapshot_until_the_source_has_a_model() {
    let directory = tempdir().unwrap();
    drop(fleet(on_disk(&directory), 1).await);
    let (other, mut fleet) = fleet(Steering::builder(), 3).await;
    other.publish(&model("b"));
    run(&mut fleet, 10).await;

    let replica = Replica::start(on_disk(&directory));
    fleet
        .iter_mut()
        .for_each(|envoy| envoy.connect_to(&replica.0));
    fleet.extend(replica.envoys(3..6));
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "bbbaaa");
    run(&mut fleet, 90).await;
    assert_eq!(
        (&*routes(&fleet), replica.status().is_restored),
        ("bbbaaa", true)
    );
    replica.publish(&model("b"));
    run(&mut fleet, 1).await;
    assert_eq!(
        (&*routes(&fleet), replica.status().is_restored),
        ("bbbbbb", false)
    );
}

#[tokio::test(start_paused = true)]
async fn a_rollback_and_the_history_survive_a_restart() {
    let directory = tempdir().unwrap();
    let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    roll_back(&replica, &mut fleet, Until::ModelChanges).await;
    let history = format!("{:?}", replica.status().history);
    drop((replica, fleet));
    let replica = Replica::start(on_disk(&directory));
    let mut fleet = replica.envoys(0..3);
    for _ in 0..2 {
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), "aaa");
        assert_eq!(format!("{:?}", replica.status().history), history);
        replica.publish(&model("b"));
    }
}

#[tokio::test(start_paused = true)]
async fn removals_are_delayed_after_a_restart_with_a_change() {
    let directory = tempdir().unwrap();
    let (mut replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    replica.publish(&model("b"));
    // The clients ACK a set with the clusters `a` and `b`, which no model has.
    run(&mut fleet, 1).await;
    replica = Replica::start(on_disk(&directory));
    fleet
        .iter_mut()
        .for_each(|envoy| envoy.connect_to(&replica.0));
    replica.publish(&model("c"));
    for keeps_old_cluster in [true, false] {
        run(&mut fleet, 4).await;
        assert_eq!(routes(&fleet), "ccc");
        for envoy in &fleet {
            assert_eq!(envoy.client.clusters().contains_key("b"), keeps_old_cluster);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_keeps_the_last_snapshot_and_does_not_stop_publications() {
    let directory = tempdir().unwrap();
    let disk = open(directory.path().join("db"))
        .with_max_size(100_000)
        .unwrap();
    let (replica, mut fleet) = fleet(Steering::builder().with_disk(disk.clone()), 1).await;
    replica.publish(&with(
        &model("b"),
        [fixture::endpoints("large", "x".repeat(200_000))],
    ));
    run(&mut fleet, 3).await;
    assert_eq!(routes(&fleet), "b");
    assert!(replica.status().errors[0].contains("disk is full"));
    assert!(
        restored(&directory)
            .unwrap()
            .set(&CLUSTER)
            .unwrap()
            .contains("a")
    );
    disk.with_max_size(10_000_000).unwrap();
    run(&mut fleet, 2).await;
    assert!(replica.status().errors.is_empty());
    assert!(
        restored(&directory)
            .unwrap()
            .set(&CLUSTER)
            .unwrap()
            .contains("b")
    );
}

#[tokio::test(start_paused = true)]
async fn the_file_does_not_grow_with_publications_and_forgets_cleared_groups() {
    let directory = tempdir().unwrap();
    let disk = open(directory.path().join("db"))
        .with_max_size(300_000)
        .unwrap();
    let replica = Replica::start(Steering::builder().with_disk(disk));
    for number in 0..300 {
        replica.publish(&with(
            &model("a"),
            [fixture::endpoints("a", format!("{number:05000}"))],
        ));
        assert_eq!(replica.status().errors, [""; 0]);
    }
    replica.0.clear(&GROUP.to_owned());
    assert!(restored(&directory).is_none());
}

#[tokio::test(start_paused = true)]
async fn damaged_resources_and_unknown_files_are_not_used() {
    let directory = tempdir().unwrap();
    let file = directory.path().join("db");
    drop(fleet(on_disk(&directory), 0).await);
    let execute = |sql| Connection::open(&file).unwrap().execute_batch(sql).unwrap();
    execute("UPDATE contents SET data = unhex(replace(hex(data), hex('first'), hex('worst')))");
    let has_endpoints = || {
        restored(&directory)
            .unwrap()
            .lookup(&ENDPOINT, "a")
            .present()
            .is_some()
    };
    assert!(!has_endpoints());
    drop(fleet(on_disk(&directory), 0).await);
    assert!(has_endpoints());

    let error = |file: &Path| DiskStore::open(file).unwrap_err().to_string();
    execute("PRAGMA user_version = 3");
    assert!(error(&file).contains("db: format 3 is not supported"));
    fs::write(file.with_extension("txt"), "some other file").unwrap();
    assert!(error(&file.with_extension("txt")).contains("not a database"));
}

#[tokio::test(start_paused = true)]
async fn a_name_that_is_no_utf8_costs_only_its_own_row() {
    let directory = tempdir().unwrap();
    drop(fleet(on_disk(&directory), 0).await);
    let insert = "INSERT INTO archives VALUES (CAST(x'ff' AS TEXT), 0, x'')";
    let connection = Connection::open(directory.path().join("db")).unwrap();
    connection.execute(insert, []).unwrap();
    drop(connection);
    assert!(restored(&directory).is_some());
    assert!(directory.path().join("db.damaged").exists());
}

#[tokio::test(start_paused = true)]
async fn secrets_and_inline_keys_reach_the_disk_only_on_request() {
    let cluster = |name, secret: Secret| {
        let Some(secret::Type::TlsCertificate(certificate)) = secret.r#type else {
            panic!("not a certificate");
        };
        let mut tls = build::upstream_tls("example.org", "ca");
        tls.common_tls_context
            .as_mut()
            .unwrap()
            .tls_certificates
            .push(certificate);
        build::eds_cluster(name).with_tls(&tls)
    };
    let secret = build::tls_certificate("s", "chain", "hunter2");
    let mut snapshot = Snapshot::builder();
    snapshot.add(&secret).unwrap();
    snapshot.add(&cluster("inline", secret)).unwrap();
    snapshot
        .add(&cluster(
            "file",
            build::watched_tls_certificate("s", "/keys"),
        ))
        .unwrap();
    let snapshot = with(
        &snapshot.build(),
        [fixture::runtime("r").service("-----BEGIN PRIVATE KEY-----hunter2")],
    );
    for is_stored in [false, true] {
        let directory = tempdir().unwrap();
        let steering = on_disk(&directory);
        let replica = Replica::start(if is_stored {
            steering.with_stored_secrets()
        } else {
            steering
        });
        replica
            .0
            .steering()
            .rollback(GROUP, replica.publish(&snapshot), Until::Released)
            .await
            .unwrap();
        let restored = restored(&directory).unwrap();
        assert_eq!(restored.set(&SECRET).is_some(), is_stored);
        let has = |name| restored.set(&CLUSTER).unwrap().contains(name);
        assert_eq!((has("file"), has("inline")), (true, is_stored));
        let mut files = fs::read_dir(&directory)
            .unwrap()
            .map(|file| fs::read(file.unwrap().path()).unwrap());
        assert_eq!(
            files.any(|bytes| String::from_utf8_lossy(&bytes).contains("hunter2")),
            is_stored
        );
    }
}

#[test]
fn a_start_after_a_regular_stop_needs_no_new_files() {
    let directory = tempdir().unwrap();
    let files = || fs::read_dir(&directory).unwrap().count();
    drop(on_disk(&directory));
    let before = files();
    let _open = on_disk(&directory);
    assert_eq!(files(), before);
}
