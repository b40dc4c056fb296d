//! The last known good snapshot with steering: after a restart, and for new groups.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::path::Path;
use std::time::Duration;

use portolan::prelude::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::steering::{DiskStore, MemoryStore, Steering};
use portolan::tracked::{Reader, Table, Tables, Tracked};
use portolan::translator::NoSuchGroup;
use portolan_harness::Delta;
use tempfile::{TempDir, tempdir};
use tokio::time::{sleep, timeout};

enum Model {
    Clusters(u8),
    Error,
    Deleted,
}

type Plane = ControlPlane<Model, String>;

fn add_clusters(count: u8, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    for number in 0..count {
        out.add(&build::static_cluster(
            format!("c{number}"),
            ["127.0.0.1:1".parse()?],
        ))?;
    }
    Ok(())
}

fn translate(model: &Model, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    match model {
        Model::Clusters(count) => add_clusters(*count, out),
        Model::Error => Err("a source has not loaded".into()),
        Model::Deleted => Err(NoSuchGroup.into()),
    }
}

/// Runs one process on the store. Dropping its runtime finishes all writes.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn process<T>(directory: &Path, run: impl AsyncFnOnce(Plane) -> T) -> T {
    let disk = DiskStore::open(directory.join("state.db")).unwrap();
    let steering = Steering::builder().with_disk(disk.with_write_wait(Duration::from_mins(1)));
    let builder = ControlPlane::builder(NodeId::default(), translate);
    run(builder.with_steering(steering).start()).await
}

/// The number of clusters that a new proxy receives. The group lingers afterwards.
async fn received<M>(plane: &ControlPlane<M, String>, id: &str) -> Option<usize> {
    let mut client = Delta::open(plane.xds().ads(), id, &[CLUSTER])
        .await
        .unwrap();
    let response = timeout(Duration::from_secs(10), client.accept()).await;
    Some(response.ok()?.unwrap().resources.len())
}

fn store_with_three_changes() -> TempDir {
    let directory = tempdir().unwrap();
    process(directory.path(), async |plane| {
        for count in 1..=3 {
            plane.publish(Model::Clusters(count)).await.unwrap();
            assert_eq!(received(&plane, "edge").await, Some(count.into()));
        }
    });
    directory
}

fn stored(directory: &TempDir) -> Option<usize> {
    process(directory.path(), async |plane| {
        received(&plane, "edge").await
    })
}

#[test]
fn only_a_registered_group_stays_stored_and_served_after_a_translator_error() {
    for (is_registered, expected) in [(true, Some(3)), (false, None)] {
        let directory = store_with_three_changes();
        process(directory.path(), async |plane| {
            if is_registered {
                plane.publisher().serve_group(&"edge".to_owned());
            }
            let _ = plane.publish(Model::Error).await;
            assert_eq!(received(&plane, "edge").await, expected);
        });
        assert_eq!(stored(&directory), expected);
    }
}

#[test]
fn the_history_returns_with_the_first_snapshot_after_a_translator_error() {
    let directory = store_with_three_changes();
    process(directory.path(), async |plane| {
        for _ in 0..2 {
            let _ = plane.publish(Model::Error).await;
            assert_eq!(received(&plane, "edge").await, None);
        }
        plane.publish(Model::Clusters(3)).await.unwrap();
        assert_eq!(received(&plane, "edge").await, Some(3));
    });
    process(directory.path(), async |plane| {
        let status = plane.steering().unwrap().status("edge").unwrap();
        assert_eq!(status.history.len(), 3);
    });
}

#[test]
fn releasing_or_deleting_a_failing_registered_group_ends_it() {
    for is_released in [true, false] {
        let directory = store_with_three_changes();
        process(directory.path(), async |plane| {
            let edge = "edge".to_owned();
            plane.publisher().serve_group(&edge);
            plane.publish(Model::Error).await.unwrap_err();
            assert_eq!(received(&plane, "edge").await, Some(3));
            if is_released {
                plane.publisher().release_group(&edge);
                plane.publisher().flush().await.unwrap();
            } else {
                plane.publish(Model::Deleted).await.unwrap();
                // A later error must not revive the group.
                plane.publish(Model::Error).await.unwrap_err();
            }
            assert_eq!(received(&plane, "edge").await, None);
        });
        assert_eq!(stored(&directory), None);
    }
}

#[test]
fn a_pod_that_returns_during_a_denial_gets_the_last_accepted_model() {
    let directory = tempdir().unwrap();
    process(directory.path(), async |plane| {
        plane.publisher().serve_group(&"peer".to_owned());
        plane.publish(Model::Clusters(1)).await.unwrap();
        assert_eq!(received(&plane, "edge").await, Some(1));
        sleep(Duration::from_secs(61)).await;
        plane.publish(Model::Clusters(2)).await.unwrap();
        plane.publish(Model::Clusters(0)).await.unwrap_err();
        assert_eq!(received(&plane, "edge").await, Some(2));
    });
    assert_eq!(stored(&directory), Some(2));
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_shared_decisions_starts_no_group_from_an_older_model() {
    let steering = Steering::builder().with_decisions(MemoryStore::default());
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_steering(steering)
        .start();
    plane.publisher().serve_group(&"registered".to_owned());
    plane.publish(Model::Clusters(2)).await.unwrap();
    plane.publish(Model::Clusters(0)).await.unwrap_err();
    assert_eq!(received(&plane, "registered").await, Some(2));
    assert_eq!(received(&plane, "new").await, Some(0));
}

#[tokio::test(start_paused = true)]
async fn with_a_tracked_translator_an_idle_group_is_protected_only_if_registered() {
    const COUNTS: Table<u8> = Table::new("counts");
    let group = |_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        add_clusters(*model.get(COUNTS, "").unwrap(), out)
    };
    let plane = ControlPlane::builder(NodeId::default(), Tracked::new(group)).start();
    plane.publisher().serve_group(&"registered".to_owned());
    for count in [2, 0] {
        let edit = plane.edit(|model: &mut Tables| model.insert(COUNTS, "", count));
        assert_eq!(edit.await.is_ok(), count > 0);
    }
    assert_eq!(received(&plane, "registered").await, Some(2));
    assert_eq!(received(&plane, "new").await, Some(0));
}
