//! The disk gets each endpoint edit at once, but replaces the index of the group only with another write, or after five to ten minutes.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, RUNTIME, SECRET};
use portolan_core::{Snapshot, SnapshotWriter};
use portolan_steering::{ConfigId, Steering, Until};
use portolan_testkit::fixture;
use rusqlite::Connection;
use tempfile::{TempDir, tempdir};
use tokio::time::sleep;

use crate::bed::{Envoy, GROUP, INLINE_KEY, Replica, fleet, model, run, with};
use crate::disk::{on_disk, open, restored};

/// The time after an edit by which the index has it.
const LATEST_INDEX_WRITE: Duration = Duration::from_mins(10);

fn edited(host: u32) -> Snapshot {
    with(&model("a"), [fixture::endpoints("a", host)])
}

/// The files as a `kill -9` would leave them now.
pub(crate) fn after_kill(directory: &TempDir) -> TempDir {
    let copy = tempdir().unwrap();
    for name in ["db", "db-wal"] {
        fs::copy(directory.path().join(name), copy.path().join(name)).unwrap();
    }
    copy
}

fn host_of(snapshot: &Snapshot) -> u32 {
    let body = snapshot.lookup(&ENDPOINT, "a").present().unwrap().body();
    let (_, host) = str::from_utf8(&body).unwrap().rsplit_once("host=").unwrap();
    host.parse().unwrap()
}

fn stored_host(directory: &TempDir) -> u32 {
    host_of(&restored(directory).unwrap())
}

/// The host that a release without overlays restores.
fn indexed_host(directory: &TempDir) -> u32 {
    let files = after_kill(directory);
    execute(&files, "DROP TABLE IF EXISTS overlays");
    stored_host(&files)
}

fn execute(directory: &TempDir, sql: &str) {
    let connection = Connection::open(directory.path().join("db")).unwrap();
    connection.execute_batch(sql).unwrap();
}

#[track_caller]
fn assert_host(fleet: &[Envoy], host: u32) {
    for envoy in fleet {
        assert_eq!(envoy.client.endpoints("a"), Some(&*format!("host={host}")));
    }
}

/// The nodes and the overlay have the host 2, and the index has the host 1.
async fn with_postponed_edit() -> (TempDir, Replica, Vec<Envoy>) {
    let directory = tempdir().unwrap();
    let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    replica.publish(&edited(1));
    run(&mut fleet, 1).await;
    sleep(LATEST_INDEX_WRITE).await;
    replica.publish(&edited(2));
    run(&mut fleet, 1).await;
    assert_host(&fleet, 2);
    assert_eq!(indexed_host(&directory), 1);
    (directory, replica, fleet)
}

/// Starts a server with this model. The function returns the number of writes of its index since.
async fn counting_index_writes(model: &Snapshot) -> (TempDir, Replica, impl Fn() -> i64 + use<>) {
    let directory = tempdir().unwrap();
    let replica = Replica::start(on_disk(&directory));
    replica.publish(model);
    run(&mut [], 1).await;
    let connection = Connection::open(directory.path().join("db")).unwrap();
    let count_writes = "CREATE TABLE writes (name);
        CREATE TRIGGER inserted AFTER INSERT ON archives BEGIN INSERT INTO writes VALUES (new.name); END;
        CREATE TRIGGER updated AFTER UPDATE ON archives BEGIN INSERT INTO writes VALUES (new.name); END";
    connection.execute_batch(count_writes).unwrap();
    let index_writes = move || {
        let count = connection.query_row("SELECT count(*) FROM writes", [], |row| row.get(0));
        count.unwrap()
    };
    (directory, replica, index_writes)
}

#[tokio::test(start_paused = true)]
async fn edits_and_repeated_models_share_one_late_write_of_the_index() {
    for step in [1, 0] {
        let (directory, replica, index_writes) = counting_index_writes(&edited(0)).await;
        for edit in 1..=29 {
            replica.publish(&edited(edit * step));
            sleep(Duration::from_secs(10)).await;
        }
        assert_eq!(index_writes(), 0);
        sleep(LATEST_INDEX_WRITE - Duration::from_secs(290)).await;
        assert_eq!(index_writes(), 1);
        assert_eq!(indexed_host(&directory), 29 * step);
        sleep(3 * LATEST_INDEX_WRITE).await;
        assert_eq!(index_writes(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_a_cluster_or_of_the_runtime_includes_the_late_write_and_needs_no_other() {
    for resource in [fixture::cluster("new"), fixture::runtime("new")] {
        let (directory, replica, index_writes) = counting_index_writes(&edited(0)).await;
        replica.publish(&edited(1));
        replica.publish(&with(&edited(1), [resource]));
        sleep(Duration::from_secs(1)).await;
        assert_eq!(indexed_host(&directory), 1);
        let writes = index_writes();
        sleep(LATEST_INDEX_WRITE).await;
        assert_eq!(index_writes(), writes);
    }
}

#[tokio::test(start_paused = true)]
async fn edits_of_many_services_replace_the_index_after_fifty_but_at_most_every_five_seconds() {
    for (pause_in_ms, expected) in [(1000, 3), (30, 1)] {
        let mut model = edited(0);
        let (directory, replica, index_writes) = counting_index_writes(&model).await;
        for service in 0..200 {
            model = with(&model, [fixture::endpoints(format!("s{service}"), 1)]);
            replica.publish(&model);
            sleep(Duration::from_millis(pause_in_ms)).await;
        }
        assert_eq!(index_writes(), expected, "{pause_in_ms} ms");
        let stored = restored(after_kill(&directory)).unwrap();
        assert_eq!(
            stored.version_info(&ENDPOINT),
            model.version_info(&ENDPOINT)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn no_node_gets_older_endpoints_after_a_kill_before_the_postponed_write() {
    let (directory, _killed, mut fleet) = with_postponed_edit().await;
    let files = after_kill(&directory);
    let replica = Replica::start(on_disk(&files));
    for envoy in &mut fleet {
        envoy.connect_to(&replica.0);
    }
    fleet.extend(replica.envoys(3..6));
    // The source stays down.
    for _ in 0..90 {
        run(&mut fleet, 1).await;
        assert_host(&fleet, 2);
    }
    replica.publish(&edited(1));
    assert_eq!(stored_host(&files), 1);
}

#[tokio::test(start_paused = true)]
async fn running_nodes_keep_their_endpoints_after_a_kill_during_a_rollback_of_their_cluster() {
    let directory = tempdir().unwrap();
    let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    let mistake = |host| with(&edited(host), [fixture::cluster("a").revision(2)]);
    replica.publish(&mistake(0));
    let target = ConfigId::of(&model("a"));
    replica
        .0
        .steering()
        .rollback(GROUP, target, Until::Released)
        .await
        .unwrap();
    for host in [1, 2] {
        replica.publish(&mistake(host));
        run(&mut fleet, 1).await;
    }
    let files = after_kill(&directory);
    let restarted = Replica::start(on_disk(&files));
    for envoy in &mut fleet {
        envoy.connect_to(&restarted.0);
    }
    run(&mut fleet, 5).await;
    assert_host(&fleet, 2);
}

#[tokio::test(start_paused = true)]
async fn an_orderly_stop_writes_the_postponed_index() {
    let (directory, replica, fleet) = with_postponed_edit().await;
    drop((replica, fleet));
    run(&mut [], 1).await;
    assert_eq!(indexed_host(&directory), 2);
}

#[tokio::test(start_paused = true)]
async fn a_postponed_write_does_not_restore_a_cleared_group() {
    let directory = tempdir().unwrap();
    let replica = Replica::start(on_disk(&directory));
    for host in 0..3 {
        replica.publish(&edited(host));
    }
    replica.0.clear(&GROUP.to_owned());
    sleep(LATEST_INDEX_WRITE).await;
    assert!(restored(&directory).is_none());
}

#[tokio::test(start_paused = true)]
async fn an_overlay_that_does_not_fit_is_reported_and_repeated() {
    let directory = tempdir().unwrap();
    let disk = open(directory.path().join("db"))
        .with_max_size(100_000)
        .unwrap();
    let (replica, mut fleet) = fleet(Steering::builder().with_disk(disk.clone()), 1).await;
    replica.publish(&edited(1));
    replica.publish(&with(
        &edited(2),
        [fixture::endpoints("large", "x".repeat(200_000))],
    ));
    run(&mut fleet, 1).await;
    assert!(replica.status().errors[0].contains("disk is full"));
    disk.with_max_size(10_000_000).unwrap();
    run(&mut fleet, 2).await;
    assert_eq!(replica.status().errors, [""; 0]);
    assert_eq!(stored_host(&directory), 2);
}

#[tokio::test(start_paused = true)]
async fn a_postponed_write_keeps_the_later_model_of_another_process() {
    let (directory, _first, _fleet) = with_postponed_edit().await;
    let second = Replica::start(on_disk(&directory));
    second.publish(&edited(3));
    sleep(LATEST_INDEX_WRITE).await;
    assert_eq!(stored_host(&directory), 3);
}

#[tokio::test(start_paused = true)]
async fn an_overlay_does_not_apply_to_an_index_that_an_earlier_release_has_replaced() {
    let (directory, replica, _fleet) = with_postponed_edit().await;
    execute(&directory, "CREATE TABLE kept AS SELECT * FROM overlays");
    replica.publish(&with(&edited(3), [fixture::cluster("new")]));
    execute(&directory, "INSERT INTO overlays SELECT * FROM kept");
    assert_eq!(stored_host(&directory), 3);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_overlay_costs_only_its_own_endpoints() {
    let (directory, _killed, _fleet) = with_postponed_edit().await;
    for fault in [
        "UPDATE overlays SET ids = randomblob(16)",
        "UPDATE overlays SET ids = 7",
        "DELETE FROM contents WHERE id IN (SELECT ids FROM overlays)",
        "UPDATE contents SET data = x'00' WHERE id IN (SELECT ids FROM overlays)",
    ] {
        let files = after_kill(&directory);
        execute(&files, fault);
        assert_eq!(stored_host(&files), 1, "{fault}");
        Replica::start(on_disk(&files)).publish(&edited(3));
        assert_eq!(stored_host(&files), 3, "{fault}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_assignment_of_an_overlay_does_not_cost_the_others() {
    let (directory, replica, _fleet) = with_postponed_edit().await;
    replica.publish(&with(&edited(2), [fixture::endpoints("other", "marked")]));
    let files = after_kill(&directory);
    execute(&files, &damage_content("marked"));
    assert_eq!(stored_host(&files), 2);
}

/// A statement that damages the stored resources with this text.
fn damage_content(text: &str) -> String {
    format!("UPDATE contents SET data = x'00' WHERE instr(data, CAST('{text}' AS BLOB))")
}

#[tokio::test(start_paused = true)]
async fn the_repair_of_an_old_configuration_keeps_the_overlay() {
    let directory = tempdir().unwrap();
    let replica = Replica::start(on_disk(&directory));
    replica.publish(&with(&edited(1), [fixture::static_cluster("marked")]));
    replica.publish(&edited(1));
    run(&mut [], 1).await;
    replica.publish(&edited(2));
    assert_eq!(indexed_host(&directory), 1);

    let files = after_kill(&directory);
    execute(&files, &damage_content("marked"));
    assert_eq!(stored_host(&files), 2);
    assert!(files.path().join("db.damaged").exists());
}

#[tokio::test(start_paused = true)]
async fn the_repair_of_a_damaged_page_keeps_the_overlay_unless_that_is_its_page() {
    let (directory, _killed, _fleet) = with_postponed_edit().await;
    for (table, host) in [("users", 2), ("overlays", 1)] {
        let files = after_kill(&directory);
        let path = files.path().join("db");
        // Closing this connection moves the write-ahead log into the file.
        let page: u32 = Connection::open(&path)
            .unwrap()
            .query_row(
                "SELECT rootpage FROM sqlite_master WHERE name = ?",
                [table],
                |row| row.get(0),
            )
            .unwrap();
        let mut bytes = fs::read(&path).unwrap();
        let start = (page as usize - 1) * 4096;
        bytes[start..start + 4096].fill(0);
        fs::write(&path, bytes).unwrap();

        assert_eq!(stored_host(&files), host, "{table}");
        assert!(files.path().join("db.damaged").exists(), "{table}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_overlay_stores_no_inline_key() {
    let (directory, replica, _fleet) = with_postponed_edit().await;
    replica.publish(&with(&edited(3), [fixture::endpoints("keyed", INLINE_KEY)]));
    assert_eq!(stored_host(&directory), 3);
    let log = fs::read(directory.path().join("db-wal")).unwrap();
    assert!(!String::from_utf8_lossy(&log).contains(INLINE_KEY));
}

/// Mostly changes endpoints. Resources return to earlier versions, and the last one of a type comes and goes.
fn change_at_random(model: &Snapshot, random: &mut fastrand::Rng) -> Snapshot {
    let mut next = model.edit();
    let name = format!("service-{}", random.u8(..3));
    // Large assignments cause sweeps.
    let endpoints = fixture::endpoints(&*name, format!("{:09000}", random.u8(..6)));
    let (url, resource) = match random.u8(..20) {
        0 => (CLUSTER, fixture::cluster(&*name)),
        1 => (SECRET, fixture::secret(&*name)),
        2 => (RUNTIME, fixture::runtime(&*name)),
        3 => (ENDPOINT, endpoints.ttl(Duration::from_mins(1))),
        4 => {
            next.set_label(CLUSTER, name);
            return next.build();
        }
        _ => (ENDPOINT, endpoints),
    };
    next.remove(&url, &name);
    if random.u8(..6) > 0 {
        next.upsert(resource.into()).unwrap();
    }
    next.build()
}

#[tokio::test(start_paused = true)]
async fn the_file_has_each_model_when_its_publication_returns() {
    for seed in 0..portolan_cases::count(24) as u64 {
        let mut random = fastrand::Rng::with_seed(seed);
        let start = |directory: &TempDir| Replica::start(on_disk(directory).with_stored_secrets());
        let mut directory = tempdir().unwrap();
        let mut replica = start(&directory);
        let mut models = BTreeMap::new();
        for step in 0..100 {
            match random.u8(..20) {
                0 => {
                    directory = after_kill(&directory);
                    replica = start(&directory);
                }
                1 => sleep(Duration::from_millis(random.u64(..6000))).await,
                2 => sleep(LATEST_INDEX_WRITE.mul_f32(random.f32())).await,
                _ => {
                    let group = format!("g{}", random.u8(..2));
                    let model = models
                        .entry(group.clone())
                        .or_insert_with(|| with(&Snapshot::empty(), [fixture::cluster("a")]));
                    *model = change_at_random(model, &mut random);
                    let _ = replica.0.set(&group, model.clone());
                }
            }
            let reader = start(&directory);
            for (group, model) in &models {
                let stored = reader.0.get(group).unwrap();
                for url in [CLUSTER, ENDPOINT, SECRET, RUNTIME] {
                    let case = format!("seed {seed}, step {step}, {group}, {url}");
                    assert!(
                        stored
                            .set(&url)
                            .unwrap()
                            .same_content(model.set(&url).unwrap()),
                        "{case}"
                    );
                    assert_eq!(stored.label(&url), model.label(&url), "{case}");
                }
            }
        }
    }
}
