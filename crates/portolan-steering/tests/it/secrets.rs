//! Older configurations whose secrets the model or a store does not have.

use std::assert_matches;

use portolan_core::well_known::SECRET;
use portolan_steering::{HoldCause, MemoryStore, Steering, SteeringError, Until};
use portolan_testkit::fixture::{self, Fixture};
use tempfile::tempdir;

use crate::bed::{Envoy, GROUP, Replica, model, routes, run, with};
use crate::disk::on_disk;
use crate::rollout::in_steps;

fn with_key(name: &str, key: &str) -> Fixture {
    fixture::tcp_listener(name).source(format!("-----BEGIN PRIVATE KEY-----{key}"))
}

fn tls(secret: &str) -> [Fixture; 2] {
    [
        fixture::listener("l", "r").uses_secret(secret),
        fixture::secret(secret),
    ]
}

fn secrets(fleet: &[Envoy]) -> Vec<String> {
    let of = |envoy: &Envoy| {
        envoy
            .client
            .discovered(&SECRET)
            .iter()
            .map(|(name, _)| name.to_string())
            .collect()
    };
    fleet.iter().map(of).collect()
}

fn keys(fleet: &[Envoy], listener: &str) -> Vec<String> {
    let of = |envoy: &Envoy| {
        envoy
            .client
            .listeners()
            .remove(listener)
            .unwrap_or_default()
    };
    fleet
        .iter()
        .map(|envoy| of(envoy).rsplit('-').next().unwrap().to_owned())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_nodes_keep_a_rolled_back_listener_that_the_disk_did_not_get() {
    let good = with(
        &model("a"),
        [with_key("t", "good"), with_key("same", "kept")],
    );
    let deleted = with(&model("a"), [with_key("same", "kept")]);
    for bad in [with(&deleted, [with_key("t", "typo")]), deleted] {
        let directory = tempdir().unwrap();
        let mut replica = Replica::start(on_disk(&directory));
        let to = replica.publish(&good);
        replica.publish(&bad);
        replica
            .0
            .steering()
            .rollback(GROUP, to, Until::Released)
            .await
            .unwrap();
        let mut fleet = replica.envoys(0..3);
        run(&mut fleet, 1).await;

        replica = Replica::start(on_disk(&directory));
        fleet
            .iter_mut()
            .for_each(|envoy| envoy.connect_to(&replica.0));
        run(&mut fleet, 1).await;
        replica.publish(&with(&bad, [fixture::endpoints("a", "second")]));
        fleet.extend(replica.envoys(3..4));
        run(&mut fleet, 2).await;
        assert_eq!(keys(&fleet, "t"), ["good", "good", "good", ""]);
        assert_eq!(keys(&fleet, "same"), ["kept"; 4]);
        assert!(
            fleet
                .iter()
                .all(|envoy| envoy.client.endpoints("a") == Some("host=second"))
        );
        assert_eq!(
            replica.holds(),
            [HoldCause::Rollback, HoldCause::MissingSecret]
        );
        let again = replica
            .0
            .steering()
            .rollback(GROUP, to, Until::Released)
            .await;
        assert!(
            again
                .unwrap_err()
                .to_string()
                .contains("Listener \"t\" has an inline secret")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_that_brings_back_an_inline_credential_acts_and_warns() {
    let replica = Replica::start(Steering::builder());
    let to = replica.publish(&with(
        &model("a"),
        [with_key("t", "revoked"), with_key("same", "kept")],
    ));
    replica.publish(&with(
        &model("b"),
        [with_key("t", "new"), with_key("same", "kept")],
    ));
    let preview = replica.0.steering().preview_rollback(GROUP, to).unwrap();
    assert_eq!(preview.inline_credentials, ["Listener \"t\""]);
    assert_eq!(
        (preview.restored.len(), preview.removed),
        (3, vec!["Cluster \"b\"".to_owned()])
    );
    assert_eq!(replica.events(), []);

    replica
        .0
        .steering()
        .rollback(GROUP, to, Until::Released)
        .await
        .unwrap();
    let mut fleet = replica.envoys(0..1);
    run(&mut fleet, 1).await;
    assert_eq!(keys(&fleet, "t"), ["revoked"]);
    assert!(
        replica
            .status()
            .rollback
            .unwrap()
            .reason
            .ends_with("may be revoked, in Listener \"t\"")
    );
}

#[tokio::test(start_paused = true)]
async fn a_rollback_to_a_renamed_secret_is_an_error_until_the_model_has_it_again() {
    let replica = Replica::start(Steering::builder());
    let to = replica.publish(&with(&model("a"), tls("old")));
    let renamed = with(&model("b"), tls("new"));
    replica.publish(&renamed);
    let steering = replica.0.steering();
    let result = steering.rollback(GROUP, to, Until::Released).await;
    assert_matches!(result, Err(SteeringError::MissingSecret(reason)) if reason.contains("secret \"old\""));
    assert!(steering.preview_rollback(GROUP, to).is_err());
    assert_eq!(replica.events(), []);

    replica.publish(&with(&renamed, [fixture::secret("old")]));
    steering.rollback(GROUP, to, Until::Released).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn new_nodes_get_a_renamed_secret_during_a_rollout_or_a_quarantine() {
    let renamed = with(&model("a"), tls("new"));
    let invalid = with(&renamed, [tls("new")[0].clone().bad()]);
    for (steering, next) in [
        (in_steps(), renamed),
        (Steering::builder().with_quarantine(), invalid),
    ] {
        let replica = Replica::start(steering);
        replica.publish(&with(&model("a"), tls("old")));
        let mut fleet = replica.envoys(0..3);
        run(&mut fleet, 1).await;
        replica.publish(&next);
        run(&mut fleet, 5).await;
        let mut late = replica.envoys(3..6);
        run(&mut late, 1).await;
        assert_eq!(
            (secrets(&late), routes(&late)),
            (vec!["old".to_owned(); 3], "aaa".to_owned())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_the_model_removes_but_still_refers_to_is_not_sent_again() {
    let replica = Replica::start(in_steps());
    replica.publish(&with(&model("a"), tls("revoked")));
    run(&mut [], 1).await;
    replica.publish(&with(&model("b"), [tls("revoked")[0].clone().revision(2)]));
    let mut fleet = replica.envoys(3..4);
    run(&mut fleet, 1).await;
    assert_eq!(secrets(&fleet), [""]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_the_old_secret_gives_new_nodes_the_target_of_the_rollout() {
    let store = MemoryStore::default();
    let mut replica = Replica::start(in_steps().with_decisions(store.clone()));
    replica.publish(&with(&model("a"), tls("old")));
    let mut fleet = replica.envoys(3..4);
    run(&mut fleet, 1).await;
    replica = Replica::start(in_steps().with_decisions(store));
    let next = with(&model("b"), tls("new"));
    replica.publish(&next);
    fleet[0].connect_to(&replica.0);
    fleet.extend(replica.envoys(4..5));
    run(&mut fleet, 3).await;
    assert_eq!(
        (routes(&fleet), secrets(&fleet)),
        ("ab".to_owned(), vec!["old".to_owned(), "new".to_owned()])
    );
    assert!(fleet.iter().all(|envoy| envoy.client.missing().is_empty()));
}

#[tokio::test(start_paused = true)]
async fn nodes_that_wait_for_a_pending_secret_take_part_in_searches_and_rollouts() {
    let waiting = |cluster: &str| {
        let listener = fixture::tcp_listener("tls").uses_secret("late");
        let mut out = with(&model(cluster), [listener]).edit();
        out.upsert_pending(&SECRET, "late").unwrap();
        out.build()
    };
    let invalid = with(&waiting("b"), [fixture::static_cluster("x").bad()]);
    for (steering, next, quarantined) in [
        (Steering::builder().with_quarantine(), invalid, 1),
        (in_steps(), waiting("b"), 0),
    ] {
        let replica = Replica::start(steering);
        replica.publish(&waiting("a"));
        let mut fleet = replica.envoys(0..6);
        run(&mut fleet, 20).await;
        replica.publish(&next);
        run(&mut fleet, 60).await;
        assert_eq!(replica.status().quarantine.len(), quarantined);
        assert_eq!(routes(&fleet), "bbbbbb");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollout_fails_for_a_nacked_secret_only_if_it_replaces_another_one() {
    let (bad, second) = (
        fixture::secret("bad").bad(),
        fixture::tcp_listener("second"),
    );
    let moved = [tls("bad")[0].clone(), bad.clone()];
    let added = [second.uses_secret("bad"), bad];
    let renewed = [tls("old")[0].clone(), fixture::secret("old").bad()];
    for (change, expected) in [(moved, "a"), (added, "b"), (renewed, "b")] {
        for steering in [in_steps(), in_steps().with_quarantine()] {
            let replica = Replica::start(steering);
            replica.publish(&with(&model("a"), tls("old")));
            let mut fleet = replica.envoys(0..6);
            run(&mut fleet, 1).await;
            replica.publish(&with(&with(&model("b"), tls("old")), change.clone()));
            run(&mut fleet, 60).await;
            assert_eq!(routes(&fleet), expected.repeat(6));
            let reason = replica.status().rollback.map(|it| it.reason);
            let names_secret = reason.is_some_and(|it| it.contains("the secret \"bad\""));
            assert_eq!(names_secret, expected == "a");
        }
    }
}
