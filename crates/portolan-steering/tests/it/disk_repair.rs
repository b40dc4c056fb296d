//! A repair keeps all that does not need the damaged part, and an interrupted one changes nothing.

use std::fs;
use std::path::Path;

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Snapshot, SnapshotWriter};
use portolan_steering::{ConfigId, DiskStore, HoldCause, Until};
use portolan_testkit::fixture;
use rusqlite::Connection;
use tempfile::tempdir;

use crate::bed::{GROUP, Replica, model, run, with};
use crate::disk::on_disk;
use crate::disk_contents::bodies;

async fn stop(replica: Replica) {
    drop(replica);
    run(&mut [], 1).await;
}

/// Flips a bit in the first copy of a text.
fn flip(file: &Path, text: &str) {
    let mut bytes = fs::read(file).unwrap();
    let found = bytes
        .windows(text.len())
        .position(|window| window == text.as_bytes());
    bytes[found.unwrap()] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// Oldest first.
fn history(replica: &Replica) -> Vec<Snapshot> {
    let steering = replica.0.steering();
    let Some(status) = steering.status(GROUP) else {
        return Vec::new();
    };
    let configs = status.history.iter().rev();
    configs
        .map(|config| steering.configuration(GROUP, config.id).unwrap())
        .collect()
}

fn has(snapshot: &Snapshot, text: &str) -> bool {
    let mut resources = snapshot.sets().flat_map(|(_, set)| set.iter());
    resources.any(|resource| String::from_utf8_lossy(&resource.body()).contains(text))
}

/// Three clusters and their endpoints change at random. Each version has a mark of its own, and one of them is damaged.
#[tokio::test(start_paused = true)]
async fn a_damaged_resource_costs_exactly_the_configurations_that_need_it() {
    for seed in 0..portolan_cases::count(80) as u64 {
        let mut random = fastrand::Rng::with_seed(seed);
        let directory = tempdir().unwrap();
        let replica = Replica::start(on_disk(&directory));
        let mut snapshot = model("a");
        let mut marks = Vec::new();
        for step in 0..12 {
            let name = format!("service-{}", random.u8(..3));
            let mark = format!("mark-{step:02}");
            let mut next = snapshot.edit();
            match random.u8(..7) {
                0 => {
                    next.remove(&CLUSTER, &name);
                    next.remove(&ENDPOINT, &name);
                }
                1..4 => drop(
                    next.upsert(fixture::static_cluster(&name).source(&mark).into())
                        .unwrap(),
                ),
                _ => drop(
                    next.upsert(fixture::endpoints(&*name, &mark).into())
                        .unwrap(),
                ),
            }
            snapshot = next.build();
            if has(&snapshot, &mark) {
                marks.push((mark, name));
            }
            replica.publish(&snapshot);
        }
        let before = history(&replica);
        stop(replica).await;
        let (mark, name) = random.choice(marks).unwrap();
        flip(&directory.path().join("db"), &mark);

        let mut expected = Vec::new();
        for config in before {
            let mut without_endpoints = config.edit();
            without_endpoints.remove(&ENDPOINT, &name);
            let without_endpoints = without_endpoints.build();
            let model_has_endpoints = snapshot.lookup(&ENDPOINT, &name).present().is_some();
            if !has(&config, &mark) {
                expected.push(config);
            } else if !has(&without_endpoints, &mark) && model_has_endpoints {
                expected.push(without_endpoints);
            }
        }
        // The second start must find no further damage.
        for is_repairing in [true, false] {
            let replica = Replica::start(on_disk(&directory));
            assert_eq!(
                replica.holds().contains(&HoldCause::StoreFailed),
                is_repairing,
                "seed {seed}"
            );
            assert!(
                replica.holds().contains(&HoldCause::StoreDamaged),
                "seed {seed}"
            );
            let found = history(&replica);
            assert_eq!(found.len(), expected.len(), "seed {seed}");
            for (found, expected) in found.iter().zip(&expected) {
                assert_eq!(bodies(found), bodies(expected), "seed {seed}");
            }
            stop(replica).await;
        }
    }
}

/// The file of a stopped process with a rolled-back group, and 60 groups of about a page each.
async fn many_groups() -> Vec<u8> {
    let directory = tempdir().unwrap();
    let replica = Replica::start(on_disk(&directory));
    for number in 0..60 {
        let mark = format!("mark-{number:02}{}", "x".repeat(3000));
        let snapshot = with(
            &Snapshot::empty(),
            [fixture::static_cluster("c").source(mark)],
        );
        let _ = replica.0.set(&format!("g{number}"), snapshot);
    }
    let good = replica.publish(&model("a"));
    replica.publish(&model("b"));
    let steering = replica.0.steering();
    steering
        .rollback(GROUP, good, Until::Released)
        .await
        .unwrap();
    stop(replica).await;
    fs::read(directory.path().join("db")).unwrap()
}

fn zero_page_with(bytes: &mut [u8], text: &str) {
    let found = bytes
        .windows(text.len())
        .position(|window| window == text.as_bytes());
    let start = found.unwrap() / 4096 * 4096;
    bytes[start..start + 4096].fill(0);
}

#[tokio::test(start_paused = true)]
async fn the_rows_between_two_damaged_pages_are_kept() {
    let mut bytes = many_groups().await;
    zero_page_with(&mut bytes, "mark-10");
    zero_page_with(&mut bytes, "mark-50");
    let directory = tempdir().unwrap();
    fs::write(directory.path().join("db"), bytes).unwrap();
    let replica = Replica::start(on_disk(&directory));
    let is_lost = |number: &usize| replica.0.get(&format!("g{number}")).is_none();
    assert_eq!(Vec::from_iter((0..60).filter(is_lost)), [10, 50]);
}

/// A limit for the size of files ends the repair at an exact write: with its signal like a kill, and without it like a full disk.
#[cfg_attr(not(unix), ignore = "needs a Unix shell")]
#[tokio::test(start_paused = true)]
async fn a_repair_that_is_killed_or_has_no_room_leaves_the_old_file_or_the_repaired_one() {
    use std::env;
    use std::process::{Command, Stdio};

    const NAME: &str = "disk_repair::a_repair_that_is_killed_or_has_no_room_leaves_the_old_file_or_the_repaired_one";
    const FILE: &str = "PORTOLAN_REPAIRED_FILE";
    if let Ok(file) = env::var(FILE) {
        return drop(DiskStore::open(file));
    }
    let mut bytes = many_groups().await;
    zero_page_with(&mut bytes, "mark-10");
    let blocks = bytes.len() / 512;
    let mut outcomes = std::collections::BTreeSet::new();
    for limit in [
        0,
        8,
        blocks / 4,
        blocks / 2,
        blocks - 64,
        blocks - 8,
        blocks,
        blocks * 2,
    ] {
        for (trap, can_copy) in [("", true), ("", false), ("trap '' XFSZ;", true)] {
            let directory = tempdir().unwrap();
            let file = directory.path().join("db");
            fs::write(&file, &bytes).unwrap();
            if !can_copy {
                // Otherwise the copy would always be the first write that reaches the limit.
                fs::create_dir(directory.path().join("db.damaged")).unwrap();
            }
            Command::new("sh")
                .arg("-c")
                .arg(format!(
                    r#"{trap} ulimit -c 0; ulimit -f {limit}; exec "$0" --exact {NAME}"#
                ))
                .arg(env::current_exe().unwrap())
                .env(FILE, &file)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
                .unwrap();

            let check = Connection::open(&file).unwrap().query_row(
                "PRAGMA integrity_check(1)",
                [],
                |row| row.get::<_, String>(0),
            );
            let is_repaired = check.is_ok_and(|result| result == "ok");
            assert!(
                is_repaired || fs::read(&file).unwrap() == bytes,
                "{limit} {trap}"
            );
            outcomes.insert(is_repaired);
            let replica = Replica::start(on_disk(&directory));
            assert_eq!(
                replica.0.steering().statuses().count(),
                60,
                "{limit} {trap}"
            );
            assert_eq!(replica.status().served, ConfigId::of(&model("a")));
            stop(replica).await;
        }
    }
    assert_eq!(outcomes.len(), 2);
}
