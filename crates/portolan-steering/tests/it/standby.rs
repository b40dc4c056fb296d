//! Replicas that do not share their decisions: standbys, failovers, and stores of any age.

use std::time::Duration;

use portolan_core::well_known::{ROUTE, SECRET};
use portolan_core::{Snapshot, SnapshotWriter};
use portolan_steering::EventKind::{RolloutCompleted, RolloutFailed, RolloutStarted, StepPassed};
use portolan_steering::{ConfigId, HoldCause, RolloutPlan, Steering, Step, Until};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, Setup, fixture};
use tempfile::{TempDir, tempdir};

use crate::bed::{Envoy, GROUP, Replica, fleet, model, routes, run, with};
use crate::disk::{on_disk, open};
use crate::rollout::in_steps;

pub(crate) fn move_to(replica: &Replica, fleet: &mut [Envoy]) {
    for envoy in fleet {
        envoy.connect_to(&replica.0);
    }
}

/// A replica without nodes that has got these models.
pub(crate) async fn standby(models: &[Snapshot]) -> Replica {
    let replica = Replica::start(in_steps());
    for model in models {
        replica.publish(model);
        run(&mut [], 1).await;
    }
    replica
}

/// Six nodes that have this model from a replica that has stopped. The first three are canaries.
pub(crate) async fn nodes_with(model: &Snapshot) -> Vec<Envoy> {
    let replica = Replica::start(Steering::builder());
    replica.publish(model);
    let mut fleet = replica.envoys(0..6);
    run(&mut fleet, 1).await;
    fleet
}

pub(crate) fn invalid(cluster: &str) -> Snapshot {
    with(&model(cluster), [fixture::static_cluster("x").bad()])
}

/// Lets time pass, while the nodes that are not canaries must keep their routes.
async fn run_sparing(fleet: &mut [Envoy], seconds: u32, expected: &str) {
    for _ in 0..seconds {
        run(fleet, 1).await;
        assert_eq!(routes(&fleet[3..6]), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_without_nodes_runs_no_rollout_and_its_first_node_gets_the_model() {
    let replica = standby(&["a", "b", "c"].map(model)).await;
    run(&mut [], 60).await;
    assert_eq!(replica.holds(), []);
    assert_eq!(replica.status().history.len(), 3);
    let mut fleet = replica.envoys(3..6);
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "ccc");
    assert_eq!(replica.events(), []);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_arrive_with_the_model_start_no_rollout() {
    let replica = standby(&["a", "b"].map(model)).await;
    let mut fleet = nodes_with(&model("b")).await;
    move_to(&replica, &mut fleet);
    run_sparing(&mut fleet, 30, "bbb").await;
    assert_eq!(replica.events(), []);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_arrive_with_an_earlier_configuration_get_the_model_in_steps() {
    let replica = standby(&["a", "b", "c"].map(model)).await;
    let mut fleet = nodes_with(&model("a")).await;
    move_to(&replica, &mut fleet);
    run_sparing(&mut fleet, 5, "aaa").await;
    // No node has the base `b`, so a new one gets the model.
    fleet.extend(replica.envoys(6..7));
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "cccaaac");
    run(&mut fleet, 20).await;
    assert_eq!(routes(&fleet), "ccccccc");
    assert_eq!(
        replica.events(),
        [RolloutStarted, StepPassed, RolloutCompleted]
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_nacked_a_part_of_its_clusters_waits_for_its_step() {
    let valid = || fixture::static_cluster("valid");
    let other = || fixture::static_cluster("other");
    let first = with(&model("a"), [valid(), other()]);
    let partly_invalid = with(&first, [valid().revision(2), other().bad()]);
    let untested = with(&model("c"), [valid().revision(3), other()]);

    let active = Replica::start(in_steps());
    active.publish(&first);
    let client = EnvoyClient::new(EnvoyMux::Delta).with_named_errors(true);
    let mut fleet = [Pair::open(client, &active.0, Setup::default())];
    run(&mut fleet, 1).await;
    // The node is no canary, so only an urgent model reaches it.
    active.publish(&partly_invalid.urgent());
    run(&mut fleet, 1).await;
    assert!(fleet[0].client.clusters()["valid"].contains("rev=2"));

    let replica = standby(&[first, partly_invalid, untested]).await;
    move_to(&replica, &mut fleet);
    run(&mut fleet, 5).await;
    assert_eq!(routes(&fleet), "a");
    assert_eq!(replica.events(), [RolloutStarted]);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_failed_elsewhere_reaches_only_the_canaries_which_then_return() {
    let replica = standby(&[model("a"), model("b"), invalid("c"), invalid("d")]).await;
    let mut fleet = nodes_with(&model("b")).await;
    move_to(&replica, &mut fleet);
    run_sparing(&mut fleet, 30, "bbb").await;
    assert_eq!(replica.events(), [RolloutStarted, RolloutFailed]);
    move_to(&replica, &mut fleet);
    run_sparing(&mut fleet, 5, "bbb").await;
    assert_eq!(routes(&fleet), "bbbbbb");
    let reason = &replica.status().holds[0].reason;
    assert!(
        reason.contains("6 streams keep the configuration"),
        "{reason}"
    );
    let steering = replica.0.steering();
    let kept = Some(steering.config_id(&model("b")));
    assert_eq!(steering.kept_configs(GROUP), [(kept, 6)].into());
}

#[tokio::test(start_paused = true)]
async fn a_canary_that_reconnects_still_returns_to_the_configuration_that_it_arrived_with() {
    let replica = standby(&["a", "b", "c"].map(model)).await;
    let mut fleet = nodes_with(&model("a")).await;
    move_to(&replica, &mut fleet);
    run(&mut fleet, 3).await;
    assert_eq!(routes(&fleet), "cccaaa");
    move_to(&replica, &mut fleet[..1]);
    run(&mut fleet, 2).await;
    // A canary leaves without a successor, so the step times out.
    fleet.remove(2);
    run(&mut fleet, 60).await;
    assert_eq!(replica.events(), [RolloutStarted, RolloutFailed]);
    assert_eq!(routes(&fleet), "aaaaa");
}

#[tokio::test(start_paused = true)]
async fn a_failed_rollout_returns_only_the_nodes_that_it_has_reached_and_a_rollback_all() {
    // The only node of the replica is no canary, so the step times out.
    let replica = standby(&[model("a")]).await;
    let mut own = replica.envoys(9..10);
    run(&mut own, 1).await;
    replica.publish(&model("b"));
    run(&mut own, 40).await;
    assert_eq!(replica.events(), [RolloutStarted, RolloutFailed]);

    let mut fleet = nodes_with(&model("b")).await;
    move_to(&replica, &mut fleet);
    run(&mut fleet, 30).await;
    assert_eq!(routes(&fleet), "bbbbbb");
    let steering = replica.0.steering();
    let earlier = replica.status().served;
    steering
        .rollback(GROUP, earlier, Until::Released)
        .await
        .unwrap();
    run(&mut fleet, 5).await;
    assert_eq!(routes(&fleet), "aaaaaa");
}

#[tokio::test(start_paused = true)]
async fn a_stored_rollout_of_any_age_returns_no_node_to_its_base() {
    // The nodes have the target of the stored rollout, the newest model, or a configuration that the replica has missed.
    for (has, source) in [("b", "b"), ("c", "c"), ("c", "d")] {
        let directory = tempdir().unwrap();
        let steering = || in_steps().with_disk(open(directory.path().join("db")));
        let (replica, mut earlier_nodes) = fleet(steering(), 6).await;
        replica.publish(&model("b"));
        run(&mut earlier_nodes, 2).await;
        drop((replica, earlier_nodes));

        let mut fleet = nodes_with(&model(has)).await;
        let replica = Replica::start(steering());
        // A new node gets the stored snapshot, so the model arrives in a group with a node.
        let mut new = replica.envoys(9..10);
        run(&mut new, 1).await;
        assert_eq!(routes(&new), "a");
        move_to(&replica, &mut fleet);
        replica.publish(&model(source));
        run_sparing(&mut fleet, 5, &has.repeat(3)).await;
        assert!(replica.status().rollout.is_some());
        drop(new);
        run(&mut fleet, 30).await;
        assert_eq!(routes(&fleet), source.repeat(6));
    }
}

#[tokio::test(start_paused = true)]
async fn the_canaries_of_a_restored_rollout_return_to_its_base_if_the_next_one_fails() {
    for is_source_late in [false, true] {
        let directory = tempdir().unwrap();
        let steering = || in_steps().with_disk(open(directory.path().join("db")));
        let (replica, mut fleet) = fleet(steering(), 6).await;
        replica.publish(&model("b"));
        run(&mut fleet, 2).await;
        drop(replica);

        let replica = Replica::start(steering());
        move_to(&replica, &mut fleet);
        if is_source_late {
            run(&mut fleet, 1).await;
        }
        replica.publish(&model("b"));
        run(&mut fleet, 2).await;
        assert_eq!(routes(&fleet), "bbbaaa");
        replica.publish(&invalid("b"));
        run_sparing(&mut fleet, 30, "aaa").await;
        assert_eq!(routes(&fleet), "aaaaaa", "late source: {is_source_late}");
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_reconnect_before_a_changed_first_model_get_it_in_steps() {
    let directory = tempdir().unwrap();
    let steering = || in_steps().with_disk(open(directory.path().join("db")));
    drop(fleet(steering(), 6).await);
    let mut fleet = nodes_with(&model("a")).await;
    let replica = Replica::start(steering());
    replica.0.model_arrived();
    move_to(&replica, &mut fleet);
    run(&mut fleet, 1).await;

    // The streams are slow, so the group has read their claims, and publishes again, before one of them loads a snapshot.
    for _ in 0..20 {
        replica.publish(&model("b"));
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    run_sparing(&mut fleet, 4, "aaa").await;
    assert_eq!(routes(&fleet), "bbbaaa");
}

#[tokio::test(start_paused = true)]
async fn a_claim_does_not_undo_a_rollback_from_before_the_first_model() {
    let directory = tempdir().unwrap();
    let steering = || in_steps().with_disk(open(directory.path().join("db")));
    let earlier = Replica::start(steering());
    for cluster in ["a", "b", "c"] {
        earlier.publish(&model(cluster));
        run(&mut [], 1).await;
    }
    drop(earlier);
    let mut fleet = nodes_with(&model("a")).await;
    let replica = Replica::start(steering());
    move_to(&replica, &mut fleet);
    run(&mut fleet, 1).await;

    let commands = replica.0.steering();
    let target = ConfigId::of(&model("b"));
    let rollback = commands.rollback(GROUP, target, Until::Released);
    rollback.await.unwrap();
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "bbbbbb");
    commands.release(GROUP).await.unwrap();
    replica.publish(&model("c"));
    run_sparing(&mut fleet, 4, "bbb").await;
}

#[tokio::test(start_paused = true)]
async fn a_label_that_the_history_lacks_does_not_make_a_node_a_canary() {
    let labelled = |cluster, label: &str| {
        let mut snapshot = model(cluster).edit();
        snapshot.set_label(ROUTE, label);
        snapshot.build()
    };
    let replica = standby(&[labelled("a", "v1")]).await;
    let mut fleet = nodes_with(&labelled("a", "v2")).await;
    let mut own = replica.envoys(9..10);
    run(&mut own, 1).await;
    replica.publish(&labelled("b", "v3"));
    move_to(&replica, &mut fleet);
    run_sparing(&mut fleet, 5, "aaa").await;
    run(&mut fleet, 20).await;
    assert_eq!(routes(&fleet), "bbbbbb");
}

#[tokio::test(start_paused = true)]
async fn a_claim_does_not_obtain_a_secret_that_the_model_has_removed() {
    let with_secret = |cluster, secret: &str| {
        let listener = fixture::listener("l", "r").uses_secret(secret);
        with(&model(cluster), [listener, fixture::secret(secret)])
    };
    let old = with_secret("a", "old");
    let renewed = with(&old, [fixture::secret("old").revision(2)]);
    let replica = standby(&[renewed, with_secret("b", "new"), with_secret("c", "new")]).await;
    let mut fleet = nodes_with(&old).await;
    move_to(&replica, &mut fleet);
    run_sparing(&mut fleet, 5, "aaa").await;
    for envoy in &fleet[3..] {
        let secrets = envoy.client.discovered(&SECRET);
        assert!(secrets.iter().all(|(_, body)| !body.contains("rev=2")));
    }
}

#[tokio::test(start_paused = true)]
async fn endpoints_that_pass_a_denial_do_not_bring_the_stored_configuration_to_running_nodes() {
    let directory = tempdir().unwrap();
    drop(fleet(on_disk(&directory), 1).await);
    let mut fleet = nodes_with(&model("b")).await;
    let replica = Replica::start(on_disk(&directory));
    move_to(&replica, &mut fleet);
    let group = GROUP.to_owned();
    replica.0.publication_denied(&group);
    replica.publish(&with(&model("a"), [fixture::endpoints("a", "second")]));
    fleet.extend(replica.envoys(6..7));
    run(&mut fleet, 30).await;
    assert_eq!(routes(&fleet), "bbbbbba");
    // The source returns to the stored configuration, which needs no new snapshot.
    replica.0.publication_accepted(&group);
    run(&mut fleet, 5).await;
    assert_eq!(routes(&fleet), "aaaaaaa");
}

/// A replica that has stopped with its nodes, `seconds` after the start of the rollout of `target`, and has started again.
async fn restarted_without_nodes(directory: &TempDir, target: &Snapshot, seconds: u32) -> Replica {
    let steering = || in_steps().with_disk(open(directory.path().join("db")));
    let (replica, mut nodes) = fleet(steering(), 6).await;
    replica.publish(target);
    run(&mut nodes, seconds).await;
    drop((replica, nodes));
    let replica = Replica::start(steering());
    replica.publish(target);
    run(&mut [], 15).await;
    replica
}

#[tokio::test(start_paused = true)]
async fn a_restored_rollout_without_nodes_becomes_an_untried_model() {
    let directory = tempdir().unwrap();
    let replica = restarted_without_nodes(&directory, &model("b"), 2).await;
    assert_eq!(replica.holds(), []);
    let mut fleet = replica.envoys(9..10);
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "b");
}

#[tokio::test(start_paused = true)]
async fn nodes_that_return_late_with_the_old_configuration_start_the_rollout_again() {
    let directory = tempdir().unwrap();
    let replica = restarted_without_nodes(&directory, &model("b"), 2).await;
    let mut fleet = nodes_with(&model("a")).await;
    move_to(&replica, &mut fleet);
    run_sparing(&mut fleet, 5, "aaa").await;
    assert_eq!(routes(&fleet), "bbbaaa");
    run(&mut fleet, 20).await;
    assert_eq!(routes(&fleet), "bbbbbb");
}

#[tokio::test(start_paused = true)]
async fn a_restored_rollout_that_has_failed_stays_failed_without_nodes() {
    let directory = tempdir().unwrap();
    let replica = restarted_without_nodes(&directory, &invalid("b"), 10).await;
    let mut fleet = replica.envoys(9..10);
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "a");
    assert_eq!(replica.holds(), [HoldCause::Rollback]);
}

#[tokio::test(start_paused = true)]
async fn a_process_without_nodes_does_not_end_the_rollout_of_another_one_that_shares_its_file() {
    let directory = tempdir().unwrap();
    let step = Step::label("canary", "true").with_soak_time(Duration::from_mins(10));
    let plan = RolloutPlan::new([step]);
    let steering = || on_disk(&directory).with_rollout(plan.clone());
    let (old, mut fleet) = fleet(steering(), 6).await;
    old.publish(&model("b"));
    run(&mut fleet, 2).await;
    let new = Replica::start(steering());
    new.publish(&model("b"));
    run_sparing(&mut fleet, 60, "aaa").await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_arrive_from_a_quarantine_are_reported_until_the_model_is_corrected() {
    let steering = || Steering::builder().with_quarantine();
    let with_cluster = |cluster| with(&model("a"), [cluster]);
    let bad = with_cluster(fixture::static_cluster("x").bad());
    let (owner, mut fleet) = fleet(steering(), 3).await;
    owner.publish(&bad);
    run(&mut fleet, 20).await;
    assert_eq!(owner.holds(), [HoldCause::Quarantine]);

    let standby = Replica::start(steering());
    standby.publish(&bad);
    move_to(&standby, &mut fleet);
    run(&mut fleet, 20).await;
    assert_eq!(standby.holds(), [HoldCause::CannotSearch]);
    standby.publish(&with_cluster(fixture::static_cluster("x")));
    run(&mut fleet, 5).await;
    assert_eq!(standby.holds(), []);
}

#[tokio::test(start_paused = true)]
async fn nodes_with_the_routes_of_a_draining_listener_are_recognised_after_a_restart() {
    let directory = tempdir().unwrap();
    let steering = || in_steps().with_disk(open(directory.path().join("db")));
    let (replica, mut fleet) = fleet(steering(), 6).await;
    let second = [fixture::listener("l2", "r2"), fixture::route("r2", ["a"])];
    for snapshot in [with(&model("a"), second), model("a")] {
        replica.publish(&snapshot);
        run(&mut fleet, 20).await;
    }
    let changed = with(&model("a"), [fixture::route("r", ["a"]).revision(2)]);
    replica.publish(&changed);
    run(&mut fleet, 1).await;

    let replica = Replica::start(steering());
    replica.publish(&changed);
    move_to(&replica, &mut fleet[3..]);
    run(&mut fleet[3..], 2).await;
    assert!(fleet[5].client.routes().contains_key("r2"));
    replica.publish(&invalid("a"));
    let mut canaries = replica.envoys(0..3);
    run(&mut canaries, 3).await;
    let holds = replica.status().holds;
    assert!(replica.status().rollback.is_some(), "{holds:?}");
    assert!(!holds[0].reason.contains("streams keep"), "{holds:?}");
}
