use std::assert_matches;

use portolan_core::Snapshot;
use portolan_steering::{Steering, SteeringBuilder, SteeringError};
use portolan_testkit::fixture;

use crate::bed::with;
use crate::mesh::{Mesh, own};

fn quarantining(_replica: usize) -> SteeringBuilder {
    Steering::builder().with_quarantine()
}

/// Revision 2, with an invalid cluster `x` in this version, and a valid cluster `y`.
fn with_bad(group: &str, version: u32) -> Snapshot {
    let bad = fixture::static_cluster("x").revision(version).bad();
    with(&own(group, 2), [bad, fixture::static_cluster("y")])
}

fn quarantined(mesh: &Mesh) -> Vec<usize> {
    let nodes = 0..mesh.nodes.len();
    nodes
        .filter(|node| !mesh.status(*node).quarantine.is_empty())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn nodes_of_three_groups_on_two_replicas_are_a_quorum_for_the_same_content_only() {
    let mut mesh = Mesh::start(quarantining, 12).await;
    // Two other tenants have a cluster with the same name: an invalid one, and a valid one.
    mesh.publish(|group| match group {
        "g0" | "g1" | "g2" => with_bad(group, 1),
        "g3" => with_bad(group, 2),
        _ => with(&own(group, 2), [fixture::static_cluster("x")]),
    });
    mesh.run(10).await;
    assert_eq!(quarantined(&mesh), [0, 1, 2]);
    assert_eq!(mesh.status(1).quarantine[0].nacked_by, ["n0", "n1", "n2"]);
    let has = |node: usize, cluster| {
        mesh.nodes[node]
            .envoy
            .client
            .clusters()
            .contains_key(cluster)
    };
    assert!(has(0, "y") && !has(0, "x") && has(4, "x"));
}

#[tokio::test(start_paused = true)]
async fn nodes_of_other_groups_cannot_quarantine_a_resource_that_a_node_of_the_group_acks() {
    let mut mesh = Mesh::start(quarantining, 3).await;
    mesh.add("tenant", 0);
    mesh.add("tenant", 0);
    mesh.add("other", 1);
    for node in &mut mesh.nodes[..4] {
        node.envoy
            .client
            .reject_when(|resource| resource.name().as_str() == "x");
    }
    mesh.run(1).await;
    mesh.publish(|group| with(&own(group, 1), [fixture::static_cluster("x")]));
    mesh.run(10).await;
    assert_eq!(quarantined(&mesh), [0, 1, 2]);

    // The cause was local, and is repaired.
    mesh.nodes
        .iter_mut()
        .for_each(|node| node.envoy.client.reject_when(|_| false));
    mesh.steering(1).release_fleet_quarantine().await.unwrap();
    mesh.run(5).await;
    assert!(
        mesh.nodes[..3]
            .iter()
            .all(|node| node.envoy.client.clusters().contains_key("x"))
    );
    let again = mesh.steering(0).release_fleet_quarantine().await;
    assert_matches!(again, Err(SteeringError::NothingToRelease));
}

#[tokio::test(start_paused = true)]
async fn a_new_group_leaves_out_the_part_whose_last_version_the_others_keep() {
    let mut mesh = Mesh::start(quarantining, 12).await;
    mesh.publish(|group| with(&own(group, 1), [fixture::static_cluster("x").revision(7)]));
    mesh.run(1).await;
    let before = mesh.writes().await;
    mesh.publish(|group| with_bad(group, 1));
    mesh.run(10).await;
    mesh.add("new", 0);
    mesh.run(10).await;
    assert_eq!(
        (quarantined(&mesh).len(), mesh.revisions()),
        (13, "2".repeat(13))
    );
    assert_eq!(mesh.nodes[11].envoy.client.clusters()["x"], "rev=7");
    assert!(mesh.status(12).quarantine[0].is_left_out);
    assert!(mesh.writes().await - before < 10);
    assert!(mesh.steering(0).try_release_quarantine("g0").await.unwrap());
    mesh.publish(|group| own(group, 3));
    mesh.run(2).await;
    assert!(quarantined(&mesh).is_empty());
    assert!(!mesh.steering(0).try_release_quarantine("g0").await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_repaired_node_keeps_its_listener_when_other_groups_complete_the_quorum() {
    let mut mesh = Mesh::start(quarantining, 2).await;
    mesh.publish(|group| with(&own(group, 1), [fixture::listener("x", "r").bad()]));
    mesh.run(10).await;
    for node in 0..2 {
        mesh.nodes[node].envoy.client.reject_when(|_| false);
        mesh.reconnect(node, node);
    }
    mesh.run(10).await;
    mesh.add("late", 0);
    mesh.run(20).await;
    assert_eq!(quarantined(&mesh), [2]);
    assert!(mesh.nodes[0].envoy.client.listeners().contains_key("x"));
}
