//! Canaries that crash, and pods that are replaced during a step. The soak time is 10 s, and the step times out 20 s later.

use std::time::Duration;

use portolan_core::Node;
use portolan_steering::EventKind::StepPassed;
use portolan_steering::{MemoryStore, RolloutPlan, Steering, SteeringBuilder, Step};
use portolan_testkit::EnvoyMux;

use crate::bed::{Envoy, Replica, fleet, model, routes, run};
use crate::disk::on_disk;
use crate::mesh::{self, Mesh, own};
use crate::rollout::{assert_failed, in_steps, plan};

fn pod(replica: &Replica, id: &str, is_canary: bool) -> Envoy {
    let node = Node::new(id).with_metadata("canary", is_canary.to_string());
    replica.connect(node, EnvoyMux::ALL[0])
}

/// The positions of the nodes that have the change `b`.
fn reached(fleet: &[Envoy]) -> Vec<usize> {
    Vec::from_iter(routes(fleet).match_indices('b').map(|(at, _)| at))
}

#[tokio::test(start_paused = true)]
async fn a_step_that_loses_a_canary_times_out_and_names_it() {
    for lost in 1..=3 {
        let (replica, mut fleet) = fleet(in_steps(), 6).await;
        replica.publish(&model("b"));
        run(&mut fleet, 3).await;
        assert!(replica.status().rollout.unwrap().soak_ends.is_some());
        fleet.drain(..lost);
        run(&mut fleet, 25).await;
        assert!(routes(&fleet).ends_with("aaa"));
        let waits_for = replica.status().rollout.unwrap().waits_for.unwrap();
        assert!(waits_for.contains("\"n0\""), "{waits_for}");
        run(&mut fleet, 5).await;
        assert_failed(&replica, &format!("lost {lost} of its canaries"));
        assert_failed(&replica, "\"n0\"");
    }
}

#[tokio::test(start_paused = true)]
async fn a_canary_that_crashes_before_its_ack_is_lost_too() {
    let (replica, mut fleet) = fleet(in_steps(), 6).await;
    fleet[0].set_reading(false);
    replica.publish(&model("b"));
    run(&mut fleet, 1).await;
    fleet.remove(0);
    run(&mut fleet, 31).await;
    assert_failed(&replica, "\"n0\"");
}

#[tokio::test(start_paused = true)]
async fn a_canary_that_connects_just_before_the_change_is_missed_too() {
    let (replica, mut fleet) = fleet(in_steps(), 6).await;
    fleet.push(pod(&replica, "late", true));
    fleet[6].drive();
    replica.publish(&model("b"));
    run(&mut fleet, 3).await;
    fleet.pop();
    run(&mut fleet, 29).await;
    assert_failed(&replica, "\"late\"");
}

#[tokio::test(start_paused = true)]
async fn a_replaced_canary_delays_the_step_until_its_successor_has_soaked() {
    // The successor has the same id or a new one, starts before or after the end of its predecessor, and has any replica.
    for (id, overlaps, moves) in [
        ("n0", false, false),
        ("n0", false, true),
        ("new", true, false),
        ("new", true, true),
        ("new", false, false),
    ] {
        let store = MemoryStore::default();
        let (first, mut envoys) = fleet(in_steps().with_decisions(store.clone()), 6).await;
        let (second, _) = fleet(in_steps().with_decisions(store), 0).await;
        first.publish(&model("b"));
        second.publish(&model("b"));
        run(&mut envoys, 6).await;
        let predecessor = overlaps.then_some(envoys.remove(0));
        envoys.push(pod(if moves { &second } else { &first }, id, true));
        run(&mut envoys, 2).await;
        drop(predecessor);
        run(&mut envoys, 7).await;
        assert_eq!(routes(&envoys), "bbaaab", "{id} {overlaps} {moves}");
        run(&mut envoys, 6).await;
        assert_eq!(routes(&envoys), "bbbbbb", "{id} {overlaps} {moves}");
    }
}

#[tokio::test(start_paused = true)]
async fn canaries_that_keep_reconnecting_fail_the_step_unless_all_nodes_do() {
    for (flapping, passes) in [(3, false), (6, true)] {
        let (replica, mut fleet) = fleet(in_steps(), 6).await;
        replica.publish(&model("b"));
        for second in 0..18 {
            run(&mut fleet, 1).await;
            for node in (0..flapping).filter(|node| node % 3 == second % 3) {
                fleet[node].connect_to(&replica.0);
            }
        }
        match passes {
            true => assert!(
                replica.events().contains(&StepPassed),
                "{:?}",
                replica.status()
            ),
            false => assert_failed(&replica, "keep reconnecting"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_share_sends_a_fatal_change_to_no_further_node_even_after_another_commit() {
    for share in [0, 30] {
        let steering = Steering::builder().with_rollout(plan([Step::percent(share)]));
        let (replica, mut fleet) = fleet(steering, 12).await;
        replica.publish(&model("b"));
        run(&mut fleet, 3).await;
        let canaries = reached(&fleet);
        assert!(!canaries.is_empty());
        canaries.iter().rev().for_each(|at| drop(fleet.remove(*at)));
        run(&mut fleet, 10).await;
        replica.publish(&model("c"));
        for _ in 0..32 {
            run(&mut fleet, 1).await;
            assert_eq!(routes(&fleet), "a".repeat(fleet.len()));
        }
        assert_failed(&replica, "no successor has soaked");
    }
}

#[tokio::test(start_paused = true)]
async fn a_share_selects_the_replacement_of_its_canary_but_only_once() {
    for is_fatal in [false, true] {
        let steering = Steering::builder().with_rollout(plan([Step::percent(0)]));
        let (replica, mut fleet) = fleet(steering, 6).await;
        replica.publish(&model("b"));
        for number in 0..1 + usize::from(is_fatal) {
            run(&mut fleet, 3).await;
            fleet.remove(reached(&fleet)[0]);
            fleet.push(pod(&replica, &format!("new{number}"), false));
        }
        run(&mut fleet, 8).await;
        assert_eq!(routes(&fleet), if is_fatal { "aaaaaa" } else { "aaaaab" });
        run(&mut fleet, 18).await;
        assert_eq!(routes(&fleet), if is_fatal { "aaaaaa" } else { "bbbbbb" });
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_step_tolerates_the_turnover_of_the_other_nodes() {
    for (lost_others, passes) in [(0, false), (3, true)] {
        let (replica, _) = fleet(in_steps(), 0).await;
        let pods = (0..40).map(|number| pod(&replica, &format!("p{number}"), number < 20));
        let mut fleet: Vec<_> = pods.collect();
        run(&mut fleet, 1).await;
        replica.publish(&model("b"));
        run(&mut fleet, 3).await;
        fleet.drain(16..20 + lost_others);
        run(&mut fleet, 11).await;
        assert_eq!(replica.status().rollout.is_none(), passes);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_each_canary_counts_once_and_its_loss_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    let steering = || on_disk(directory.path()).with_rollout(mesh::plan());
    let (replica, mut fleet) = fleet(steering(), 6).await;
    replica.publish(&model("b"));
    run(&mut fleet, 3).await;
    fleet.iter_mut().for_each(Envoy::disconnect);
    drop(replica);
    let replica = Replica::start(steering());
    replica.publish(&model("b"));
    fleet.iter_mut().for_each(|it| it.connect_to(&replica.0));
    run(&mut fleet, 3).await;
    assert_eq!(replica.status().rollout.unwrap().acked, 3);
    fleet.remove(0);
    run(&mut fleet, 30).await;
    assert_failed(&replica, "\"n0\"");
}

#[tokio::test(start_paused = true)]
async fn a_successor_can_soak_although_it_starts_after_the_timeout() {
    let step = Step::label("canary", "true").with_soak_time(Duration::from_secs(40));
    let plan = RolloutPlan::new([step]).with_timeout(Duration::from_secs(5));
    let (replica, mut fleet) = fleet(Steering::builder().with_rollout(plan), 6).await;
    replica.publish(&model("b"));
    run(&mut fleet, 30).await;
    fleet[0] = pod(&replica, "new", true);
    run(&mut fleet, 38).await;
    assert_eq!(routes(&fleet), "bbbaaa");
    run(&mut fleet, 8).await;
    assert_eq!(routes(&fleet), "bbbbbb");
}

#[tokio::test(start_paused = true)]
async fn restarts_neither_forget_a_lost_canary_nor_add_another_one() {
    let steps = [Step::label("canary", "true"), Step::percent(0)];
    for (step, is_shared, crashes) in steps.iter().flat_map(|step| {
        [(false, false), (false, true), (true, false), (true, true)].map(|(a, b)| (step, a, b))
    }) {
        let (directory, store) = (tempfile::tempdir().unwrap(), MemoryStore::default());
        let steering = || {
            let steering = on_disk(directory.path()).with_rollout(plan([step.clone()]));
            match is_shared {
                true => steering.with_decisions(store.clone()),
                false => steering,
            }
        };
        let (mut replica, mut fleet) = fleet(steering(), 6).await;
        replica.publish(&model("b"));
        run(&mut fleet, 4).await;
        let first = reached(&fleet)[0];
        if crashes {
            fleet.remove(first);
        }
        let before = routes(&fleet);
        for _ in 0..2 {
            run(&mut fleet, 3).await;
            fleet.iter_mut().for_each(Envoy::disconnect);
            drop(replica);
            replica = Replica::start(steering());
            replica.publish(&model("b"));
            fleet.iter_mut().for_each(|it| it.connect_to(&replica.0));
        }
        run(&mut fleet, 28).await;
        if crashes {
            assert_eq!(routes(&fleet), before, "{step:?} {is_shared}");
            run(&mut fleet, 15).await;
            assert_failed(
                &replica,
                &format!("lost 1 of its canaries, and no successor has soaked: \"n{first}\""),
            );
        } else {
            run(&mut fleet, 5).await;
            assert_eq!(routes(&fleet), "bbbbbb", "{step:?} {is_shared}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_canaries_of_a_stopped_replica_must_soak_on_another_one() {
    for (staying, crashes) in [(0, false), (0, true), (1, false), (1, true)] {
        let store = MemoryStore::default();
        let (first, mut envoys) = fleet(in_steps().with_decisions(store.clone()), staying).await;
        let (second, _) = fleet(in_steps().with_decisions(store), 0).await;
        envoys.extend(second.envoys(staying..6));
        run(&mut envoys, 1).await;
        first.publish(&model("b"));
        second.publish(&model("b"));
        run(&mut envoys, 4).await;
        envoys[staying..]
            .iter_mut()
            .for_each(|it| it.connect_to(&first.0));
        drop(second);
        run(&mut envoys, 2).await;
        if crashes {
            envoys.remove(2);
        }
        run(&mut envoys, 38).await;
        match crashes {
            true => assert_failed(&first, "lost 1 of its canaries"),
            false => assert_eq!(routes(&envoys), "bbbbbb"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_rollout_remembers_a_lost_canary_across_a_restart() {
    for crashes in [false, true] {
        let mut mesh = Mesh::start(mesh::in_steps, 12).await;
        mesh.publish(|group| own(group, 2));
        mesh.run(5).await;
        if crashes {
            mesh.nodes.remove(0);
        }
        mesh.run(1).await;
        mesh.restart(0);
        mesh.run(50).await;
        let rollback = mesh.status(usize::from(!crashes)).rollback;
        assert_eq!(rollback.is_some(), crashes, "{rollback:?}");
        assert!(rollback.is_none_or(|it| it.reason.contains("\"n0\"")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_rollout_waits_for_the_new_group_that_replaces_a_lost_canary() {
    for is_replaced in [false, true] {
        let first = Step::nodes(|node| ["n0", "n1", "n12"].contains(&node.id()));
        let settings = move |_| Steering::builder().with_rollout(plan([first.clone()]));
        let mut mesh = Mesh::start(settings, 12).await;
        mesh.publish(|group| own(group, 2));
        mesh.run(5).await;
        mesh.nodes[0].envoy.disconnect();
        if is_replaced {
            mesh.add("new", 1);
        }
        mesh.run(9).await;
        assert_eq!(&mesh.revisions()[1..12], "21111111111");
        mesh.run(20).await;
        let expected = if is_replaced { "2" } else { "1" };
        assert_eq!(mesh.revisions()[1..12], expected.repeat(11));
    }
}

/// A step whose health check takes `seconds`, and fails for the node `old`.
fn checking(seconds: u64) -> SteeringBuilder {
    let plan = plan([Step::label("canary", "true")]).with_timeout(Duration::from_mins(1));
    Steering::builder().with_rollout(plan.with_health_check(move |canary| async move {
        if canary.nodes == ["old"] {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            return Err("no report".to_owned());
        }
        Ok(())
    }))
}

/// Three other nodes and the canary `old`, which has had the change for 3 s.
async fn with_one_canary(steering: SteeringBuilder) -> (Replica, Vec<Envoy>) {
    let (replica, _) = fleet(steering, 0).await;
    let mut fleet = replica.envoys(3..6);
    fleet.push(pod(&replica, "old", true));
    run(&mut fleet, 1).await;
    replica.publish(&model("b"));
    run(&mut fleet, 3).await;
    assert_eq!(routes(&fleet), "aaab");
    (replica, fleet)
}

#[tokio::test(start_paused = true)]
async fn a_health_check_whose_canaries_were_replaced_is_repeated_for_the_successors() {
    // The call ends just after its canary, much later, or never. The successor starts at once, or late.
    for (seconds, gap) in [(4, 0), (4, 20), (15, 0), (15, 20), (1000, 0)] {
        let (replica, mut fleet) = with_one_canary(checking(seconds)).await;
        fleet.pop();
        run(&mut fleet, gap).await;
        fleet.push(pod(&replica, "new", true));
        run(&mut fleet, 9).await;
        assert_eq!(routes(&fleet), "aaab", "{seconds} {gap}");
        run(&mut fleet, 10).await;
        assert_eq!(routes(&fleet), "bbbb", "{seconds} {gap}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_health_check_counts_if_its_canary_only_reconnects() {
    let (replica, mut fleet) = with_one_canary(checking(4)).await;
    fleet.pop();
    run(&mut fleet, 2).await;
    fleet.push(pod(&replica, "old", true));
    run(&mut fleet, 2).await;
    assert_failed(&replica, "no report");
}

#[tokio::test(start_paused = true)]
async fn a_change_that_crashes_the_canaries_of_each_health_check_is_stopped() {
    for (has_successors, reason) in [(false, "no successor"), (true, "keep reconnecting")] {
        let (replica, mut fleet) = with_one_canary(checking(15)).await;
        for number in 0..10 {
            fleet.truncate(3);
            fleet.extend(has_successors.then(|| pod(&replica, &format!("new{number}"), true)));
            run(&mut fleet, 7).await;
            assert!(routes(&fleet).starts_with("aaa"));
        }
        assert_failed(&replica, reason);
    }
}
