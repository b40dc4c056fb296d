//! The effects of NACKs during a rollout: on nodes without the label, on the valid parts of the change, and on other groups.

use portolan_core::Snapshot;
use portolan_steering::EventKind::{Quarantined, RolloutFailed};
use portolan_steering::{HoldCause, MemoryStore, Sharing, Until};
use portolan_testkit::fixture;

use crate::bed::{Envoy, GROUP, fleet, model, routes, run, with};
use crate::mesh::{self, BAD, Mesh, own};
use crate::rollout::{assert_failed, in_steps};

fn with_bad(cluster: &str) -> Snapshot {
    with(&model(cluster), [fixture::static_cluster("x").bad()])
}

fn have_nacked(fleet: &[Envoy]) -> bool {
    let mut transcripts = fleet.iter().map(|it| it.transcript().to_string());
    transcripts.any(|it| it.contains("NACK"))
}

#[tokio::test(start_paused = true)]
async fn a_nack_of_all_labelled_canaries_ends_the_step_without_a_quorum() {
    let (replica, mut fleet) = fleet(in_steps(), 6).await;
    fleet.drain(..2);
    replica.publish(&with_bad("b"));
    run(&mut fleet, 3).await;
    assert_failed(&replica, "all labelled canaries NACKed");
    assert!(!have_nacked(&fleet[1..]));
}

#[tokio::test(start_paused = true)]
async fn a_step_fails_without_the_canaries_of_a_replica_that_gets_the_change_late() {
    let store = MemoryStore::default();
    let steering = || in_steps().with_decisions(store.clone());
    let (early, mut envoys) = fleet(steering(), 1).await;
    let (late, _) = fleet(steering(), 0).await;
    envoys.extend(late.envoys(1..6));
    run(&mut envoys, 1).await;

    early.publish(&with_bad("b"));
    run(&mut envoys, 3).await;
    assert_failed(&early, "all labelled canaries NACKed");

    late.publish(&with_bad("b"));
    run(&mut envoys, 30).await;
    assert_failed(&late, "all labelled canaries NACKed");
    assert_eq!(routes(&envoys), "aaaaaa");
    assert!(!have_nacked(&envoys[1..]));
}

#[tokio::test(start_paused = true)]
async fn a_rollout_passes_without_the_canaries_of_a_replica_that_lacks_the_change() {
    let store = MemoryStore::default();
    let steering = || in_steps().with_decisions(store.clone());
    let (early, mut envoys) = fleet(steering(), 1).await;
    let (late, _) = fleet(steering(), 0).await;
    envoys.extend(late.envoys(1..3));
    envoys.extend(early.envoys(3..6));
    run(&mut envoys, 1).await;

    early.publish(&model("b"));
    run(&mut envoys, 3).await;
    assert_eq!(routes(&envoys), "baaaaa");
    run(&mut envoys, 120).await;
    assert_eq!(routes(&envoys), "bbbbbb");
    assert_eq!(late.status().holds[0].cause, HoldCause::ReplicasDiffer);
}

#[tokio::test(start_paused = true)]
async fn no_other_group_gets_a_change_that_the_only_labelled_canary_nacks() {
    let mut mesh = Mesh::start(|it| mesh::in_steps(it).with_quarantine(), 12).await;
    mesh.nodes.drain(1..3);
    mesh.publish(|group| own(group, BAD));
    mesh.run(60).await;
    assert_eq!(mesh.nacking(), [0]);
    let reason = mesh.status(5).rollback.unwrap().reason;
    assert!(reason.ends_with("in the groups \"g0\""), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_group_does_not_follow_other_groups_past_its_own_nacking_canary() {
    let mut mesh = Mesh::start(mesh::in_steps, 12).await;
    mesh.add("g0", 0);
    mesh.run(2).await;
    mesh.publish(|group| own(group, if group == "g0" { BAD } else { 2 }));
    mesh.run(20).await;
    assert_eq!(mesh.revisions(), "1222222222221");
    assert_eq!(mesh.nacking(), [0]);
}

#[tokio::test(start_paused = true)]
async fn after_a_rollback_the_remaining_and_later_changes_roll_out_without_the_invalid_part() {
    for canaries in [1, 3] {
        let store = MemoryStore::default();
        let steering = || in_steps().with_quarantine().with_decisions(store.clone());
        let (first, mut envoys) = fleet(steering(), 2).await;
        let (second, _) = fleet(steering(), 0).await;
        envoys.extend(second.envoys(2..6));
        envoys.drain(..3 - canaries);
        run(&mut envoys, 1).await;
        let publish = |next: &Snapshot| [&first, &second].map(|it| it.publish(next));
        let state = |own: &str, other: &str| own.repeat(canaries) + &other.repeat(3);
        publish(&with_bad("b"));
        run(&mut envoys, 4).await;
        assert_failed(&first, "NACKed");
        assert_eq!(routes(&envoys), state("a", "a"));
        run(&mut envoys, 6).await;
        assert_eq!(routes(&envoys), state("b", "a"));
        run(&mut envoys, 12).await;
        assert_eq!(routes(&envoys), state("b", "b"));
        assert_eq!(first.holds()[0], HoldCause::Quarantine);
        publish(&with_bad("c"));
        run(&mut envoys, 5).await;
        assert_eq!(routes(&envoys), state("c", "b"));
        run(&mut envoys, 10).await;
        assert_eq!(routes(&envoys), state("c", "c"));
        let events = second.events().into_iter();
        let events = events.filter(|it| [RolloutFailed, Quarantined].contains(it));
        assert_eq!(Vec::from_iter(events), [RolloutFailed, Quarantined]);

        // The correction has its steps too.
        publish(&with(&model("c"), [fixture::static_cluster("x")]));
        run(&mut envoys, 5).await;
        assert!(!envoys[canaries].client.clusters().contains_key("x"));
        run(&mut envoys, 10).await;
        assert!(envoys[canaries].client.clusters().contains_key("x"));
        assert!(first.status().quarantine.is_empty() && !have_nacked(&envoys[canaries..]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_quarantine_does_not_end_the_rollback_of_an_operator() {
    let (replica, mut fleet) = fleet(in_steps().with_quarantine(), 6).await;
    let good = replica.status().model;
    replica.publish(&with_bad("b"));
    run(&mut fleet, 2).await;
    let steering = replica.0.steering();
    let rollback = steering.rollback(GROUP, good, Until::ModelChanges);
    rollback.await.unwrap();
    run(&mut fleet, 30).await;
    assert_eq!(routes(&fleet), "aaaaaa");
}

#[tokio::test(start_paused = true)]
async fn a_group_with_a_healthy_canary_is_not_rolled_back_by_the_nacks_of_other_groups() {
    // With few groups, each has a record, and the replica without the canary of `shop` can write its verdict first.
    for (groups, sharing, shop) in [
        (12, Sharing::SmallGroups, "22"),
        (4, Sharing::SmallGroups, "22"),
        (12, Sharing::AllGroups, "11"),
    ] {
        for late in [0, 3] {
            let labelled = ["n0", "n1", "n2", &format!("n{groups}")].map(str::to_owned);
            let first =
                portolan_steering::Step::nodes(move |it| labelled.contains(&it.id().to_owned()));
            let plan = crate::rollout::plan([first]);
            let settings = move |it| {
                mesh::in_steps(it)
                    .with_rollout(plan.clone())
                    .with_sharing(sharing)
            };
            let mut mesh = Mesh::start(settings, groups).await;
            (0..2).for_each(|replica| mesh.add("shop", replica));
            mesh.run(2).await;
            let model = |shop| {
                move |group: &str| match group {
                    "g0" | "g1" | "g2" => own(group, BAD),
                    "shop" => own(group, shop),
                    _ => own(group, 2),
                }
            };
            mesh.publish(model(1));
            mesh.run(late).await;
            mesh.publish(model(2));
            mesh.run(25).await;
            assert_eq!(
                mesh.revisions(),
                "1".repeat(groups) + shop,
                "{sharing:?} {late}"
            );
            let reason = mesh.status(3).rollback.unwrap().reason;
            assert!(reason.ends_with(r#"groups "g0", "g1", "g2""#), "{reason}");
            assert!(!mesh.status(0).rollback.unwrap().reason.contains("waits"));
        }
    }
}
