use std::assert_matches;
use std::time::{Duration, SystemTime};

use portolan_core::Snapshot;
use portolan_steering::{
    DecisionStore, HoldCause, Revision, Steering, SteeringBuilder, SteeringError, Until,
};
use portolan_testkit::fixture;

use crate::bed::with;
use crate::disk::on_disk;
use crate::mesh::{Mesh, common, in_steps, labelled, own};
use crate::remote::Link;

fn plain(_replica: usize) -> SteeringBuilder {
    Steering::builder()
}

fn label(text: &str) -> Revision {
    Revision::Label(text.to_owned())
}

/// The model `v2` leaves `g0` as it is, `v3` only changes endpoints, and `v4` changes all groups.
async fn publish_three_models(mesh: &mut Mesh) {
    let second = |group: &str| own(group, if group == "g0" { 1 } else { 2 });
    let third = move |group: &str| with(&second(group), [fixture::endpoints("c", 3)]);
    mesh.publish(move |group| labelled(&second(group), 2));
    mesh.run(10).await;
    mesh.publish(move |group| labelled(&third(group), 3));
    mesh.run(10).await;
    mesh.add("after-v3", 1);
    mesh.run(10).await;
    mesh.publish(|group| own(group, 4));
    mesh.run(10).await;
}

#[tokio::test(start_paused = true)]
async fn all_groups_on_all_replicas_return_to_a_label_or_a_time() {
    for (seconds, name, expected) in [
        (None, "v2", "1222222222222"),
        (None, "v3", "1222222222222"),
        (Some(7), "", "1222222222222"),
        // The last group started later, and keeps its configuration.
        (None, "v1", "1111111111114"),
    ] {
        let start = SystemTime::now();
        let mut mesh = Mesh::start(plain, 12).await;
        publish_three_models(&mut mesh).await;
        let labels = mesh.status(1).history.into_iter().flat_map(|it| it.label);
        assert_eq!(Vec::from_iter(labels), ["v4", "v2", "v1"]);
        let to = seconds.map_or_else(
            || label(name),
            |it| Revision::Time(start + Duration::from_secs(it)),
        );
        let (steering, writes) = (mesh.steering(1), mesh.writes().await);
        let preview = steering.preview_fleet_rollback(&to).unwrap();
        assert_eq!(preview.changed.len() + preview.unavailable.len(), 7);
        assert_eq!(preview.unavailable.len(), usize::from(name == "v1"));
        mesh.run(1).await;
        assert_eq!(mesh.revisions(), "4".repeat(13));

        steering.rollback_fleet(to.clone()).await.unwrap();
        mesh.publish(|group| with(&own(group, 5), [fixture::endpoints("c", 5)]));
        mesh.run(2).await;
        assert_eq!(
            (&*mesh.revisions(), mesh.writes().await - writes),
            (expected, 1),
            "{to}"
        );
        assert!(
            mesh.nodes
                .iter()
                .all(|it| it.envoy.client.endpoints("c") == Some("host=5"))
        );
        assert_eq!(mesh.steering(0).fleet_status().rollback.unwrap().to, to);
        mesh.steering(0).release_fleet().await.unwrap();
        mesh.run(2).await;
        assert_eq!(mesh.revisions(), "5".repeat(13));
        assert_matches!(
            steering.release_fleet().await,
            Err(SteeringError::NothingToRelease)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_label_or_time_is_an_error_and_changes_nothing() {
    let mesh = Mesh::start(plain, 2).await;
    let hour = Duration::from_hours(1);
    for to in [
        label("v9"),
        Revision::Time(SystemTime::now() - hour),
        Revision::Time(SystemTime::now() + hour),
    ] {
        let result = mesh.steering(0).rollback_fleet(to).await;
        assert_matches!(result, Err(SteeringError::UnknownRevision(_)));
    }
    assert!(mesh.steering(0).fleet_status().rollback.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_new_node_waits_unless_its_model_is_a_target_and_never_gets_that_of_another_group() {
    let mut mesh = Mesh::start(plain, 12).await;
    let model = |group: &str, revision: u32| -> Snapshot {
        match (group.starts_with("stable"), revision) {
            (true, _) => labelled(&common(7), revision),
            (false, 1) => own(group, 1),
            // The mistake makes all tenants equal.
            (false, _) => common(revision),
        }
    };
    mesh.publish(move |group| model(group, 1));
    mesh.add("stable-1", 1);
    mesh.run(5).await;
    mesh.publish(move |group| model(group, 2));
    mesh.run(5).await;
    mesh.steering(0).rollback_fleet(label("v1")).await.unwrap();
    mesh.run(1).await;
    for group in ["stable-2", "new", "other"] {
        mesh.add(group, 1);
    }
    mesh.reconnect(0, 1);
    mesh.run(60).await;
    assert_eq!(mesh.revisions(), "11111111111177--");
    assert_eq!(mesh.holds(14), [HoldCause::NoEarlierConfig]);
    assert!(mesh.steering(1).try_release("new").await.unwrap());
    mesh.run(2).await;
    assert_eq!(mesh.revisions(), "111111111111772-");
}

#[tokio::test(start_paused = true)]
async fn a_change_that_only_canaries_had_is_no_target() {
    let mut mesh = Mesh::start(in_steps, 12).await;
    mesh.publish(|group| own(group, 2));
    mesh.run(5).await;
    mesh.steering(0).rollback_fleet(label("v2")).await.unwrap();
    mesh.run(30).await;
    assert_eq!(mesh.revisions(), "1".repeat(12));
    mesh.steering(1).release_fleet().await.unwrap();
    mesh.run(5).await;
    assert_eq!(mesh.revisions(), "222111111111");
}

#[tokio::test(start_paused = true)]
async fn the_release_of_the_fleet_keeps_the_rollback_of_a_single_group() {
    let mut mesh = Mesh::start(plain, 12).await;
    publish_three_models(&mut mesh).await;
    let (steering, to) = (mesh.steering(0), mesh.status(2).history[1].id);
    let author = steering.on_behalf_of("ana", "errors");
    author.rollback("g2", to, Until::Released).await.unwrap();
    assert_eq!(
        mesh.status(2).rollback.unwrap().reason,
        "requested by ana: errors"
    );
    author.rollback_fleet(label("v2")).await.unwrap();
    assert!(
        mesh.status(0)
            .rollback
            .unwrap()
            .reason
            .ends_with("\"v2\"; requested by ana: errors")
    );
    steering.release_fleet().await.unwrap();
    mesh.run(2).await;
    assert_eq!(mesh.revisions(), "4424444444444");
}

#[tokio::test(start_paused = true)]
async fn the_rollback_survives_the_restart_of_all_replicas_and_the_loss_of_the_store() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let paths = directories.each_ref().map(|it| it.path().to_owned());
    let mut mesh = Mesh::start(move |replica| on_disk(&paths[replica]), 12).await;
    publish_three_models(&mut mesh).await;
    mesh.steering(0).rollback_fleet(label("v2")).await.unwrap();
    mesh.run(2).await;
    // A publication waits for the disk, and so for the writes before it.
    mesh.publish(|group| with(&own(group, 4), [fixture::endpoints("c", 4)]));
    mesh.store.wipe();
    (0..2).for_each(|replica| mesh.restart(replica));
    mesh.add("new", 0);
    mesh.add("g3", 1);
    mesh.run(5).await;
    assert_eq!(mesh.revisions(), "1222222222222-2");
    assert_eq!(mesh.status(1).history[1].label.as_deref(), Some("v2"));
}

#[tokio::test(start_paused = true)]
async fn unreadable_decisions_of_the_fleet_are_reported_until_a_release_discards_them() {
    for (value, error) in [("x", "expected value"), (r#"{"format":2}"#, "format 2")] {
        let mut mesh = Mesh::start(plain, 2).await;
        mesh.store
            .swap("fleet/decisions", 0, Some(value.into()))
            .await
            .unwrap();
        mesh.restart(0);
        mesh.publish(|group| with(&own(group, 2), [fixture::endpoints("c", 2)]));
        mesh.run(3).await;
        assert_eq!(mesh.revisions(), "12");
        assert_eq!(mesh.nodes[0].envoy.client.endpoints("c"), Some("host=2"));
        for replica in 0..2 {
            assert!(mesh.steering(replica).holds()[0].reason.contains(error));
        }
        mesh.steering(0).release_fleet().await.unwrap();
        mesh.run(3).await;
        assert_eq!(mesh.revisions(), "22");
        assert!(mesh.steering(0).holds().is_empty() && mesh.steering(1).holds().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_node_also_waits_during_an_outage_of_the_store() {
    let mut mesh = Mesh::start(plain, 12).await;
    publish_three_models(&mut mesh).await;
    mesh.steering(0).rollback_fleet(label("v2")).await.unwrap();
    mesh.run(1).await;
    mesh.store.set(Link::Fails);
    mesh.run(15).await;
    mesh.add("new", 1);
    mesh.run(15).await;
    assert_eq!(mesh.revisions(), "1222222222222-");
}
