//! Changes that arrive with a restart or a failover, so that the server has not seen its nodes when it gets the model.

use std::sync::Arc;
use std::task::Waker;

use portolan_core::well_known::ROUTE;
use portolan_core::{
    Name, Node, Peer, ReportedVersions, Snapshot, Source as _, SubscriptionChange, View,
};
use portolan_steering::ConfigId;
use portolan_steering::internal::ConfigAckStatus;
use portolan_testkit::fixture;
use tempfile::{TempDir, tempdir};

use crate::bed::{Envoy, GROUP, Replica, fleet, model, routes, run, with};
use crate::disk::open;
use crate::remote::Remote;
use crate::rollout::in_steps;
use crate::standby::{invalid, move_to, nodes_with, standby};

fn start(directory: &TempDir) -> Replica {
    Replica::start(in_steps().with_disk(open(directory.path().join("db"))))
}

/// Six nodes with the model `a`. The first three are canaries.
async fn deployed() -> (TempDir, Replica, Vec<Envoy>) {
    let directory = tempdir().unwrap();
    let steering = in_steps().with_disk(open(directory.path().join("db")));
    let (replica, fleet) = fleet(steering, 6).await;
    (directory, replica, fleet)
}

/// Stops a replica, and starts it with this model. The nodes have not reconnected yet.
async fn redeploy(
    directory: &TempDir,
    replica: Replica,
    fleet: &mut [Envoy],
    model: &Snapshot,
) -> Replica {
    // A client keeps its last replica alive, and with it the file.
    move_to(&standby(&[]).await, fleet);
    drop(replica);
    run(&mut [], 1).await;
    let replica = start(directory);
    replica.publish(model);
    run(&mut [], 1).await;
    replica
}

/// The route that a new node gets, if it is no canary.
async fn route_of_new_node(replica: &Replica) -> String {
    let mut new = replica.envoys(9..10);
    run(&mut new, 1).await;
    routes(&new)
}

/// A SotW client that only subscribes to this route configuration, and reports the version of this snapshot.
fn arrive_with_routes(replica: &Replica, name: &str, snapshot: &Snapshot) -> Box<dyn View> {
    let node = Arc::new(Node::new(name));
    let waker = Waker::noop().clone();
    let mut view = replica.0.open(&node, &Peer::unknown(), waker).unwrap();
    let version = snapshot.version_info(&ROUTE);
    view.request_received(ROUTE.as_str(), ReportedVersions::OfSet(version.as_str()));
    let names = [Name::from(name)];
    view.subscription_changed(&SubscriptionChange::new(&ROUTE, &names, &[], false));
    view.load().unwrap();
    view
}

/// The route configuration `same` is equal in all these models.
fn with_unchanged_routes(cluster: &str) -> Snapshot {
    let unchanged = [fixture::route("same", ["s"]), fixture::static_cluster("s")];
    with(&model(cluster), unchanged)
}

fn id(cluster: &str) -> ConfigId {
    ConfigId::of(&model(cluster))
}

fn ack_status(replica: &Replica, cluster: &str) -> ConfigAckStatus {
    let ack_statuses = replica.0.steering().ack_statuses(GROUP);
    let mut ack_statuses = ack_statuses.into_iter();
    ack_statuses.find(|past| past.id == id(cluster)).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_during_a_deployment_waits_for_its_step() {
    let (directory, replica, mut fleet) = deployed().await;
    let replica = redeploy(&directory, replica, &mut fleet, &model("b")).await;
    move_to(&replica, &mut fleet);
    run(&mut fleet, 2).await;
    fleet.extend(replica.envoys(6..7));
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "bbbaaaa");

    replica.0.steering().cancel_rollout(GROUP).await.unwrap();
    run(&mut fleet, 2).await;
    assert_eq!(routes(&fleet), "aaaaaaa");
}

#[tokio::test(start_paused = true)]
async fn a_new_node_on_a_standby_gets_the_model_once_the_fleet_has_arrived_with_it() {
    let replica = standby(&["a", "b"].map(model)).await;
    let mut straggler = nodes_with(&model("a")).await.split_off(5);
    move_to(&replica, &mut straggler);
    run(&mut straggler, 1).await;
    assert_eq!(route_of_new_node(&replica).await, "a");

    let mut fleet = nodes_with(&model("b")).await;
    move_to(&replica, &mut fleet[..5]);
    run(&mut fleet, 1).await;
    assert_eq!(route_of_new_node(&replica).await, "b");
}

#[tokio::test(start_paused = true)]
async fn canaries_that_arrive_with_the_model_do_not_obtain_it_for_new_nodes() {
    let (_directory, active, mut fleet) = deployed().await;
    active.publish(&model("b"));
    run(&mut fleet, 2).await;
    let replica = standby(&["a", "b"].map(model)).await;
    move_to(&replica, &mut fleet);
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "bbbaaa");
    assert_eq!(route_of_new_node(&replica).await, "a");
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_changed_resource_does_not_obtain_the_model_for_new_nodes() {
    let models = ["a", "b"].map(with_unchanged_routes);
    let replica = standby(&models).await;
    let _unaffected = arrive_with_routes(&replica, "same", &models[1]);
    let _affected = arrive_with_routes(&replica, "r", &models[0]);
    run(&mut [], 1).await;
    assert_eq!(route_of_new_node(&replica).await, "a");
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_change_does_not_become_the_served_configuration() {
    // The rollout of the last change has failed before the other nodes arrive, or it fails afterwards.
    for head_start in [0, 5] {
        let (directory, replica, mut fleet) = deployed().await;
        replica.publish(&model("b"));
        run(&mut fleet, 2).await;
        let replica = redeploy(&directory, replica, &mut fleet, &invalid("c")).await;
        move_to(&replica, &mut fleet[..3]);
        run(&mut fleet, head_start).await;
        move_to(&replica, &mut fleet[3..]);
        run(&mut fleet, 10).await;

        assert!(replica.status().rollback.is_some());
        assert_eq!(replica.status().served, id("a"));
        assert_eq!(routes(&fleet), "aaaaaa");
        assert_eq!(route_of_new_node(&replica).await, "a");
        assert_eq!(ack_status(&replica, "b").periods_ago, None);

        let replica = redeploy(&directory, replica, &mut fleet, &invalid("c")).await;
        assert_eq!(replica.status().served, id("a"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_change_is_a_doubtful_target_while_only_canaries_have_returned() {
    let (directory, replica, mut fleet) = deployed().await;
    replica.publish(&model("b"));
    run(&mut fleet, 2).await;
    let replica = redeploy(&directory, replica, &mut fleet, &model("c")).await;
    let doubts = || ["a", "b"].map(|cluster| ack_status(&replica, cluster).is_doubtful_base);
    move_to(&replica, &mut fleet[..3]);
    run(&mut fleet, 1).await;
    assert_eq!(doubts(), [false, true]);
    move_to(&replica, &mut fleet[3..]);
    run(&mut fleet, 1).await;
    assert_eq!(doubts(), [false, false]);
}

#[tokio::test(start_paused = true)]
async fn canaries_that_return_with_an_interrupted_change_do_not_obtain_it_for_new_nodes() {
    let (directory, replica, mut fleet) = deployed().await;
    replica.publish(&model("b"));
    run(&mut fleet, 2).await;
    let replica = redeploy(&directory, replica, &mut fleet, &model("c")).await;
    move_to(&replica, &mut fleet[..3]);
    run(&mut fleet, 1).await;
    assert_eq!(route_of_new_node(&replica).await, "c");
    move_to(&replica, &mut fleet[3..]);
    run(&mut fleet, 1).await;
    assert_eq!(route_of_new_node(&replica).await, "a");
}

#[tokio::test(start_paused = true)]
async fn a_change_that_was_overtaken_before_a_deployment_does_not_become_its_base() {
    let (directory, replica, mut fleet) = deployed().await;
    for change in [model("b"), invalid("c")] {
        replica.publish(&change);
        run(&mut fleet, 4).await;
    }
    let replica = redeploy(&directory, replica, &mut fleet, &model("d")).await;
    move_to(&replica, &mut fleet);
    run(&mut fleet, 2).await;
    assert_eq!(routes(&fleet), "dddaaa");
    assert_eq!(replica.status().served, id("a"));
    assert_eq!(route_of_new_node(&replica).await, "a");
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_change_stays_the_base_if_it_has_completed_on_another_replica() {
    let (directory, replica, mut fleet) = deployed().await;
    replica.publish(&model("b"));
    run(&mut fleet, 2).await;
    let replica = redeploy(&directory, replica, &mut fleet, &invalid("c")).await;
    let mut fleet = nodes_with(&model("b")).await;
    move_to(&replica, &mut fleet);
    run(&mut fleet, 10).await;
    assert!(replica.status().rollback.is_some());
    assert_eq!(routes(&fleet), "bbbbbb");
    assert_eq!(route_of_new_node(&replica).await, "b");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_changes_does_not_move_the_base_of_a_standby() {
    let replica = standby(&[model("a"), model("b"), model("c"), invalid("d")]).await;
    let mut straggler = nodes_with(&model("a")).await.split_off(5);
    move_to(&replica, &mut straggler);
    run(&mut straggler, 1).await;
    let mut fleet = nodes_with(&model("c")).await;
    move_to(&replica, &mut fleet[..5]);
    run(&mut fleet, 10).await;
    assert!(replica.status().rollback.is_some());
    assert_eq!(routes(&fleet), "cccccc");
    assert_eq!(route_of_new_node(&replica).await, "c");
}

#[tokio::test(start_paused = true)]
async fn only_a_node_with_a_resource_of_the_interrupted_change_refutes_it() {
    let [first, interrupted, last] = ["a", "b", "c"].map(with_unchanged_routes);
    let directory = tempdir().unwrap();
    let replica = start(&directory);
    replica.publish(&first);
    let mut fleet = replica.envoys(0..6);
    run(&mut fleet, 1).await;
    replica.publish(&interrupted);
    run(&mut fleet, 2).await;
    let replica = redeploy(&directory, replica, &mut fleet, &last).await;

    let _unaffected = arrive_with_routes(&replica, "same", &first);
    run(&mut [], 1).await;
    assert_eq!(replica.status().served, ConfigId::of(&interrupted));
    let _affected = arrive_with_routes(&replica, "r", &first);
    run(&mut [], 1).await;
    assert_eq!(replica.status().served, ConfigId::of(&first));
}

#[tokio::test(start_paused = true)]
async fn a_claim_does_not_move_the_base_of_replicas_that_share_their_decisions() {
    let (directory, store) = (tempdir().unwrap(), Remote::default());
    let steering = || in_steps().with_decisions(store.clone());
    let disk = || open(directory.path().join("db"));
    let (stopped, mut fleet) = fleet(steering().with_disk(disk()), 6).await;
    let other = Replica::start(steering());
    for replica in [&stopped, &other] {
        replica.publish(&model("b"));
    }
    run(&mut fleet, 2).await;
    move_to(&other, &mut fleet);
    drop(stopped);
    run(&mut fleet, 40).await;
    assert_eq!(routes(&fleet), "bbbbbb");

    let replica = Replica::start(steering().with_disk(disk()));
    replica.publish(&model("c"));
    let mut straggler = nodes_with(&model("a")).await.split_off(5);
    move_to(&replica, &mut straggler);
    run(&mut straggler, 2).await;
    assert_eq!(replica.status().served, id("b"));
}

#[tokio::test(start_paused = true)]
async fn a_deployment_keeps_the_time_since_which_the_base_is_served() {
    let (directory, replica, mut fleet) = deployed().await;
    let since = |replica: &Replica| replica.0.steering().placement(GROUP).unwrap().since;
    let before = since(&replica);
    let mut replica = replica;
    for cluster in ["b", "c"] {
        replica = redeploy(&directory, replica, &mut fleet, &model(cluster)).await;
        move_to(&replica, &mut fleet);
        run(&mut fleet, 2).await;
        assert_eq!(routes(&fleet), cluster.repeat(3) + "aaa");
        assert_eq!(since(&replica), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deployed_change_that_is_overtaken_has_reached_only_some_nodes() {
    let (directory, replica, mut fleet) = deployed().await;
    let replica = redeploy(&directory, replica, &mut fleet, &model("b")).await;
    move_to(&replica, &mut fleet);
    run(&mut fleet, 2).await;
    replica.publish(&model("c"));
    run(&mut fleet, 20).await;
    assert_eq!(routes(&fleet), "cccccc");
    let overtaken = ack_status(&replica, "b");
    assert_eq!((overtaken.has_ack, overtaken.periods_ago), (true, None));
}

#[tokio::test(start_paused = true)]
async fn a_straggler_does_not_erase_the_time_in_which_a_standby_has_served_its_model() {
    let replica = standby(&["a", "b"].map(model)).await;
    run(&mut [], 60).await;
    let mut straggler = nodes_with(&model("a")).await.split_off(5);
    move_to(&replica, &mut straggler);
    run(&mut straggler, 1).await;
    assert_eq!(ack_status(&replica, "b").periods_ago, Some(1));
}
