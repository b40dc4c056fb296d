//! A damaged, locked, full or shared file, and backups.

use std::assert_matches;
use std::fs;
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Barrier;
use std::time::Duration;

use portolan_cache::SnapshotCache;
use portolan_core::{NodeId, SnapshotWriter};
use portolan_steering::{ConfigId, DiskStore, HoldCause, RolloutPlan, Steering, Step, Until};
use portolan_testkit::fixture;
use rusqlite::Connection;
use tempfile::tempdir;

use crate::bed::{GROUP, Replica, fleet, model, routes, run, with};
use crate::disk::{on_disk, open, restored};
use crate::rollback::roll_back;

/// Stops a replica. Its tasks own the store, so they must end too.
async fn stop<T>(replica: T) {
    drop(replica);
    run(&mut [], 1).await;
}

fn zero_root_page(file: &Path, table: &str) {
    let connection = Connection::open(file).unwrap();
    let query = "SELECT rootpage, page_size FROM sqlite_master, pragma_page_size WHERE name = ?";
    let (page, size): (u32, u32) = connection
        .query_row(query, [table], |row| row.try_into())
        .unwrap();
    drop(connection);
    let mut file = fs::OpenOptions::new().write(true).open(file).unwrap();
    file.seek(SeekFrom::Start(u64::from((page - 1) * size)))
        .unwrap();
    file.write_all(&vec![0; size as usize]).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_damaged_page_is_set_aside_and_neither_stops_endpoints_nor_ends_a_rollback() {
    for table in [
        "decisions",
        "sqlite_autoindex_decisions_1",
        "archives",
        "logs",
        "contents",
        "sqlite_autoindex_contents_1",
        "clock",
        "users",
    ] {
        let directory = tempdir().unwrap();
        let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
        roll_back(&replica, &mut fleet, Until::Released).await;
        fleet
            .iter_mut()
            .for_each(|envoy| envoy.connect_to(&Replica::start(Steering::builder()).0));
        stop(replica).await;
        zero_root_page(&directory.path().join("db"), table);

        let replica = Replica::start(on_disk(&directory));
        fleet
            .iter_mut()
            .for_each(|envoy| envoy.connect_to(&replica.0));
        replica.publish(&with(
            &model("b"),
            [fixture::cluster("a"), fixture::endpoints("a", "second")],
        ));
        run(&mut fleet, 2).await;
        assert_eq!(
            (&*routes(&fleet), fleet[0].client.endpoints("a")),
            ("aaa", Some("host=second")),
            "{table}"
        );
        assert_eq!(
            replica.holds(),
            [
                HoldCause::StoreFailed,
                HoldCause::StoreDamaged,
                HoldCause::Rollback
            ],
            "{table}"
        );
        replica.publish(&model("c"));
        fs::remove_file(directory.path().join("db.damaged")).unwrap();
        assert!(!replica.holds().contains(&HoldCause::StoreDamaged));
        assert!(!replica.holds().contains(&HoldCause::StoreFailed));
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_file_counts_as_a_failing_store_until_the_configuration_changes_or_the_next_start()
{
    for (content, restarts) in [("", false), ("", true), ("S", true)] {
        let directory = tempdir().unwrap();
        fs::write(directory.path().join("db"), content).unwrap();
        let (mut replica, _) = fleet(on_disk(&directory), 1).await;
        replica.publish(&with(&model("a"), [fixture::endpoints("a", "second")]));
        let holds = replica.0.steering().holds();
        assert_eq!(replica.holds(), [HoldCause::StoreFailed]);
        assert!(holds[0].reason.contains("was empty at the start"));
        if restarts {
            stop(replica).await;
            replica = Replica::start(on_disk(&directory));
            replica.publish(&model("a"));
        } else {
            replica.publish(&model("b"));
        }
        assert_eq!(replica.holds(), []);
    }
}

/// The file of a stopped process whose group is rolled back from `b` to `a`.
async fn rolled_back_file() -> Vec<u8> {
    let directory = tempdir().unwrap();
    let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    roll_back(&replica, &mut fleet, Until::Released).await;
    stop((replica, fleet)).await;
    fs::read(directory.path().join("db")).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_truncated_file_is_set_aside_and_keeps_its_readable_rows() {
    let whole = rolled_back_file().await;
    let without_last_page = whole.len() - 4096;
    for length in [without_last_page, whole.len() / 2, 5000, 4096, 200] {
        let directory = tempdir().unwrap();
        fs::write(directory.path().join("db"), &whole[..length]).unwrap();
        let replica = Replica::start(on_disk(&directory));
        replica.publish(&model("b"));
        let mut fleet = replica.envoys(0..1);
        run(&mut fleet, 2).await;
        let copy = directory.path().join("db.damaged");
        assert!(fs::read(&copy).unwrap() == whole[..length], "{length}");
        assert_eq!(
            replica.holds()[..2],
            [HoldCause::StoreFailed, HoldCause::StoreDamaged],
            "{length}"
        );
        assert_eq!(replica.status().errors, [""; 0], "{length}");
        assert_ne!(routes(&fleet), "-", "{length}");
        if length == without_last_page {
            assert_eq!(routes(&fleet), "a");
        }
        assert!(restored(&directory).is_some(), "{length}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_truncated_file_of_another_format_is_left_alone() {
    let mut bytes = rolled_back_file().await;
    bytes.truncate(8192);
    for (format, expected) in [(0, "malformed"), (3, "format 3 is not supported")] {
        let directory = tempdir().unwrap();
        let file = directory.path().join("db");
        // The last byte of `user_version` in the header.
        bytes[63] = format;
        fs::write(&file, &bytes).unwrap();
        let error = DiskStore::open(&file).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(fs::read(&file).unwrap() == bytes);
    }
}

#[cfg_attr(not(unix), ignore = "deletes an open file")]
#[tokio::test(start_paused = true)]
async fn a_rollback_acts_but_reports_that_the_file_was_deleted_or_replaced() {
    for (name, is_replaced) in [("db", false), ("db", true), ("db-wal", false)] {
        let directory = tempdir().unwrap();
        let disk = open(directory.path().join("db"));
        let (replica, mut fleet) = fleet(Steering::builder().with_disk(disk.clone()), 3).await;
        replica.publish(&model("b"));
        run(&mut fleet, 10).await;
        let file = directory.path().join(name);
        fs::remove_file(&file).unwrap();
        if is_replaced {
            fs::write(&file, "").unwrap();
        }
        let steering = replica.0.steering();
        let result = steering.rollback(GROUP, ConfigId::of(&model("a")), Until::Released);
        let error = result.await.unwrap_err().to_string();
        assert!(
            error.contains(&format!("{name} was deleted or replaced")),
            "{error}"
        );
        run(&mut fleet, 10).await;
        assert_eq!(routes(&fleet), "aaa");
        assert_eq!(replica.holds()[0], HoldCause::StoreFailed);
        assert!(disk.backup(directory.path().join("copy")).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_configuration_reports_its_effect_and_the_steps_that_end_it() {
    let directory = tempdir().unwrap();
    let file = directory.path().join("db");
    fs::write(&file, rolled_back_file().await).unwrap();
    let lose = "DELETE FROM archives; DELETE FROM decisions WHERE key LIKE 'content/%'";
    Connection::open(&file)
        .unwrap()
        .execute_batch(lose)
        .unwrap();
    let replica = Replica::start(on_disk(&directory));
    replica.publish(&model("c"));
    let mut fleet = replica.envoys(0..1);
    run(&mut fleet, 2).await;
    assert_eq!(routes(&fleet), "-");
    let advice = "new nodes get no configuration; correct the model, and then release the group";
    assert!(replica.status().errors[0].ends_with(advice));
    replica.0.steering().release(GROUP).await.unwrap();
    run(&mut fleet, 2).await;
    assert_eq!((&*routes(&fleet), replica.holds()), ("c", vec![]));
}

/// The lock is held until the end, so the test would never finish if a publication waited for it.
#[tokio::test]
async fn a_locked_file_stops_no_publication_of_any_group() {
    let directory = tempdir().unwrap();
    let file = directory.path().join("db");
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    let disk = DiskStore::open(&file)
        .unwrap()
        .with_write_wait(Duration::from_millis(10));
    let cache = Steering::builder()
        .with_disk(disk)
        .start(writer.clone(), reader);
    let groups: Vec<_> = (0..200).map(|number| format!("g{number}")).collect();
    let other = Connection::open(&file).unwrap();
    other
        .execute_batch("PRAGMA busy_timeout = 600000; BEGIN IMMEDIATE")
        .unwrap();
    for next in [
        model("a"),
        with(&model("a"), [fixture::endpoints("a", "second")]),
        model("b"),
    ] {
        groups
            .iter()
            .for_each(|group| _ = cache.set(group, next.clone()));
        while !groups.iter().all(|group| {
            writer
                .get(group)
                .is_some_and(|served| served.same_content(&next))
        }) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    let holds = cache.steering().status("g0").unwrap().holds;
    assert_matches!(
        holds[0].cause,
        HoldCause::StoreSlow | HoldCause::StoreFailed
    );
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_stops_no_rollout_and_gets_the_decisions_later() {
    for needs_record in [false, true] {
        roll_out_on_a_full_disk(needs_record).await;
    }
}

async fn roll_out_on_a_full_disk(needs_record: bool) {
    let directory = tempdir().unwrap();
    let disk = open(directory.path().join("db"))
        .with_max_size(60_000)
        .unwrap();
    let plan = RolloutPlan::new([Step::percent(1).with_soak_time(Duration::ZERO)]);
    let (replica, mut fleet) = fleet(
        Steering::builder()
            .with_disk(disk.clone())
            .with_rollout(plan),
        4,
    )
    .await;
    // More rollouts than the ledger keeps changes for.
    for number in 0..20 {
        let large = fixture::static_cluster("large").source("x".repeat(70_000));
        replica.publish(&with(&model(&number.to_string()), [large]));
        if needs_record && number == 0 {
            let command = replica.0.steering().complete_rollout(GROUP).await;
            assert!(command.is_err());
        }
        run(&mut fleet, 4).await;
        assert_eq!(routes(&fleet), number.to_string().repeat(4));
    }
    assert_eq!(replica.status().errors.len(), 1 + usize::from(needs_record));
    disk.with_max_size(1 << 30).unwrap();
    run(&mut fleet, 3).await;
    assert_eq!(replica.holds(), []);
    let restarted = Replica::start(on_disk(&directory));
    run(&mut [], 1).await;
    assert_eq!(
        (restarted.status().served, restarted.events()),
        (replica.status().model, replica.events())
    );
}

#[tokio::test(start_paused = true)]
async fn a_group_stays_in_the_file_until_its_last_process_clears_it() {
    let directory = tempdir().unwrap();
    let replicas = [(); 2].map(|()| Replica::start(on_disk(&directory)));
    replicas
        .iter()
        .rev()
        .for_each(|replica| _ = replica.publish(&model("a")));
    for (replica, remains) in replicas.iter().zip([true, false]) {
        replica.0.clear(&GROUP.to_owned());
        assert_eq!(restored(&directory).is_some(), remains);
    }
}

#[test]
fn several_openers_create_one_file_together() {
    for _ in 0..10 {
        let (directory, start) = (tempdir().unwrap(), Barrier::new(4));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    start.wait();
                    DiskStore::open(directory.path().join("db")).unwrap()
                });
            }
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_and_the_one_file_after_a_stop_have_the_snapshot_and_the_rollback() {
    let [directory, live, stopped] = [(); 3].map(|()| tempdir().unwrap());
    let disk = open(directory.path().join("db"));
    let (replica, mut fleet) = fleet(Steering::builder().with_disk(disk.clone()), 3).await;
    roll_back(&replica, &mut fleet, Until::Released).await;
    disk.backup(live.path().join("db")).await.unwrap();
    assert!(disk.backup(live.path().join("db")).await.is_err());
    stop((replica, fleet, disk)).await;
    fs::copy(directory.path().join("db"), stopped.path().join("db")).unwrap();
    for copy in [live, stopped] {
        let status = Replica::start(on_disk(&copy)).status();
        assert_eq!(
            [status.model, status.served],
            ["b", "a"].map(|cluster| ConfigId::of(&model(cluster)))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_translator_error_drops_a_restored_group_and_a_denial_keeps_it() {
    for (is_denied, expected) in [(true, "a"), (false, "-")] {
        let directory = tempdir().unwrap();
        // The first process crashes, so the file still lists it as a user of the group.
        let crashed = fleet(on_disk(&directory), 0).await;
        let replica = Replica::start(on_disk(&directory));
        replica.0.model_arrived();
        let mut fleet = replica.envoys(0..1);
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), "-");
        match is_denied {
            true => replica.0.publication_denied(&GROUP.to_owned()),
            false => replica.0.translation_failed(&GROUP.to_owned()),
        }
        run(&mut fleet, 1).await;
        assert_eq!(
            (&*routes(&fleet), restored(&directory).is_some()),
            (expected, is_denied)
        );
        drop(crashed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_without_the_source_reaches_running_nodes_and_keeps_their_newer_endpoints() {
    let with_shared = |cluster, host| {
        with(
            &model(cluster),
            [
                fixture::cluster("shared"),
                fixture::endpoints("shared", host),
            ],
        )
    };
    let directory = tempdir().unwrap();
    let stored = Replica::start(on_disk(&directory));
    let good = stored.publish(&with_shared("a", "old"));
    stored.publish(&with_shared("b", "old"));
    let other = Replica::start(Steering::builder());
    other.publish(&with_shared("b", "new"));
    let mut fleet = other.envoys(0..3);
    run(&mut fleet, 1).await;

    let replica = Replica::start(on_disk(&directory));
    fleet
        .iter_mut()
        .for_each(|envoy| envoy.connect_to(&replica.0));
    replica
        .0
        .steering()
        .rollback(GROUP, good, Until::Released)
        .await
        .unwrap();
    run(&mut fleet, 2).await;
    assert_eq!(routes(&fleet), "aaa");
    assert!(
        fleet
            .iter()
            .all(|envoy| envoy.client.endpoints("shared") == Some("host=new"))
    );
}
