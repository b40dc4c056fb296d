//! A replica that has the endpoints of a cluster only from the shared store. Each test has Envoys with all three muxes.

use std::sync::Arc;

use portolan_core::{SharedGuard, Snapshot, SnapshotWriter as _};
use portolan_steering::{ConfigId, Until};
use portolan_testkit::fixture::{self, Fixture};

use crate::bed::{Envoy, GROUP, Replica, model, routes, run, with};
use crate::remote::Remote;
use crate::rollout::in_steps;

/// A route to this cluster, and the cluster `x`.
fn source(cluster: &str, changes: impl IntoIterator<Item = Fixture>) -> Snapshot {
    let other = [fixture::cluster("x"), fixture::endpoints("x", "first")];
    with(&with(&model(cluster), other), changes)
}

struct Bed {
    old: Replica,
    new: Replica,
    nodes: Vec<Envoy>,
}

impl Bed {
    /// The store has the address `first` of the cluster `a`, and the nodes have `moved`. The new replica has no model yet.
    async fn start(nodes: std::ops::Range<usize>) -> Self {
        let store = Remote::default();
        let [old, new] = [(); 2].map(|()| Replica::start(in_steps().with_decisions(store.clone())));
        old.publish(&source("a", []));
        let mut nodes = old.envoys(nodes);
        run(&mut nodes, 1).await;
        old.publish(&source("a", [fixture::endpoints("a", "moved")]));
        run(&mut nodes, 1).await;
        Self { old, new, nodes }
    }

    /// Nodes that are no canaries are on the new replica, whose source lacks `a`.
    async fn waiting_for_their_step() -> Self {
        let mut bed = Self::start(3..6).await;
        bed.new.publish(&source("b", []));
        bed.move_nodes();
        bed.expect("a", "moved").await;
        bed
    }

    fn move_nodes(&mut self) {
        for node in &mut self.nodes {
            node.connect_to(&self.new.0);
        }
    }

    async fn roll_out_on_old_replica(&self, snapshot: &Snapshot) {
        self.old.publish(snapshot);
        self.old.0.steering().complete_rollout(GROUP).await.unwrap();
    }

    async fn roll_back(&self) {
        let to = ConfigId::of(&source("a", []));
        self.new
            .0
            .steering()
            .rollback(GROUP, to, Until::Released)
            .await
            .unwrap();
    }

    async fn expect(&mut self, cluster: &str, address: &str) {
        run(&mut self.nodes, 1).await;
        let expected = format!("host={address}");
        for node in &self.nodes {
            assert_eq!(
                node.client.endpoints(cluster),
                Some(&*expected),
                "{}",
                node.transcript()
            );
            assert!(
                node.client.warming_clusters().is_empty(),
                "{}",
                node.transcript()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_node_keeps_its_endpoints_through_live_changes_a_resend_and_a_reconnect() {
    let mut bed = Bed::waiting_for_their_step().await;
    for node in &mut bed.nodes {
        node.take_events();
    }
    bed.new
        .publish(&source("b", [fixture::endpoints("x", "live")]));
    bed.expect("x", "live").await;
    for node in &mut bed.nodes {
        let events = format!("{:?}", node.take_events());
        assert!(events.contains("Settled"), "{events}");
        node.resend_resumed();
    }
    bed.expect("a", "moved").await;
    bed.move_nodes();
    bed.expect("a", "moved").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_node_gets_the_newest_recorded_endpoints() {
    // The order of the two recorded ids varies with the revision.
    for revision in 1..=6 {
        let mut bed = Bed::start(0..0).await;
        let changes = [
            fixture::cluster("x").revision(revision),
            fixture::endpoints("a", "second"),
        ];
        bed.old.publish(&source("a", []));
        bed.roll_out_on_old_replica(&source("a", changes)).await;
        bed.new.publish(&source("b", []));
        bed.nodes = bed.new.envoys(3..6);
        bed.expect("a", "second").await;
    }
}

#[tokio::test(start_paused = true)]
async fn endpoints_from_the_source_are_sent_even_if_they_equal_the_recorded_ones() {
    let mut bed = Bed::waiting_for_their_step().await;
    bed.new
        .publish(&source("b", [fixture::endpoints("a", "first")]));
    bed.expect("a", "first").await;
}

#[tokio::test(start_paused = true)]
async fn a_later_rollout_brings_its_endpoints_to_a_replica_that_lacks_the_cluster() {
    let mut bed = Bed::waiting_for_their_step().await;
    let changes = [
        fixture::cluster("x").revision(2),
        fixture::endpoints("a", "later"),
    ];
    bed.roll_out_on_old_replica(&source("a", changes)).await;
    bed.expect("a", "later").await;
}

#[tokio::test(start_paused = true)]
async fn a_changed_cluster_and_a_new_user_of_an_assignment_get_the_recorded_endpoints() {
    for cluster in [
        fixture::cluster("a").revision(2),
        fixture::cluster("twin").service("a"),
    ] {
        let mut bed = Bed::waiting_for_their_step().await;
        bed.roll_out_on_old_replica(&source("a", [cluster])).await;
        bed.expect("a", "first").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_gets_the_recorded_endpoints() {
    let mut bed = Bed::waiting_for_their_step().await;
    bed.new.0.steering().complete_rollout(GROUP).await.unwrap();
    run(&mut bed.nodes, 5).await;
    assert_eq!(routes(&bed.nodes), "bbb");
    bed.roll_back().await;
    bed.expect("a", "first").await;
    assert_eq!(routes(&bed.nodes), "aaa");
}

#[tokio::test(start_paused = true)]
async fn a_canary_that_has_nacked_the_move_keeps_the_endpoints_of_its_cluster() {
    let mut bed = Bed::start(0..3).await;
    bed.new
        .publish(&source("b", [fixture::route("r", ["b"]).bad()]));
    bed.move_nodes();
    run(&mut bed.nodes, 5).await;
    assert!(bed.new.status().rollback.is_some());
    bed.expect("a", "moved").await;
}

#[tokio::test(start_paused = true)]
async fn a_route_moves_at_once_to_a_cluster_whose_endpoints_the_node_has_kept() {
    let mut bed = Bed::waiting_for_their_step().await;
    for (revision, cluster) in [(1, "x"), (2, "a")] {
        let route = fixture::route("r", [cluster]).revision(revision);
        bed.roll_out_on_old_replica(&source("a", [route])).await;
        run(&mut bed.nodes, 1).await;
        assert_eq!(routes(&bed.nodes), cluster.repeat(3));
    }
}

#[derive(Debug)]
struct DeniesAll;

impl SharedGuard<String> for DeniesAll {
    fn denies(&self, _: &String, _: &Snapshot, _: &Snapshot) -> bool {
        true
    }
}

#[tokio::test(start_paused = true)]
async fn a_denied_deletion_sends_no_recorded_endpoints_until_the_source_has_them() {
    let mut bed = Bed::start(3..6).await;
    let group = GROUP.to_owned();
    let guard: Arc<dyn SharedGuard<String>> = Arc::new(DeniesAll);
    let _ = bed.new.0.set_guarded(&group, source("b", []), &guard);
    run(&mut [], 1).await;
    bed.new.0.publication_accepted(&group);
    assert_eq!(bed.new.status().model, bed.old.status().model);
    bed.move_nodes();
    bed.expect("a", "moved").await;

    // The repaired source equals the model, so the publisher sets nothing.
    bed.new.0.publication_accepted(&group);
    bed.expect("a", "first").await;
}
