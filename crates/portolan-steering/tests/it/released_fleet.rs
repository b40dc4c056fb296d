//! The decisions that span groups open whole, as commit `4790b30b` stored them. `tests/format-1/README.md` describes the files.

use std::fs;
use std::time::Duration;

use portolan_core::Snapshot;
use portolan_steering::{EventKind, Revision, RolloutPlan, Steering, SteeringBuilder, Step};
use portolan_testkit::fixture;
use tempfile::{TempDir, tempdir};

use crate::bed::with;
use crate::disk::open;
use crate::mesh::{BAD, Mesh, own};
use crate::released::{data, load_decisions};
use crate::remote::Remote;

const NODES: usize = 6;

fn settings(case: &str) -> SteeringBuilder {
    let first = Step::label("canary", "true").with_soak_time(Duration::from_mins(1));
    match case {
        "rolling" | "failed" => Steering::builder().with_rollout(RolloutPlan::new([first])),
        _ => Steering::builder().with_quarantine(),
    }
}

/// The last model of the case. The one before it was `own(group, 1)`.
fn model(case: &str, group: &str) -> Snapshot {
    match case {
        "failed" => own(group, BAD),
        "quarantined" => with(&own(group, 2), [fixture::static_cluster("x").bad()]),
        _ => own(group, 2),
    }
}

/// Starts both replicas on copies of their disks and of the decision store, and connects new nodes.
async fn upgraded(case: &'static str) -> (Mesh, TempDir) {
    let (directory, store) = (tempdir().unwrap(), Remote::default());
    load_decisions(&store, &format!("fleet/{case}.txt")).await;
    let path = directory.path().to_owned();
    let on_disk = move |replica| {
        let file = path.join(format!("{replica}.db"));
        let stored = fs::read(data(&format!("fleet/{case}-{replica}.db"))).unwrap();
        fs::write(&file, stored).unwrap();
        settings(case).with_disk(open(file))
    };
    let mut mesh = Mesh::resume(store, on_disk, move |group| model(case, group), NODES).await;
    mesh.run(10).await;
    for node in 0..NODES {
        let status = mesh.status(node);
        assert_eq!(status.errors, [""; 0]);
        assert_eq!(status.history.len(), 2, "{status:?}");
    }
    assert_eq!(mesh.nacking(), [0; 0]);
    (mesh, directory)
}

#[tokio::test(start_paused = true)]
async fn a_stored_shared_rollout_continues_in_its_step() {
    let (mut mesh, _directory) = upgraded("rolling").await;
    assert_eq!(mesh.revisions(), "222111");
    let [rollout] = &mesh.steering(0).fleet_status().rollouts[..] else {
        panic!("{:?}", mesh.steering(0).fleet_status());
    };
    assert_eq!(rollout.step, 1);
    assert_eq!(rollout.id.to_string(), "6810eeaea345b452");
    mesh.run(120).await;
    assert_eq!(mesh.revisions(), "222222");
}

#[tokio::test(start_paused = true)]
async fn a_stored_failure_of_a_shared_rollout_keeps_all_groups_rolled_back() {
    let (mut mesh, _directory) = upgraded("failed").await;
    assert_eq!(mesh.revisions(), "111111");
    for node in 0..NODES {
        let reason = mesh.status(node).rollback.unwrap().reason;
        assert!(reason.contains("step 1: 3 nodes NACKed"), "{reason}");
    }
    mesh.publish(|group| own(group, 3));
    mesh.run(120).await;
    assert_eq!(mesh.revisions(), "333333");
}

#[tokio::test(start_paused = true)]
async fn a_stored_rollback_of_the_fleet_holds_all_groups_but_the_released_one() {
    let (mut mesh, _directory) = upgraded("rolled-back").await;
    assert_eq!(mesh.revisions(), "211111");
    let status = mesh.steering(1).fleet_status();
    assert_eq!(status.rollback.unwrap().to, Revision::Label("v1".into()));
    assert_eq!(status.events[0].kind, EventKind::RolledBack);
    mesh.steering(1).release_fleet().await.unwrap();
    mesh.run(5).await;
    assert_eq!(mesh.revisions(), "222222");
}

#[tokio::test(start_paused = true)]
async fn a_stored_shared_quarantine_withholds_the_resource_from_all_groups() {
    let (mesh, _directory) = upgraded("quarantined").await;
    assert_eq!(mesh.revisions(), "222222");
    for node in 0..NODES {
        let quarantine = mesh.status(node).quarantine;
        assert_eq!(Vec::from_iter(quarantine.iter().map(|it| &*it.name)), ["x"]);
    }
}
