use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_core::SnapshotWriter;
use portolan_steering::{
    DecisionStore, HoldCause, RolloutPlan, Sharing, Steering, SteeringError, Step, Until,
};
use portolan_testkit::fixture;

use crate::bed::with;
use crate::disk::on_disk;
use crate::mesh::{BAD, Mesh, common, in_steps, own, plan};
use crate::remote::{Link, Remote};

#[tokio::test(start_paused = true)]
async fn a_step_takes_its_share_from_the_nodes_of_all_groups_and_replicas() {
    let step = || Step::percent(10).with_soak_time(Duration::from_secs(10));
    let settings = move |_| Steering::builder().with_rollout(RolloutPlan::new([step()]));
    let mut mesh = Mesh::start(settings, 60).await;
    // The resource of each group is in no other group, so it needs no canary of its own.
    mesh.publish(|group| {
        with(
            &own(group, 2),
            [fixture::static_cluster(format!("new-{group}"))],
        )
    });
    mesh.run(8).await;
    let canaries = mesh.revisions().matches('2').count();
    assert!((2..=12).contains(&canaries), "{canaries}");
    for replica in 0..2 {
        let rollouts = mesh.steering(replica).fleet_status().rollouts;
        let progress = rollouts
            .iter()
            .map(|it| (it.step, it.groups, it.nodes, it.acked));
        assert_eq!(Vec::from_iter(progress), [(1, 60, 60, canaries)]);
        assert_eq!(
            mesh.status(replica).rollout.unwrap().shared,
            Some(rollouts[0].id)
        );
    }
    mesh.run(10).await;
    assert_eq!(mesh.revisions(), "2".repeat(60));
    assert!(mesh.steering(0).holds().is_empty() && mesh.steering(1).holds().is_empty());
}

#[tokio::test(start_paused = true)]
async fn nacks_in_three_groups_roll_all_groups_back_and_nodes_that_move_or_start_stay_protected() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    mesh.publish(|group| own(group, BAD));
    mesh.run(5).await;
    for node in 0..12 {
        let reason = mesh.status(node).rollback.unwrap().reason;
        assert!(reason.contains("step 1: 3 nodes NACKed"), "{reason}");
    }
    mesh.reconnect(4, 1);
    mesh.add("new", 0);
    mesh.restart(1);
    mesh.run(5).await;
    assert_eq!(
        (mesh.revisions(), mesh.nacking()),
        ("111111111111-".to_owned(), vec![0, 1, 2])
    );
    assert_eq!(mesh.holds(12), [HoldCause::NoEarlierConfig]);
    mesh.publish(|group| own(group, 2));
    mesh.run(30).await;
    assert_eq!(mesh.revisions(), "2".repeat(13));
}

#[tokio::test(start_paused = true)]
async fn the_health_check_gets_the_canaries_and_other_nodes_of_all_groups_and_its_error_holds_for_all()
 {
    let calls = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&calls);
    let plan = plan().with_health_check(move |canary| {
        let fails = canary.nodes.len() == 2;
        recorded.lock().unwrap().push(format!(
            "{:?} {:?} {:?}",
            canary.groups, canary.nodes, canary.others
        ));
        async move {
            if fails {
                Err("slow".to_owned())
            } else {
                Ok(())
            }
        }
    });
    let mut mesh = Mesh::start(move |_| Steering::builder().with_rollout(plan.clone()), 10).await;
    mesh.publish(|group| own(group, 2));
    mesh.run(30).await;
    let expected = r#"["g0", "g2"] ["n0", "n2"] ["n4", "n6", "n8"]"#.to_owned();
    assert!(calls.lock().unwrap().contains(&expected), "{calls:?}");
    assert_eq!(mesh.revisions(), "1".repeat(10));
    assert!(mesh.nodes[3..].iter().all(|node| !node.had.contains(&2)));
    assert!(mesh.status(9).rollback.unwrap().reason.ends_with("slow"));
}

#[tokio::test(start_paused = true)]
async fn a_group_with_a_quorum_on_all_replicas_together_has_its_own_verdict_unless_all_groups_share()
 {
    for (sharing, placement, expected) in [
        (Sharing::SmallGroups, [0, 0, 0], "222"),
        (Sharing::SmallGroups, [0, 1, 1], "222"),
        (Sharing::AllGroups, [0, 0, 0], "111"),
    ] {
        let first = Step::nodes(|node| ["n0", "n1", "n2", "n12"].contains(&node.id()));
        let plan = RolloutPlan::new([first.with_soak_time(Duration::from_secs(5))]);
        // The health check delays the verdict of the small groups until all replicas have counted their nodes.
        let plan = plan.with_health_check(|canary| async move {
            tokio::time::sleep(Duration::from_secs(2)).await;
            if canary.groups.contains(&"g0".to_owned()) {
                Err("slow".to_owned())
            } else {
                Ok(())
            }
        });
        let settings = move |_| {
            Steering::builder()
                .with_rollout(plan.clone())
                .with_sharing(sharing)
        };
        let mut mesh = Mesh::start(settings, 12).await;
        placement
            .iter()
            .for_each(|replica| mesh.add("large", *replica));
        mesh.run(2).await;
        mesh.publish(|group| own(group, 2));
        mesh.run(30).await;
        assert_eq!(
            mesh.revisions(),
            "1".repeat(12) + expected,
            "{sharing:?} {placement:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn without_sharing_each_small_group_has_its_own_rollout() {
    let settings = |replica| in_steps(replica).with_sharing(Sharing::Never);
    let mut mesh = Mesh::start(settings, 10).await;
    mesh.publish(|group| own(group, 2));
    mesh.run(35).await;
    assert_eq!(mesh.revisions(), "2221111111");
    assert!(mesh.steering(0).fleet_status().events.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_writes_do_not_grow_with_the_groups_and_records_of_former_nodes_stop_nothing() {
    let mut writes = Vec::new();
    for (groups, former) in [(12, 0), (240, 0), (12, 10_000)] {
        let mut mesh = Mesh::start(in_steps, groups).await;
        for number in 0..former {
            let key = format!("decisions/former-{number}");
            mesh.store
                .direct()
                .swap(&key, 0, Some(Vec::new()))
                .await
                .unwrap();
        }
        mesh.run(5).await;
        mesh.publish(|group| own(group, 2));
        mesh.run(16).await;
        writes.push(mesh.writes().await - former);
        assert_eq!(mesh.revisions(), "2".repeat(groups));
        let rollback = mesh.status(0).history[1].id;
        mesh.steering(0)
            .rollback("g0", rollback, Until::Released)
            .await
            .unwrap();
    }
    assert!(
        writes.iter().all(|count| *count <= writes[0] + 2) && writes[0] < 30,
        "{writes:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_later_change_of_other_groups_has_its_own_rollout_and_finds_its_own_canary() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    let revision = |group: &str, later| match group[1..].parse::<u32>().unwrap() {
        ..6 => BAD,
        _ => later,
    };
    mesh.publish(move |group| own(group, revision(group, 1)));
    mesh.run(10).await;
    mesh.publish(move |group| own(group, revision(group, 2)));
    mesh.run(12).await;
    assert!(
        (1..=2).contains(&mesh.revisions().matches('2').count()),
        "{}",
        mesh.revisions()
    );
    mesh.run(15).await;
    assert_eq!(
        (&*mesh.revisions(), mesh.nacking()),
        ("111111222222", vec![0, 1, 2])
    );
}

#[tokio::test(start_paused = true)]
async fn the_valid_part_of_a_failed_rollout_starts_again_after_the_correction() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    let is_canary = |group: &str| ["g0", "g1", "g2"].contains(&group);
    mesh.publish(move |group| own(group, if is_canary(group) { BAD } else { 2 }));
    mesh.run(60).await;
    assert_eq!(mesh.revisions(), "1".repeat(12));
    mesh.publish(move |group| own(group, if is_canary(group) { 3 } else { 2 }));
    mesh.run(45).await;
    assert_eq!(mesh.revisions(), "333222222222");
}

#[tokio::test(start_paused = true)]
async fn a_command_for_one_group_cancels_repeats_and_completes_the_rollout_of_all() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    let steering = mesh.steering(0).on_behalf_of("ana", "a\ntest");
    mesh.publish(|group| own(group, 2));
    mesh.run(3).await;
    steering.cancel_rollout("g4").await.unwrap();
    mesh.run(20).await;
    assert_eq!(mesh.revisions(), "1".repeat(12));
    assert!(
        mesh.status(5)
            .rollback
            .unwrap()
            .reason
            .ends_with("cancelled by ana: a test")
    );
    assert!(steering.try_release("g4").await.unwrap());
    mesh.run(3).await;
    assert_eq!(mesh.revisions(), "222111111111");
    assert!(!steering.try_release("g4").await.unwrap());
    let id = mesh.status(0).rollout.unwrap().shared.unwrap();
    steering.complete_rollout("g6").await.unwrap();
    mesh.run(1).await;
    assert_eq!(mesh.revisions(), "2".repeat(12));
    let late = mesh.steering(1).cancel_shared_rollout(id).await;
    assert_matches!(late, Err(SteeringError::NoRollout));
}

#[tokio::test(start_paused = true)]
async fn a_shared_rollout_pauses_during_an_outage_of_the_store() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    mesh.store.set(Link::Hangs);
    mesh.publish(|_| common(2));
    mesh.run(60).await;
    assert_eq!(mesh.revisions(), "222111111111");
    mesh.store.set(Link::Works);
    mesh.run(25).await;
    assert_eq!(mesh.revisions(), "2".repeat(12));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_stopped_during_a_rollout_takes_nothing_away() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_owned();
    let settings = move |replica| match replica {
        1 => on_disk(&path).with_rollout(plan()),
        _ => in_steps(replica),
    };
    let mut mesh = Mesh::start(settings, 12).await;
    // The replica keeps the groups, but gets no further model.
    let away: Vec<_> = (1..12).step_by(2).collect();
    away.iter().for_each(|node| mesh.nodes[*node].replica = 0);
    away.iter().for_each(|node| mesh.reconnect(*node, 0));
    mesh.run(1).await;
    mesh.publish(|group| own(group, 2));
    mesh.run(20).await;
    away.iter().for_each(|node| mesh.nodes[*node].replica = 1);
    mesh.restart(1);
    for _ in 0..20 {
        mesh.run(1).await;
        assert_eq!(mesh.revisions(), "2".repeat(12));
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_group_takes_no_shared_verdict_while_the_replica_with_its_nodes_is_late() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    mesh.reconnect(1, 0);
    [0, 1, 1, 1]
        .iter()
        .for_each(|replica| mesh.add("large", *replica));
    mesh.run(2).await;
    let model = |group: &str| own(group, if group == "large" { 2 } else { BAD });
    mesh.publish_on(&[0], model);
    mesh.run(5).await;
    assert!(mesh.status(0).rollback.is_some());
    assert!(
        mesh.status(12)
            .rollout
            .is_some_and(|it| it.shared.is_none())
    );
}

/// Without sharing, a replica writes and reads the records as an earlier release does.
#[tokio::test(start_paused = true)]
async fn a_replica_follows_the_own_rollout_that_another_replica_keeps_for_a_small_group() {
    let settings =
        |replica| in_steps(replica).with_sharing([Sharing::Never, Sharing::SmallGroups][replica]);
    let mut mesh = Mesh::start(settings, 12).await;
    mesh.add("g0", 1);
    mesh.add("g4", 1);
    mesh.run(2).await;
    mesh.publish(|group| own(group, 2));
    mesh.run(40).await;
    // The groups `g4` to `g10` of the first replica have no canary, so their own rollouts fail.
    assert_eq!(mesh.revisions(), "22221212121221");
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_nodes_all_nack_is_rolled_back_alone_when_the_others_pass() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    mesh.publish(|group| own(group, if group == "g0" { BAD } else { 2 }));
    mesh.run(20).await;
    mesh.add("g0", 0);
    mesh.run(1).await;
    assert_eq!(mesh.revisions(), "1222222222221");
    assert_eq!(mesh.holds(0), [HoldCause::Rollback]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_during_a_rollback_gets_the_earlier_configuration_and_a_new_one_keeps_waiting()
 {
    let mut mesh = Mesh::start(in_steps, 12).await;
    mesh.publish(|group| own(group, BAD));
    mesh.run(5).await;
    mesh.nodes.pop();
    mesh.replicas[1].clear(&"g11".to_owned());
    mesh.run(120).await;
    assert!(mesh.steering(1).holds().iter().all(|it| it.group != "g11"));
    mesh.add("g11", 1);
    mesh.add("new", 1);
    mesh.run(2).await;
    assert_eq!(mesh.revisions(), "111111111111-");
    mesh.publish(|group| with(&own(group, BAD), [fixture::static_cluster("x")]));
    mesh.run(5).await;
    assert!(mesh.nodes[12].envoy.client.clusters().is_empty());
}

/// Each group gets its model a second after the one before, and the canaries are first.
async fn publish_slowly(mesh: &mut Mesh, revision: u32) {
    for node in 0..mesh.nodes.len() {
        let (group, replica) = (mesh.nodes[node].group.clone(), mesh.nodes[node].replica);
        let _ = mesh.replicas[replica].set(&group, own(&group, revision));
        mesh.run(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn groups_that_get_a_model_after_its_canaries_have_nacked_take_the_same_verdict() {
    let mut mesh = Mesh::start(in_steps, 16).await;
    publish_slowly(&mut mesh, BAD).await;
    mesh.run(30).await;
    assert_eq!(mesh.nacking(), [0, 1, 2]);
    for node in 0..16 {
        let reason = mesh.status(node).rollback.unwrap().reason;
        assert!(reason.contains("step 1: 3 nodes NACKed"), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_correction_right_after_a_failure_does_not_inherit_it() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    publish_slowly(&mut mesh, BAD).await;
    mesh.publish(|group| own(group, 2));
    mesh.run(14).await;
    assert_eq!(mesh.revisions(), "2".repeat(12));
}

#[tokio::test(start_paused = true)]
async fn a_slow_correction_of_many_groups_stays_with_its_canaries() {
    let mut mesh = Mesh::start(in_steps, 240).await;
    mesh.publish(|group| own(group, BAD));
    mesh.run(8).await;
    // The correction is invalid too, and reaches its last group after 19 s.
    for node in 0..mesh.nodes.len() {
        let (group, replica) = (mesh.nodes[node].group.clone(), mesh.nodes[node].replica);
        let _ = mesh.replicas[replica].set(&group, own(&group, BAD + 1));
        if node % 12 == 11 {
            mesh.run(1).await;
        }
    }
    mesh.run(15).await;
    assert_eq!(mesh.nacking(), [0, 1, 2]);
}

/// With at most four small groups on a replica, each has a record. The group `both` has a node on each replica.
#[tokio::test(start_paused = true)]
async fn a_group_with_a_record_is_rolled_back_alone_unless_its_node_on_another_replica_acks() {
    for (second_acks, expected) in [(false, "222211"), (true, "222210")] {
        let mut mesh = Mesh::start(in_steps, 4).await;
        (0..2).for_each(|replica| mesh.add("both", replica));
        if second_acks {
            mesh.nodes[5].envoy.client.reject_when(|_| false);
        }
        mesh.run(2).await;
        mesh.publish(|group| own(group, if group == "both" { BAD } else { 2 }));
        mesh.run(30).await;
        assert_eq!(mesh.revisions(), expected);
        for node in 4..6 {
            assert_eq!(
                mesh.holds(node).contains(&HoldCause::Rollback),
                !second_acks
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_step_does_not_pass_while_further_groups_are_about_to_join() {
    let first = Step::label("canary", "true").with_soak_time(Duration::ZERO);
    let plan = RolloutPlan::new([first]);
    let mut mesh = Mesh::start(move |_| Steering::builder().with_rollout(plan.clone()), 0).await;
    for number in 0..40 {
        mesh.add(&format!("g{number}"), 0);
    }
    mesh.run(2).await;
    // The groups follow each other so closely that they join in portions, 2 s apart. The step itself needs only 1 s.
    let pause = Duration::from_millis(100);
    for number in 0..40 {
        let group = format!("g{number}");
        let _ = mesh.replicas[0].set(&group, own(&group, 2));
        tokio::time::sleep(pause).await;
        for node in &mut mesh.nodes {
            node.envoy.advance(pause);
        }
    }
    assert_eq!(mesh.revisions(), format!("222{}", "1".repeat(37)));
    mesh.run(10).await;
    assert_eq!(mesh.revisions(), "2".repeat(40));
}

#[tokio::test(start_paused = true)]
async fn a_shared_rollout_ends_when_its_last_group_returns_to_the_earlier_model() {
    let mut mesh = Mesh::start(in_steps, 0).await;
    for number in 0..12 {
        mesh.add(&format!("g{number}"), 0);
    }
    mesh.run(2).await;
    mesh.publish(|group| own(group, 2));
    mesh.run(3).await;
    let id = mesh.steering(0).fleet_status().rollouts[0].id;
    mesh.publish(|group| own(group, 1));
    mesh.run(3).await;
    let cancelled = mesh.steering(0).cancel_shared_rollout(id).await;
    assert_matches!(cancelled, Err(SteeringError::NoRollout));
}

#[tokio::test(start_paused = true)]
async fn a_running_replica_restores_the_decisions_of_the_fleet_that_the_store_has_lost() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    mesh.publish(|group| own(group, BAD));
    mesh.run(5).await;
    mesh.store.wipe();
    // The command makes the replica exchange its state with the store.
    let failed = mesh.steering(0).fleet_status().rollouts[0].id;
    mesh.steering(0).release_fleet().await.unwrap();
    mesh.restart(1);
    mesh.run(1).await;
    let events = mesh.steering(1).fleet_status().events;
    let failure = format!("shared rollout {failed} failed");
    assert!(
        events.iter().any(|event| event.text.starts_with(&failure)),
        "{events:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_group_gets_the_change_of_a_failed_rollout_only_if_another_group_serves_it() {
    for (served_elsewhere, expected) in [(1, '-'), (2, '2')] {
        let plan = plan().with_health_check(|_| async { Err("slow".to_owned()) });
        let settings = move |_| Steering::builder().with_rollout(plan.clone());
        let translator = move |revision| {
            move |group: &str| {
                own(
                    group,
                    if group == "g10" {
                        served_elsewhere
                    } else {
                        revision
                    },
                )
            }
        };
        let mut mesh = Mesh::resume(Remote::default(), settings, translator(1), 12).await;
        mesh.publish(translator(2));
        mesh.run(5).await;
        mesh.add("new", 0);
        mesh.run(2).await;
        assert_eq!(mesh.revisions().pop(), Some(expected));
    }
}

/// Among 4,000 groups, passes without urgent news are a second apart.
#[tokio::test(start_paused = true)]
async fn a_large_fleet_does_not_delay_the_verdict_on_nacks() {
    const STEP: Duration = Duration::from_millis(20);
    for offset in [0, 500] {
        let mut mesh = Mesh::start(in_steps, 0).await;
        for number in 0..8 {
            mesh.add(&format!("g{number}"), 0);
        }
        let idle = own("idle", 1);
        for number in 0..4_000 {
            let _ = mesh.replicas[0].set(&format!("idle{number}"), idle.clone());
        }
        mesh.run(2).await;
        mesh.publish(|group| own(group, BAD));
        // The canaries only answer when their cohort is running.
        tokio::time::sleep(Duration::from_millis(3_000 + offset)).await;
        assert!(mesh.status(7).rollout.unwrap().shared.is_some());
        for _ in 0..15 {
            for node in &mut mesh.nodes {
                node.envoy.advance(STEP);
            }
            tokio::time::sleep(STEP).await;
        }
        assert!(mesh.status(7).rollback.is_some(), "{offset} ms");
    }
}
