//! A restart decodes old configurations on demand. They must equal the published ones, whatever happens to the file meanwhile.

use std::path::Path;

use portolan_core::well_known::{CLUSTER, ROUTE};
use portolan_core::{Resource, Snapshot};
use portolan_steering::{ConfigId, HoldCause, Until};
use portolan_testkit::fixture;
use rusqlite::Connection;
use tempfile::tempdir;

use crate::bed::{GROUP, Replica, fleet, model, routes, run};
use crate::disk::on_disk;
use crate::disk_contents::{bodies, number, sidecar, stop};

/// Also lets the decisions settle. A pending one would keep a copy of the previous configuration, which the start decodes.
async fn publish(replica: &Replica, snapshot: &Snapshot) -> ConfigId {
    let id = replica.publish(snapshot);
    run(&mut [], 1).await;
    id
}

/// Stores a history of four configurations, which differ in all their virtual hosts.
async fn store_history(directory: &Path) -> Vec<Snapshot> {
    let replica = Replica::start(on_disk(directory));
    let published = Vec::from_iter((0..4).map(|revision| sidecar(revision, revision)));
    for snapshot in &published {
        publish(&replica, snapshot).await;
    }
    stop(replica).await;
    published
}

#[track_caller]
fn assert_history(replica: &Replica, expected: &[Snapshot]) {
    let ids = Vec::from_iter(replica.status().history.iter().rev().map(|past| past.id));
    assert_eq!(ids, Vec::from_iter(expected.iter().map(ConfigId::of)));
    for (id, expected) in ids.into_iter().zip(expected) {
        let found = replica.0.steering().configuration(GROUP, id).unwrap();
        assert_eq!(bodies(&found), bodies(expected));
    }
}

const HOSTS_OF_REVISION_1: &str = "instr(data, CAST('revision 1 ' AS BLOB))";

#[tokio::test(start_paused = true)]
async fn the_start_repairs_damage_in_a_configuration_that_it_does_not_decode() {
    let host = "instr(data, CAST('service-9 revision 1 ' AS BLOB))";
    let list = format!("instr(segments, (SELECT id FROM contents WHERE {host}))");
    for fault in [
        format!("UPDATE contents SET data = substr(data, 2) WHERE {host}"),
        format!("DELETE FROM contents WHERE {host}"),
        format!("UPDATE contents SET segments = substr(segments, 17) WHERE {list}"),
        format!("DELETE FROM contents WHERE {list}"),
    ] {
        let directory = tempdir().unwrap();
        let mut published = store_history(directory.path()).await;
        let file = Connection::open(directory.path().join("db")).unwrap();
        assert_eq!(file.execute(&fault, []).unwrap(), 1, "{fault}");
        drop(file);

        let replica = Replica::start(on_disk(&directory));
        let holds = replica.holds();
        assert!(holds.contains(&HoldCause::StoreDamaged), "{fault}");
        published.remove(1);
        assert_history(&replica, &published);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_right_after_a_restart_reaches_running_and_new_nodes() {
    let directory = tempdir().unwrap();
    let (replica, mut fleet) = fleet(on_disk(&directory), 3).await;
    for cluster in ["b", "c", "d"] {
        replica.publish(&model(cluster));
        run(&mut fleet, 10).await;
    }
    stop(replica).await;

    let replica = Replica::start(on_disk(&directory));
    let steering = replica.0.steering();
    let target = ConfigId::of(&model("b"));
    let rollback = steering.rollback(GROUP, target, Until::Released);
    rollback.await.unwrap();
    for envoy in &mut fleet {
        envoy.connect_to(&replica.0);
    }
    fleet.extend(replica.envoys(3..6));
    run(&mut fleet, 10).await;
    assert_eq!(routes(&fleet), "bbbbbb");
}

#[tokio::test(start_paused = true)]
async fn the_history_outlasts_a_second_process_that_sweeps_its_contents() {
    let directory = tempdir().unwrap();
    let mut published = store_history(directory.path()).await;
    let first = Replica::start(on_disk(&directory));

    let second = Replica::start(on_disk(&directory).with_history(1));
    let old_hosts = format!("SELECT count(*) FROM contents WHERE {HOSTS_OF_REVISION_1}");
    for revision in 100..300 {
        publish(&second, &sidecar(0, revision)).await;
        if number(&directory, &old_hosts) == 0 {
            break;
        }
    }
    assert_eq!(number(&directory, &old_hosts), 0);
    stop(second).await;

    // This write replaces the other process's log, so it must store the swept contents again.
    published.push(sidecar(4, 4));
    publish(&first, &published[4]).await;
    assert_history(&first, &published);
    stop(first).await;
    let third = Replica::start(on_disk(&directory));
    assert!(!third.holds().contains(&HoldCause::StoreDamaged));
    assert_history(&third, &published);
}

#[tokio::test(start_paused = true)]
async fn frequent_restarts_do_not_prevent_sweeps() {
    let directory = tempdir().unwrap();
    for revision in 1..60 {
        let replica = Replica::start(on_disk(&directory).with_history(2));
        publish(&replica, &sidecar(0, revision)).await;
        stop(replica).await;
    }
    let old_hosts = format!("SELECT count(*) FROM contents WHERE {HOSTS_OF_REVISION_1}");
    assert_eq!(number(&directory, &old_hosts), 0);
}

/// Restarts continue the log, some without reading the history. Resources are replaced, removed and added again.
#[tokio::test(start_paused = true)]
async fn random_histories_survive_restarts_whether_or_not_they_were_decoded() {
    const HISTORY: usize = 6;
    for seed in 0..portolan_cases::count(16) as u64 {
        let mut random = fastrand::Rng::with_seed(seed);
        let directory = tempdir().unwrap();
        let start = || Replica::start(on_disk(&directory).with_history(HISTORY));
        let mut replica = start();
        let mut snapshot = model("a");
        let mut expected = Vec::new();
        for _ in 0..40 {
            let name = format!("name-{}", random.u8(..3));
            let revision = random.usize(..4);
            let mut next = snapshot.edit();
            match random.u8(..6) {
                0 => next.remove(&ROUTE, &name),
                1 => next.remove(&CLUSTER, &name),
                2 => {
                    let cluster = fixture::static_cluster(&name).source(revision);
                    next.upsert(cluster.into()).unwrap()
                }
                kind => {
                    let source = sidecar(0, revision);
                    let body = source.lookup(&ROUTE, "r").present().unwrap().body();
                    let mut routes = Resource::builder(ROUTE, name, body);
                    if kind == 3 {
                        routes = routes.version(format!("own-{revision}"));
                    }
                    next.upsert(routes).unwrap()
                }
            };
            snapshot = next.build();
            let id = publish(&replica, &snapshot).await;
            expected.retain(|earlier| ConfigId::of(earlier) != id);
            expected.push(snapshot.clone());
            expected.drain(..expected.len().saturating_sub(HISTORY));
            if random.u8(..4) == 0 {
                stop(replica).await;
                replica = start();
            }
            if random.u8(..10) == 0 {
                assert_history(&replica, &expected);
            }
        }
        stop(replica).await;
        assert_history(&start(), &expected);
    }
}
