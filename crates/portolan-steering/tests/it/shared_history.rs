//! Replicas that share their decisions, and whose sources differ.

use std::path::Path;

use portolan_steering::{ConfigId, DecisionStore, EventKind, HoldCause, Revision, Until};
use portolan_testkit::fixture;

use crate::bed::{Envoy, GROUP, Replica, fleet, model, routes, run, with};
use crate::disk::open;
use crate::remote::{Link, Remote};
use crate::rollout::in_steps;

fn start(store: &Remote, cluster: &str) -> Replica {
    let replica = Replica::start(in_steps().with_decisions(store.clone()));
    replica.publish(&model(cluster));
    replica
}

/// The first replica has all nodes, and has rolled out `b` and `c`. The second one still has `a`, and has its own link to the store.
async fn with_stuck_replica(link: &Remote) -> ([Replica; 2], Vec<Envoy>) {
    let stuck = start(link, "a");
    let (first, mut nodes) = fleet(in_steps().with_decisions(link.with_own_link()), 4).await;
    for cluster in ["b", "c"] {
        first.publish(&model(cluster));
        run(&mut nodes, 15).await;
    }
    assert_eq!(routes(&nodes), "cccc");
    ([first, stuck], nodes)
}

#[tokio::test(start_paused = true)]
async fn only_a_revert_or_a_release_returns_to_a_model_that_the_group_has_left() {
    let store = Remote::default();
    let ([first, stuck], mut nodes) = with_stuck_replica(&store).await;
    let revision = store.list("").await.unwrap().0;
    stuck.publish(&model("b"));
    let fresh = start(&store, "a");
    run(&mut nodes, 30).await;
    assert_eq!(store.list("").await.unwrap().0, revision);
    for lagging in [&stuck, &fresh] {
        assert_eq!(lagging.holds(), [HoldCause::ReplicasDiffer]);
    }

    first.publish(&model("b"));
    run(&mut nodes, 15).await;
    assert_eq!(routes(&nodes), "bbbb");
    fresh.0.steering().release(GROUP).await.unwrap();
    for node in &mut nodes {
        node.connect_to(&fresh.0);
    }
    run(&mut nodes, 15).await;
    assert_eq!(routes(&nodes), "aaaa");
}

#[tokio::test(start_paused = true)]
async fn a_late_model_does_not_end_a_rollback_that_lasts_until_the_model_changes() {
    let ([first, stuck], mut nodes) = with_stuck_replica(&Remote::default()).await;
    let to = stuck.status().model;
    first
        .0
        .steering()
        .rollback(GROUP, to, Until::ModelChanges)
        .await
        .unwrap();
    stuck.publish(&model("b"));
    run(&mut nodes, 5).await;
    assert_eq!(
        stuck.holds(),
        [HoldCause::Rollback, HoldCause::ReplicasDiffer]
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_moves_to_a_replica_without_the_store_keeps_its_configuration() {
    let link = Remote::default();
    let ([first, cut], mut nodes) = with_stuck_replica(&link).await;
    link.set(Link::Fails);
    first.publish(&model("d"));
    run(&mut nodes, 15).await;
    for node in &mut nodes {
        node.connect_to(&cut.0);
    }
    run(&mut nodes, 5).await;
    assert_eq!(routes(&nodes), "dddd");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_that_has_waited_for_the_store_is_dropped_after_a_release() {
    for is_of_fleet in [false, true] {
        let link = Remote::default();
        let ([first, cut], mut nodes) = with_stuck_replica(&link).await;
        link.set(Link::Fails);
        let to = ConfigId::of(&model("b"));
        let before_c = Revision::Time(first.status().history[0].since);
        for (replica, is_stored) in [(&first, true), (&cut, false)] {
            let steering = replica.0.steering();
            let result = if is_of_fleet {
                steering.rollback_fleet(before_c.clone()).await.map(drop)
            } else {
                steering.rollback(GROUP, to, Until::Released).await
            };
            assert_eq!(result.is_ok(), is_stored);
            run(&mut nodes, 3).await;
            assert_eq!(replica.status().served, to);
        }
        first.publish(&model("d"));
        if is_of_fleet {
            first.0.steering().release_fleet().await.unwrap();
        } else {
            first.0.steering().release(GROUP).await.unwrap();
        }
        run(&mut nodes, 15).await;

        link.set(Link::Works);
        run(&mut nodes, 5).await;
        assert_eq!(routes(&nodes), "dddd");
        assert!(
            first
                .events()
                .ends_with(&[EventKind::RolloutCompleted, EventKind::Other])
        );
        assert!(cut.status().events[0].text.contains("was dropped"));
        assert!(cut.0.steering().fleet_status().rollback.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_that_an_earlier_release_has_written_gets_its_history_with_the_next_model() {
    let store = Remote::default();
    let ([first, _stuck], mut nodes) = with_stuck_replica(&store).await;
    let read = async || {
        let (revision, bytes) = store.get("decisions/edge").await.unwrap().unwrap();
        (
            revision,
            serde_json::from_slice::<serde_json::Value>(&bytes).unwrap(),
        )
    };
    let (revision, mut record) = read().await;
    record.as_object_mut().unwrap().remove("checksum").unwrap();
    record["decisions"]
        .as_object_mut()
        .unwrap()
        .remove("history")
        .unwrap();
    store
        .swap("decisions/edge", revision, Some(record.to_string().into()))
        .await
        .unwrap();
    run(&mut nodes, 5).await;
    // The earlier release would drop the history again, and so on.
    assert!(read().await.1["decisions"]["history"].is_null());

    first.publish(&model("d"));
    run(&mut nodes, 15).await;
    let fresh = start(&store, "c");
    run(&mut nodes, 2).await;
    assert_eq!(fresh.holds(), [HoldCause::ReplicasDiffer]);
}

#[tokio::test(start_paused = true)]
async fn the_history_does_not_fill_the_store_and_idle_replicas_write_nothing() {
    let store = Remote::default();
    let replicas = [(); 2].map(|()| start(&store, "a"));
    let mut sizes = Vec::new();
    for change in 1..=160 {
        for replica in &replicas {
            replica.publish(&model(&format!("c{change:03}")));
        }
        replicas[change % 2]
            .0
            .steering()
            .complete_rollout(GROUP)
            .await
            .unwrap();
        run(&mut [], 1).await;
        let mut size = 0;
        for (key, _) in store.list("").await.unwrap().1 {
            size += store.get(&key).await.unwrap().unwrap_or_default().1.len();
        }
        sizes.push(size);
    }
    let [early, late] = [70..80, 150..160].map(|range| *sizes[range].iter().max().unwrap());
    assert!(late < early + 1000, "{sizes:?}");
    run(&mut [], 20).await;
    let revision = store.list("").await.unwrap().0;
    run(&mut [], 600).await;
    assert_eq!(store.list("").await.unwrap().0, revision);
}

#[tokio::test(start_paused = true)]
async fn a_group_of_other_replicas_is_listed_until_a_day_after_its_last_node() {
    let store = Remote::default();
    let (_replicas, mut nodes) = with_stuck_replica(&store).await;
    let fresh = Replica::start(in_steps().with_decisions(store));
    let has_had = |cluster| {
        let groups = fresh
            .0
            .steering()
            .recorded_groups(ConfigId::of(&model(cluster)));
        Some(groups?.first()?.has_had_model)
    };
    assert_eq!(has_had("b"), None);
    for expected in [[Some(true), Some(false)], [None, None]] {
        for _ in 0..26 {
            tokio::time::advance(std::time::Duration::from_hours(1)).await;
            run(&mut [], 2).await;
        }
        assert_eq!([has_had("b"), has_had("x")], expected);
        nodes.clear();
    }
}

async fn start_with_disk(store: &Remote, directory: &Path, cluster: &str) -> Replica {
    // The tasks of the previous process must end first.
    run(&mut [], 1).await;
    let steering = in_steps().with_disk(open(directory.join("db")));
    let replica = Replica::start(steering.with_decisions(store.clone()));
    replica.publish(&model(cluster));
    run(&mut [], 2).await;
    replica
}

/// A publication waits for the disk, and so for the writes before it.
fn stop(replica: Replica, cluster: &str) {
    replica.publish(&with(
        &model(cluster),
        [fixture::endpoints(cluster, "last")],
    ));
    drop(replica);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_was_read_during_an_outage_rolls_out_after_a_restart() {
    for restarts_in_outage in 0..2 {
        let disk = tempfile::tempdir().unwrap();
        let store = Remote::default();
        let replica = start_with_disk(&store, disk.path(), "a").await;
        store.set(Link::Fails);
        stop(replica, "b");
        for _ in 0..restarts_in_outage {
            stop(start_with_disk(&store, disk.path(), "b").await, "b");
        }
        let replica = start_with_disk(&store.with_own_link(), disk.path(), "b").await;
        let mut nodes = replica.envoys(0..4);
        run(&mut nodes, 15).await;
        assert_eq!(routes(&nodes), "bbbb");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_replica_brings_its_change_to_an_old_backup_of_the_store() {
    let disk = tempfile::tempdir().unwrap();
    let store = Remote::default();
    let replica = start_with_disk(&store, disk.path(), "a").await;
    let backup = Remote::default();
    for (key, _) in store.list("").await.unwrap().1 {
        let (_, value) = store.get(&key).await.unwrap().unwrap();
        backup.swap(&key, 0, Some(value)).await.unwrap();
    }
    let changed = replica.publish(&model("b"));
    replica.0.steering().complete_rollout(GROUP).await.unwrap();
    stop(replica, "b");

    let replica = start_with_disk(&backup, disk.path(), "b").await;
    let other = start(&backup, "a");
    run(&mut [], 2).await;
    assert_eq!(
        [replica.status().served, other.status().served],
        [changed; 2]
    );
}
