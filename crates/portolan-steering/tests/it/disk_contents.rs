//! The groups of a disk store share their equal resources and virtual hosts.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE, SECRET};
use portolan_core::{Resource, Snapshot, SnapshotWriter};
use portolan_steering::{HoldCause, Steering};
use portolan_testkit::fixture;
use rusqlite::Connection;
use tempfile::tempdir;

use crate::bed::{Replica, run, with};
use crate::disk::{on_disk, open};

/// A sidecar with 30 services from `first` on: a cluster, endpoints and a virtual host for each.
pub(crate) fn sidecar(first: usize, revision: usize) -> Snapshot {
    let mut snapshot = Snapshot::builder();
    let mut routes = b"\x0a\x01r".to_vec();
    for service in (first..first + 30).map(|number| format!("service-{number}")) {
        snapshot.insert(fixture::cluster(&*service).into()).unwrap();
        let endpoints = fixture::endpoints(&*service, "x".repeat(300));
        snapshot.insert(endpoints.into()).unwrap();
        let host = format!("{:-<100}", format!("{service} revision {revision} "));
        routes.extend([0x12, 102, 0x0a, 100]);
        routes.extend(host.bytes());
    }
    snapshot
        .insert(Resource::builder(ROUTE, "r", routes))
        .unwrap();
    snapshot.build()
}

fn publish(replica: &Replica, group: &str, snapshot: &Snapshot) {
    let _ = replica.0.set(&group.to_owned(), snapshot.clone());
    assert_eq!(replica.0.steering().status(group).unwrap().errors, [""; 0]);
}

pub(crate) async fn stop(replica: Replica) {
    drop(replica);
    run(&mut [], 1).await;
}

pub(crate) fn number(directory: impl AsRef<Path>, query: &str) -> i64 {
    let connection = Connection::open(directory.as_ref().join("db")).unwrap();
    connection.query_row(query, [], |row| row.get(0)).unwrap()
}

fn assert_restored(replica: &Replica, group: &str, expected: &Snapshot) {
    let restored = replica.0.get(&group.to_owned());
    assert!(
        restored.is_some_and(|restored| bodies(&restored) == bodies(expected)),
        "{group}"
    );
}

pub(crate) fn bodies(snapshot: &Snapshot) -> Vec<(String, Vec<u8>)> {
    let resources = snapshot.sets().flat_map(|(_, set)| set.iter());
    let content = |resource: &Resource| (format!("{resource:?}"), resource.body().to_vec());
    resources.map(content).collect()
}

#[tokio::test(start_paused = true)]
async fn equal_resources_and_hosts_are_stored_once() {
    let directory = tempdir().unwrap();
    let replica = Replica::start(on_disk(&directory));
    for first in 0..40 {
        publish(&replica, &format!("g{first}"), &sidecar(first, 0));
    }
    stop(replica).await;
    let (services, routes, name_of_routes) = (69, 40, 1);
    assert_eq!(
        number(&directory, "SELECT count(*) FROM contents"),
        3 * services + routes + name_of_routes
    );

    let replica = Replica::start(on_disk(&directory));
    assert!(!replica.holds().contains(&HoldCause::StoreDamaged));
    for first in 0..40 {
        assert_restored(&replica, &format!("g{first}"), &sidecar(first, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn restored_route_configurations_and_empty_types_equal_the_published_ones() {
    let directory = tempdir().unwrap();
    let replica = Replica::start(on_disk(&directory));
    let routes = sidecar(0, 0).lookup(&ROUTE, "r").present().unwrap().body();
    let routes = Resource::builder(ROUTE, "r", routes);
    let mut published = Vec::new();
    for routes in [
        routes.clone(),
        routes.clone().version("0".repeat(32)),
        routes.clone().alias("other"),
        routes.ttl(Duration::from_mins(1)).on_demand(true),
    ] {
        let mut snapshot = Snapshot::builder();
        snapshot.insert(routes).unwrap();
        if published.len() % 2 == 1 {
            snapshot.cover_only([CLUSTER]);
        }
        let snapshot = snapshot.build();
        publish(&replica, &format!("g{}", published.len()), &snapshot);
        published.push(snapshot);
    }
    stop(replica).await;

    let replica = Replica::start(on_disk(&directory));
    for (number, snapshot) in published.iter().enumerate() {
        let restored = replica.0.get(&format!("g{number}")).unwrap();
        assert_eq!(bodies(&restored), bodies(snapshot));
        for url in [ROUTE, CLUSTER, LISTENER] {
            let version = |snapshot: &Snapshot| Some(snapshot.set(&url)?.version().clone());
            assert_eq!(version(&restored), version(snapshot), "{number} {url}");
        }
    }
    // Each write replaces the index, so it must not have the URLs of the empty types.
    let with_urls = "SELECT count(*) FROM archives WHERE instr(data, CAST('v3.Listener' AS BLOB))";
    assert_eq!(number(&directory, with_urls), 0);
}

#[tokio::test(start_paused = true)]
async fn a_continued_log_follows_the_setting_for_secrets_of_the_new_process() {
    let start = |directory: &Path, stores_secrets| {
        let mut steering = on_disk(directory);
        if stores_secrets {
            steering = steering.with_stored_secrets();
        }
        Replica::start(steering)
    };
    for stores_secrets in [false, true] {
        let directory = tempdir().unwrap();
        let replica = start(directory.path(), !stores_secrets);
        publish(&replica, "g", &sidecar(0, 0));
        stop(replica).await;

        let replica = start(directory.path(), stores_secrets);
        publish(&replica, "g", &with(&sidecar(0, 0), [fixture::secret("s")]));
        stop(replica).await;

        let restored = start(directory.path(), true).0.get(&"g".to_owned());
        assert_eq!(restored.unwrap().set(&SECRET).is_some(), stores_secrets);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_content_costs_only_the_groups_that_have_it() {
    // `service-0 ` is in a virtual host of `first`, and in no other resource.
    let host = "instr(data, CAST('service-0 revision' AS BLOB))";
    let faults = [
        format!(
            "UPDATE contents SET data = unhex(replace(hex(data), hex('revision'), hex('REVISION'))) WHERE {host}"
        ),
        format!("UPDATE contents SET data = 7 WHERE {host}"),
        format!("UPDATE contents SET id = randomblob(16) WHERE {host}"),
        format!("DELETE FROM contents WHERE {host}"),
        format!(
            "UPDATE contents SET segments = substr(segments, 17) WHERE instr(segments, (SELECT id FROM contents WHERE {host}))"
        ),
        // A restart takes the version of a route configuration as the hash of its body.
        format!(
            "UPDATE contents SET data = unhex(replace(hex(data), '0A0172', '0A0173')) WHERE instr(segments, (SELECT id FROM contents WHERE {host}))"
        ),
        "UPDATE logs SET data = substr(data, 2) WHERE name = 'first'".to_owned(),
    ];
    for fault in faults {
        let directory = tempdir().unwrap();
        let file = directory.path().join("db");
        let replica = Replica::start(on_disk(&directory));
        publish(&replica, "first", &sidecar(0, 0));
        publish(&replica, "second", &sidecar(1, 0));
        stop(replica).await;

        // The second store is open before the damage, so its restore must notice what its check could not.
        let checked_before = open(&file);
        let changed = Connection::open(&file)
            .unwrap()
            .execute(&fault, [])
            .unwrap();
        assert_eq!(changed, 1, "{fault}");
        let replica = Replica::start(Steering::builder().with_disk(checked_before));
        assert!(replica.0.get(&"first".to_owned()).is_none(), "{fault}");
        stop(replica).await;

        let replica = Replica::start(on_disk(&directory));
        assert!(
            replica.holds().contains(&HoldCause::StoreDamaged),
            "{fault}"
        );
        assert!(replica.0.get(&"first".to_owned()).is_none(), "{fault}");
        assert_restored(&replica, "second", &sidecar(1, 0));
        publish(&replica, "first", &sidecar(0, 0));
        stop(replica).await;
        assert_restored(
            &Replica::start(on_disk(&directory)),
            "first",
            &sidecar(0, 0),
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_stays_in_the_log_of_its_group() {
    let directory = tempdir().unwrap();
    let replica = Replica::start(on_disk(&directory).with_stored_secrets());
    let key = fixture::runtime("r").service("-----BEGIN PRIVATE KEY-----hunter2");
    let snapshot = with(&Snapshot::empty(), [fixture::secret("s"), key]);
    publish(&replica, "g", &snapshot);
    stop(replica).await;
    assert_eq!(number(&directory, "SELECT count(*) FROM contents"), 0);
    let restored = Replica::start(on_disk(&directory)).0.get(&"g".to_owned());
    assert!(restored.unwrap().set(&SECRET).unwrap().contains("s"));
}

#[tokio::test(start_paused = true)]
async fn a_restart_continues_the_log_until_it_has_no_room() {
    let directory = tempdir().unwrap();
    let mut lengths = Vec::new();
    for revision in 0..40 {
        let replica = Replica::start(on_disk(&directory).with_history(2));
        if revision > 0 {
            assert_restored(&replica, "g", &sidecar(revision - 1, revision - 1));
        }
        publish(&replica, "g", &sidecar(revision, revision));
        // Another process must not delete the group.
        let users = "SELECT count(*) FROM users WHERE name = 'g'";
        assert_eq!(number(&directory, users), 1);
        stop(replica).await;
        lengths.push(number(&directory, "SELECT count(*) FROM logs"));
    }
    assert_eq!(lengths[..3], [1, 2, 3]);
    assert!(lengths[3..].contains(&1), "{lengths:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restart_without_stored_secrets_removes_them_from_the_log() {
    let directory = tempdir().unwrap();
    let key = fixture::runtime("r").service("-----BEGIN PRIVATE KEY-----hunter2");
    let snapshot = with(&sidecar(0, 0), [key]);
    let with_key = "SELECT count(*) FROM logs WHERE instr(data, CAST('hunter2' AS BLOB))";
    let replica = Replica::start(on_disk(&directory).with_stored_secrets());
    publish(&replica, "g", &snapshot);
    stop(replica).await;
    assert_eq!(number(&directory, with_key), 1);

    let replica = Replica::start(on_disk(&directory));
    publish(&replica, "g", &with(&snapshot, [fixture::cluster("new")]));
    stop(replica).await;
    assert_eq!(number(&directory, with_key), 0);
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_frees_the_contents_of_a_cleared_group() {
    let directory = tempdir().unwrap();
    let disk = open(directory.path().join("db")).with_max_size(400_000);
    let replica = Replica::start(Steering::builder().with_disk(disk.unwrap()));
    let large = |name| {
        with(
            &Snapshot::empty(),
            [fixture::endpoints(name, "x".repeat(250_000))],
        )
    };
    publish(&replica, "old", &large("old"));
    // This write sweeps, so no sweep is due until the file has grown as much again.
    publish(
        &replica,
        "small",
        &with(&Snapshot::empty(), [fixture::cluster("c")]),
    );
    replica.0.clear(&"old".to_owned());

    let _ = replica.0.set(&"new".to_owned(), large("new"));
    let errors = || replica.0.steering().status("new").unwrap().errors;
    assert!(errors()[0].contains("disk is full"));
    run(&mut [], 3).await;
    assert_eq!(errors(), [""; 0]);
    assert_restored(&Replica::start(on_disk(&directory)), "new", &large("new"));
}

/// Two processes publish, return to old contents, clear groups and restart. Each of them sweeps contents that the other remembers.
#[tokio::test(start_paused = true)]
async fn sweeps_keep_each_content_in_use() {
    for seed in 0..portolan_cases::count(8) as u64 {
        let mut random = fastrand::Rng::with_seed(seed);
        let directory = tempdir().unwrap();
        let start = || {
            let disk = open(directory.path().join("db")).with_max_size(1 << 20);
            Replica::start(Steering::builder().with_history(2).with_disk(disk.unwrap()))
        };
        let mut processes = [start(), start()];
        let mut expected = BTreeMap::new();
        let mut process = 0;
        for step in 0..400 {
            if random.u8(..8) == 0 {
                process = 1 - process;
            }
            let group = format!("g{process}-{}", random.u8(..2));
            match random.u8(..40) {
                0 => {
                    stop(std::mem::replace(&mut processes[process], start())).await;
                }
                1 => {
                    processes[process].0.clear(&group);
                    expected.remove(&group);
                }
                _ => {
                    let revision = if random.bool() {
                        step
                    } else {
                        random.usize(..3)
                    };
                    let snapshot = sidecar(random.usize(..3), revision);
                    publish(&processes[process], &group, &snapshot);
                    expected.insert(group, snapshot);
                }
            }
            if step % 20 == 19 {
                let reader = start();
                assert!(
                    !reader.holds().contains(&HoldCause::StoreDamaged),
                    "seed {seed}, step {step}"
                );
                for (group, snapshot) in &expected {
                    assert_restored(&reader, group, snapshot);
                }
                stop(reader).await;
            }
        }
    }
}
