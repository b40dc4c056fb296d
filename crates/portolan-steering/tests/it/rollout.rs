use std::future::pending;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use portolan_steering::EventKind::{
    RolloutCompleted, RolloutOvertaken, RolloutStarted, StepPassed,
};
use portolan_steering::{
    HoldCause, MemoryStore, RolloutPlan, Steering, SteeringBuilder, Step, Until,
};
use portolan_testkit::fixture;

use crate::bed::{GROUP, Replica, fleet, model, routes, run, with};

pub(crate) fn plan(steps: impl IntoIterator<Item = Step>) -> RolloutPlan {
    let steps = steps
        .into_iter()
        .map(|step| step.with_soak_time(Duration::from_secs(10)));
    RolloutPlan::new(steps).with_timeout(Duration::from_secs(20))
}

fn labelled() -> RolloutPlan {
    plan([Step::label("canary", "true")])
}

pub(crate) fn in_steps() -> SteeringBuilder {
    Steering::builder().with_rollout(labelled())
}

#[track_caller]
pub(crate) fn assert_failed(replica: &Replica, text: &str) {
    let reason = replica.status().rollback.unwrap().reason;
    assert!(reason.contains(text), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_change_reaches_the_label_then_a_share_then_all_nodes() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let plan = plan([Step::label("canary", "true"), Step::percent(50)]);
    let (replica, mut fleet) = fleet(Steering::builder().with_rollout(plan), 30).await;
    replica.publish(&model("b"));
    run(&mut fleet, 10).await;
    assert_eq!(routes(&fleet), format!("bbb{}", "a".repeat(27)));
    run(&mut fleet, 10).await;
    let canaries = routes(&fleet).matches('b').count();
    assert!((10..=23).contains(&canaries), "{canaries}");
    assert_eq!(replica.status().rollout.unwrap().acked, canaries);
    let metrics = recorder.handle().render();
    assert!(metrics.contains("portolan_steering_rollouts{step=\"2\"} 1"));
    assert!(metrics.contains("portolan_steering_decisions_total{kind=\"step_passed\"} 1"));
    run(&mut fleet, 10).await;
    assert_eq!(routes(&fleet), "b".repeat(30));
    assert_eq!(
        replica.events(),
        [RolloutStarted, StepPassed, StepPassed, RolloutCompleted]
    );
}

#[tokio::test(start_paused = true)]
async fn endpoints_reach_all_nodes_and_do_not_restart_a_rollout() {
    let (replica, mut fleet) = fleet(in_steps(), 6).await;
    for host in 0..15 {
        replica.publish(&with(
            &model("b"),
            [fixture::cluster("a"), fixture::endpoints("a", host)],
        ));
        run(&mut fleet, 1).await;
        assert!(
            fleet
                .iter()
                .all(|envoy| envoy.client.endpoints("a") == Some(&format!("host={host}")))
        );
    }
    assert_eq!(
        replica.events(),
        [RolloutStarted, StepPassed, RolloutCompleted]
    );
}

#[tokio::test(start_paused = true)]
async fn a_draining_listener_does_not_delay_a_rollout() {
    let (replica, mut fleet) = fleet(in_steps(), 6).await;
    replica.publish(&with(
        &model("a"),
        [fixture::tcp_listener("t").routes_to("a")],
    ));
    run(&mut fleet, 15).await;
    let id = replica.publish(&with(
        &model("b"),
        [fixture::tcp_listener("t").routes_to("b")],
    ));
    run(&mut fleet, 15).await;
    assert_eq!(replica.status().served, id);
    assert!(fleet[0].client.clusters().contains_key("a"));
}

#[tokio::test(start_paused = true)]
async fn nacks_on_several_replicas_add_up_to_a_rollback() {
    for bad in [
        fixture::cluster("b").bad(),
        fixture::route("r", ["b"]).bad(),
    ] {
        let store = MemoryStore::default();
        let (first, mut envoys) = fleet(in_steps().with_decisions(store.clone()), 2).await;
        let (second, _) = fleet(in_steps().with_decisions(store), 0).await;
        envoys.extend(second.envoys(2..5));
        run(&mut envoys, 1).await;
        envoys[4].skip();
        for (next, expected) in [(with(&model("b"), [bad]), "aaaaa"), (model("c"), "cccaa")] {
            first.publish(&next);
            second.publish(&next);
            run(&mut envoys, 3).await;
            assert_eq!(routes(&envoys), expected);
        }
        assert!(
            first.status().events[2]
                .text
                .contains("3 nodes NACKed: cannot apply")
        );
        envoys[4].expect_quiet();
    }
}

#[tokio::test(start_paused = true)]
async fn a_health_check_that_fails_panics_or_hangs_rolls_back() {
    for (plan, reason) in [
        (
            labelled().with_health_check(|canary| async move { Err(canary.nodes.join(" ")) }),
            "failed: n0 n1 n2",
        ),
        (
            labelled().with_health_check(|_| async { panic!("bug") }),
            "panicked",
        ),
        (
            labelled().with_health_check(|_| pending()),
            "did not return",
        ),
        (plan([Step::label("canary", "typo")]), "selects no node"),
    ] {
        let (replica, mut fleet) = fleet(Steering::builder().with_rollout(plan), 4).await;
        fleet[3].skip();
        replica.publish(&model("b"));
        run(&mut fleet, 32).await;
        assert_failed(&replica, reason);
        assert_eq!(routes(&fleet), "aaaa");
        fleet[3].expect_quiet();
    }
}

#[tokio::test(start_paused = true)]
async fn silent_canaries_time_out() {
    let (replica, mut fleet) = fleet(in_steps(), 4).await;
    fleet.iter_mut().for_each(|envoy| envoy.set_reading(false));
    replica.publish(&model("b"));
    run(&mut fleet, 31).await;
    assert_failed(&replica, "3 did not answer");
}

#[tokio::test(start_paused = true)]
async fn a_rollout_can_be_overtaken_cancelled_repeated_and_completed() {
    let (replica, mut fleet) = fleet(in_steps(), 4).await;
    let steering = replica.0.steering();
    for (cluster, expected) in [("b", "bbba"), ("c", "ccca")] {
        replica.publish(&model(cluster));
        run(&mut fleet, 9).await;
        assert_eq!(routes(&fleet), expected);
    }
    assert_eq!(
        replica.events(),
        [RolloutStarted, RolloutOvertaken, RolloutStarted]
    );
    steering.cancel_rollout(GROUP).await.unwrap();
    run(&mut fleet, 20).await;
    assert_eq!(routes(&fleet), "aaaa");
    steering.release(GROUP).await.unwrap();
    steering.complete_rollout(GROUP).await.unwrap();
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "cccc");
}

#[tokio::test(start_paused = true)]
async fn one_client_that_nacks_everything_or_is_silent_does_not_stop_a_rollout() {
    // One of them is the first and only canary.
    for (hostile, is_silent) in (0..4).flat_map(|at| [(at, false), (at, true)]) {
        let steering = Steering::builder().with_rollout(plan([Step::percent(0)]));
        let (replica, mut fleet) = fleet(steering.with_quarantine(), 4).await;
        fleet[hostile].client.reject_when(|_| true);
        fleet[hostile].set_reading(!is_silent);
        replica.publish(&with(&model("a"), [fixture::route("r", ["a"]).revision(2)]));
        run(&mut fleet, 30).await;
        assert_eq!(
            replica.events(),
            [RolloutStarted, StepPassed, RolloutCompleted]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_of_the_process_neither_fails_a_rollout_nor_counts_as_its_soak_time() {
    let (replica, mut fleet) = fleet(in_steps(), 6).await;
    replica.publish(&model("b"));
    run(&mut fleet, 3).await;
    // Unlike a sleep, this runs no task in between.
    tokio::time::advance(Duration::from_secs(150)).await;
    run(&mut fleet, 3).await;
    assert_eq!(routes(&fleet), "bbbaaa");
    run(&mut fleet, 10).await;
    assert_eq!(routes(&fleet), "bbbbbb");
    assert_eq!(
        replica.events(),
        [RolloutStarted, StepPassed, RolloutCompleted]
    );
}

#[tokio::test(start_paused = true)]
async fn a_rollout_pauses_while_the_group_has_no_nodes() {
    // With a shared store, the nodes can be on other replicas, so the rollout starts.
    let (replica, _) = fleet(in_steps().with_decisions(MemoryStore::default()), 0).await;
    replica.publish(&model("b"));
    run(&mut [], 60).await;
    run(&mut replica.envoys(0..4), 15).await;
    assert_eq!(
        replica.events(),
        [RolloutStarted, StepPassed, RolloutCompleted]
    );
}

#[tokio::test(start_paused = true)]
async fn a_restarted_replica_continues_in_the_same_step() {
    let store = MemoryStore::default();
    let plan = plan([
        Step::nodes(|node| node.id() == "n0"),
        Step::label("canary", "true"),
    ]);
    let steering = || {
        Steering::builder()
            .with_rollout(plan.clone())
            .with_decisions(store.clone())
    };
    let (mut replica, mut fleet) = fleet(steering(), 5).await;
    replica.publish(&model("b"));
    run(&mut fleet, 15).await;
    replica = Replica::start(steering());
    replica.publish(&model("b"));
    fleet
        .iter_mut()
        .for_each(|envoy| envoy.connect_to(&replica.0));
    run(&mut fleet, 5).await;
    assert_eq!(routes(&fleet), "bbbaa");
    run(&mut fleet, 15).await;
    assert_eq!(
        replica.events(),
        [RolloutStarted, StepPassed, StepPassed, RolloutCompleted]
    );
}

#[tokio::test(start_paused = true)]
async fn the_rollout_of_a_skipped_model_ends_with_the_next_model_or_a_release() {
    for stops in [false, true] {
        let store = MemoryStore::default();
        let (current, mut envoys) = fleet(in_steps().with_decisions(store.clone()), 4).await;
        let (lagging, _) = fleet(in_steps().with_decisions(store), 0).await;
        current.publish(&model("c"));
        run(&mut envoys, 1).await;
        lagging.publish(&model("b"));
        run(&mut envoys, 1).await;
        match stops {
            true => drop(lagging),
            false => _ = lagging.publish(&model("c")),
        }
        if stops {
            // No replica can tell which of the two models is newer, so time does not decide.
            run(&mut envoys, 60).await;
            assert_eq!(routes(&envoys), "ccca");
            assert_eq!(
                current.holds(),
                [HoldCause::ReplicasDiffer, HoldCause::Rollout]
            );
            current.0.steering().release(GROUP).await.unwrap();
        }
        run(&mut envoys, 35).await;
        assert_eq!(routes(&envoys), "cccc");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_on_a_replica_that_lags_behind_outlasts_its_late_model() {
    let store = MemoryStore::default();
    let (current, mut envoys) = fleet(in_steps().with_decisions(store.clone()), 4).await;
    let (lagging, _) = fleet(in_steps().with_decisions(store), 0).await;
    current.publish(&model("b"));
    run(&mut envoys, 1).await;
    let rollback =
        lagging
            .0
            .steering()
            .rollback(GROUP, lagging.status().model, Until::ModelChanges);
    rollback.await.unwrap();
    lagging.publish(&model("b"));
    run(&mut envoys, 2).await;
    assert_eq!(routes(&envoys), "aaaa");
}

#[tokio::test(start_paused = true)]
async fn nodes_keep_an_overtaken_change_until_the_next_rollout_reaches_them() {
    let store = MemoryStore::default();
    let plan = plan([
        Step::nodes(|node| node.id() == "n0"),
        Step::percent(50),
        Step::percent(100),
    ]);
    let steering = || {
        Steering::builder()
            .with_rollout(plan.clone())
            .with_decisions(store.clone())
    };
    let (mut replica, mut fleet) = fleet(steering(), 12).await;
    // `b` is overtaken in the last step, `c` in the second one, and `d` in the first one.
    let mut before = routes(&fleet);
    for (cluster, seconds) in [("b", 25), ("c", 15), ("d", 5), ("e", 55)] {
        if cluster == "e" {
            assert_eq!(replica.status().rollout.unwrap().overtaken.len(), 2);
            assert!(
                ['b', 'c', 'd']
                    .iter()
                    .all(|cluster| before.contains(*cluster)),
                "{before}"
            );
            replica = Replica::start(steering());
            fleet
                .iter_mut()
                .for_each(|envoy| envoy.connect_to(&replica.0));
        }
        replica.publish(&model(cluster));
        for _ in 0..seconds {
            run(&mut fleet, 1).await;
            let now = routes(&fleet);
            assert!(
                now.chars()
                    .zip(before.chars())
                    .all(|(now, before)| now >= before),
                "{before} to {now}"
            );
            before = now;
        }
    }
    assert_eq!(before, "e".repeat(12));
}

#[tokio::test(start_paused = true)]
async fn a_change_that_comes_with_the_first_restart_has_a_rollout() {
    let store = MemoryStore::default();
    let (_, mut fleet) = fleet(in_steps().with_decisions(store.clone()), 4).await;
    let replica = Replica::start(in_steps().with_decisions(store));
    replica.publish(&model("b"));
    fleet
        .iter_mut()
        .for_each(|envoy| envoy.connect_to(&replica.0));
    run(&mut fleet, 5).await;
    assert_eq!(routes(&fleet), "bbba");
}

#[tokio::test(start_paused = true)]
async fn an_urgent_publication_skips_the_steps() {
    let (replica, mut fleet) = fleet(in_steps(), 4).await;
    for (next, expected) in [
        (model("b"), "bbba"),
        (model("b").urgent(), "bbbb"),
        (model("c").urgent(), "cccc"),
        (model("d"), "dddc"),
    ] {
        replica.publish(&next);
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_too_small_for_the_plan_or_the_quorum_has_a_warning() {
    let (replica, mut fleet) = fleet(in_steps(), 0).await;
    for (number, expected) in [
        "reaches the whole group, and NACKs",
        "with 2 nodes, NACKs cannot reach the quorum of 3",
        "",
    ]
    .into_iter()
    .enumerate()
    {
        fleet.extend(replica.envoys(number..number + 1));
        run(&mut fleet, 3).await;
        let warning = replica
            .status()
            .holds
            .pop()
            .map(|hold| hold.reason)
            .unwrap_or_default();
        assert!(
            warning.contains(expected) && warning.is_empty() == expected.is_empty(),
            "{warning}"
        );
    }
    fleet.pop();
    run(&mut fleet, 3).await;
    assert_eq!(replica.holds(), [HoldCause::SmallGroup]);
}
