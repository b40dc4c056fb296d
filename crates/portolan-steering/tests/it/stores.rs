use std::assert_matches;
use std::time::Duration;

use portolan_core::SnapshotWriter;
use portolan_steering::{
    ConfigId, DecisionStore, DiskStore, HoldCause, MemoryStore, Steering, SteeringError, Until,
};
use portolan_testkit::fixture;
use tokio::time::{advance, timeout};

use crate::bed::{GROUP, Replica, fleet, model, routes, run, with};
use crate::disk::on_disk;
use crate::remote::{Link, Remote};
use crate::rollback::roll_back;
use crate::rollout::in_steps;

#[tokio::test(start_paused = true)]
async fn both_stores_compare_swap_list_and_notify() {
    let directory = tempfile::tempdir().unwrap();
    let disk = DiskStore::open(directory.path().join("db")).unwrap();
    for store in [&disk as &dyn DecisionStore, &MemoryStore::default()] {
        for (key, is_new) in [("a/1", true), ("a/1", false), ("b/a/1", true)] {
            assert_eq!(store.swap(key, 0, Some(vec![7])).await.unwrap(), is_new);
        }
        assert_eq!(store.get("a/1").await.unwrap(), Some((1, vec![7])));
        assert_eq!(
            store.list("a/").await.unwrap(),
            (2, vec![("a/1".to_owned(), 1)])
        );
        assert!(
            timeout(Duration::from_secs(1), store.changed(2))
                .await
                .is_err()
        );
        assert!(store.swap("a/1", 1, None).await.unwrap());
        store.changed(2).await.unwrap();
        assert_eq!(store.get("a/1").await.unwrap(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn changes_and_rollbacks_work_during_an_outage_of_the_store_and_are_shared_afterwards() {
    let remote = Remote::default();
    let (cut, mut envoys) = fleet(Steering::builder().with_decisions(remote.clone()), 2).await;
    let (other, more) = fleet(
        Steering::builder().with_decisions(remote.with_own_link()),
        1,
    )
    .await;
    envoys.extend(more);
    let good = cut.status().model;
    remote.set(Link::Hangs);
    cut.publish(&model("b"));
    other.publish(&model("b"));
    run(&mut envoys, 1).await;
    assert_eq!(routes(&envoys), "bbb");
    let result = cut
        .0
        .steering()
        .rollback(GROUP, good, Until::ModelChanges)
        .await;
    assert_matches!(result, Err(SteeringError::NotStored(_)));
    run(&mut envoys, 1).await;
    assert_eq!((&*routes(&envoys), cut.status().errors.len()), ("aab", 1));
    remote.set(Link::Works);
    run(&mut envoys, 8).await;
    assert_eq!((&*routes(&envoys), cut.status().errors.len()), ("aaa", 0));
}

#[tokio::test(start_paused = true)]
async fn a_rollout_pauses_during_an_outage_of_the_store() {
    let remote = Remote::default();
    let (replica, mut fleet) = fleet(in_steps().with_decisions(remote.clone()), 4).await;
    remote.set(Link::Hangs);
    replica.publish(&model("b"));
    run(&mut fleet, 60).await;
    assert_eq!(routes(&fleet), "bbba");
    remote.set(Link::Works);
    run(&mut fleet, 20).await;
    assert_eq!(routes(&fleet), "bbbb");
}

#[tokio::test(start_paused = true)]
async fn concurrent_writers_agree_and_do_not_fill_the_store() {
    let remote = Remote::default();
    let replicas = [(); 3].map(|()| Replica::start(in_steps().with_decisions(remote.clone())));
    let mut fleet: Vec<_> = (0..6)
        .flat_map(|at| replicas[at % 3].envoys(at..at + 1))
        .collect();
    for cluster in ["a", "b", "c", "d", "e"] {
        let ids = replicas
            .each_ref()
            .map(|replica| replica.publish(&model(cluster)));
        run(&mut fleet, 18).await;
        assert_eq!(
            replicas.each_ref().map(|replica| replica.status().served),
            ids
        );
        assert!(remote.list("content/").await.unwrap().1.len() <= replicas.len());
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_decisions_are_reported_until_a_release_discards_them() {
    for prefix in ["decisions/", "content/"] {
        let store = MemoryStore::default();
        let (mut replica, mut fleet) =
            fleet(Steering::builder().with_decisions(store.clone()), 3).await;
        roll_back(&replica, &mut fleet, Until::Released).await;
        let (key, revision) = store.list(prefix).await.unwrap().1.remove(0);
        store.swap(&key, revision, Some(vec![0])).await.unwrap();
        replica = Replica::start(Steering::builder().with_decisions(store));
        replica.publish(&model("b"));
        fleet
            .iter_mut()
            .for_each(|envoy| envoy.connect_to(&replica.0));
        run(&mut fleet, 2).await;
        assert_eq!(routes(&fleet), "aaa");
        assert!(replica.status().errors[0].contains("cannot read the stored decisions"));
        replica.0.steering().release(GROUP).await.unwrap();
        run(&mut fleet, 2).await;
        assert_eq!(routes(&fleet), "bbb");
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_that_is_damaged_into_valid_json_is_reported() {
    let store = MemoryStore::default();
    let (replica, mut fleet) = fleet(Steering::builder().with_decisions(store.clone()), 3).await;
    roll_back(&replica, &mut fleet, Until::Released).await;
    let (revision, record) = store.get("decisions/edge").await.unwrap().unwrap();
    let [good, bad] =
        ["a", "b"].map(|cluster| format!(r#""base":"{}""#, ConfigId::of(&model(cluster))));
    let damaged = String::from_utf8(record).unwrap().replace(&good, &bad);
    store
        .swap("decisions/edge", revision, Some(damaged.into()))
        .await
        .unwrap();
    run(&mut fleet, 2).await;
    assert_eq!(routes(&fleet), "aaa");
    assert!(replica.status().errors[0].contains("the checksum is wrong"));
}

#[tokio::test(start_paused = true)]
async fn decisions_only_expire_after_their_group() {
    let store = MemoryStore::default();
    let (replica, mut fleet) = fleet(Steering::builder().with_decisions(store.clone()), 3).await;
    roll_back(&replica, &mut fleet, Until::Released).await;
    drop(fleet);
    for (days, keys) in [(40, 2), (29, 2), (2, 0)] {
        advance(Duration::from_secs(days * 86_400)).await;
        run(&mut [], 1).await;
        assert_eq!(store.list("").await.unwrap().1.len(), keys);
        replica.0.clear(&GROUP.to_owned());
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_restore_the_newest_decisions_to_a_store_that_lost_them() {
    let (remote, directory) = (Remote::default(), tempfile::tempdir().unwrap());
    let own = remote.with_own_link();
    let (mut first, mut envoys) = fleet(on_disk(&directory).with_decisions(own.clone()), 3).await;
    roll_back(&first, &mut envoys, Until::Released).await;
    remote.wipe();
    first = Replica::start(on_disk(&directory).with_decisions(own.clone()));
    envoys
        .iter_mut()
        .for_each(|envoy| envoy.connect_to(&first.0));
    let second = Replica::start(Steering::builder().with_decisions(remote.clone()));
    first.publish(&model("b"));
    second.publish(&model("b"));
    run(&mut envoys, 2).await;
    assert_eq!(
        (&*routes(&envoys), second.status().served),
        ("aaa", first.status().served)
    );

    // The first replica misses the release, and is the first to see the next loss.
    own.set(Link::Fails);
    second.0.steering().release(GROUP).await.unwrap();
    remote.set(Link::Fails);
    remote.wipe();
    for link in [own, remote] {
        link.set(Link::Works);
        run(&mut envoys, 15).await;
    }
    assert_eq!(routes(&envoys), "bbb");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_that_the_store_did_not_get_survives_a_restart_unless_a_later_decision_exists() {
    for (is_overruled, expected) in [(false, "a"), (true, "b")] {
        let (remote, directory) = (Remote::default(), tempfile::tempdir().unwrap());
        let (replica, _) = fleet(on_disk(&directory).with_decisions(remote.clone()), 0).await;
        let (good, bad) = (replica.status().model, replica.publish(&model("b")));
        remote.set(Link::IsFull);
        replica
            .0
            .steering()
            .rollback(GROUP, good, Until::Released)
            .await
            .unwrap_err();
        run(&mut [], 1).await;
        drop(replica);
        run(&mut [], 1).await;
        remote.set(Link::Works);
        if is_overruled {
            let other = Replica::start(Steering::builder().with_decisions(remote.clone()));
            other.publish(&model("b"));
            // The clock of each replica starts at the real time.
            run(&mut [], 60).await;
            other
                .0
                .steering()
                .rollback(GROUP, bad, Until::Released)
                .await
                .unwrap();
        }
        let replica = Replica::start(on_disk(&directory).with_decisions(remote));
        replica.publish(&model("b"));
        let mut envoys = replica.envoys(0..1);
        run(&mut envoys, 1).await;
        assert_eq!(routes(&envoys), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn reconnected_nodes_get_endpoints_but_no_configuration_while_the_decisions_are_unknown() {
    let remote = Remote::default();
    let (_, mut envoys) = fleet(Steering::builder().with_decisions(remote.clone()), 3).await;
    remote.set(Link::Hangs);
    let replica = Replica::start(Steering::builder().with_decisions(remote));
    replica.publish(&with(&model("b"), [fixture::endpoints("a", "second")]));
    envoys
        .iter_mut()
        .for_each(|envoy| envoy.connect_to(&replica.0));
    run(&mut envoys, 6).await;
    assert_eq!(
        (&*routes(&envoys), envoys[0].client.endpoints("a")),
        ("aaa", Some("host=second"))
    );
    assert!(replica.status().errors[0].contains("until the store works or the group is released"));
    replica.0.steering().release(GROUP).await.unwrap_err();
    run(&mut envoys, 1).await;
    assert_eq!(routes(&envoys), "bbb");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_of_a_newer_release_stays_in_effect_and_in_the_store() {
    for (known, newer, error) in [
        ("\"rolled_back\"", "\"newer_kind\"", ""),
        ("\"released\"", "\"newer_end\"", ""),
        ("\"Rollback\"", "\"NewerPhase\"", ""),
        ("\"format\":1,", "\"format\":1,\"newer_field\":[],", ""),
        (
            "\"format\":1,",
            "\"format\":2,\"content\":7,",
            "format 2 is not supported",
        ),
    ] {
        let store = MemoryStore::default();
        let (replica, mut envoys) =
            fleet(Steering::builder().with_decisions(store.clone()), 3).await;
        roll_back(&replica, &mut envoys, Until::Released).await;
        let read = async || {
            store
                .get("decisions/edge")
                .await
                .unwrap()
                .map(|(at, bytes)| (at, String::from_utf8(bytes).unwrap()))
        };
        let (revision, record) = read().await.unwrap();
        assert!(record.contains(known));
        // The newer release would write another checksum.
        let record = format!("{}}}", record.split_once(r#","checksum":""#).unwrap().0);
        store
            .swap(
                "decisions/edge",
                revision,
                Some(record.replace(known, newer).into()),
            )
            .await
            .unwrap();

        let replica = Replica::start(Steering::builder().with_decisions(store.clone()));
        replica.publish(&model("c"));
        envoys
            .iter_mut()
            .for_each(|envoy| envoy.connect_to(&replica.0));
        run(&mut envoys, 2).await;
        let errors = replica.status().errors.concat();
        assert!(
            errors.contains(error) && errors.is_empty() == error.is_empty(),
            "{errors}"
        );
        assert_eq!(routes(&envoys), "aaa", "{newer}");
        assert!(read().await.unwrap().1.contains(newer) || newer.contains("newer_field"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_for_a_rollout_that_another_replica_has_ended_is_an_error() {
    let remote = Remote::default();
    let replicas = [(); 2].map(|()| Replica::start(in_steps().with_decisions(remote.clone())));
    for cluster in ["a", "b"] {
        replicas
            .iter()
            .for_each(|replica| _ = replica.publish(&model(cluster)));
        run(&mut [], 1).await;
    }
    let [first, second] = replicas.each_ref().map(|replica| replica.0.steering());
    let results = tokio::join!(first.complete_rollout(GROUP), second.cancel_rollout(GROUP));
    assert_matches!(
        results,
        (Ok(()), Err(SteeringError::RolloutEnded)) | (Err(SteeringError::RolloutEnded), Ok(()))
    );
}

#[tokio::test(start_paused = true)]
async fn a_slow_store_is_reported_and_delays_no_endpoints_after_a_start() {
    let remote = Remote::default();
    let steering = || Steering::builder().with_decisions(remote.clone());
    let (replica, mut fleet) = fleet(steering(), 3).await;
    roll_back(&replica, &mut fleet, Until::Released).await;
    remote.set(Link::IsSlow);
    let replica = Replica::start(steering());
    replica.publish(&with(&model("b"), [fixture::endpoints("a", "second")]));
    for envoy in &mut fleet {
        envoy.connect_to(&replica.0);
    }
    // The first read of the group ends after 12 s.
    run(&mut fleet, 7).await;
    assert_eq!(fleet[0].client.endpoints("a"), Some("host=second"));
    run(&mut fleet, 60).await;
    assert_eq!(routes(&fleet), "aaa");
    assert_eq!(replica.holds(), [HoldCause::StoreSlow, HoldCause::Rollback]);
    remote.set(Link::Works);
    run(&mut fleet, 20).await;
    assert_eq!(replica.holds(), [HoldCause::Rollback]);
}

#[tokio::test(start_paused = true)]
async fn the_backlog_of_a_replica_does_not_repeat_models_that_the_store_has_passed() {
    for has_nodes in [false, true] {
        let remote = Remote::default();
        let link = remote.with_own_link();
        let (first, mut nodes) = fleet(in_steps().with_decisions(remote), 6).await;
        let late = Replica::start(in_steps().with_decisions(link.clone()));
        late.publish(&model("a"));
        // Its canaries add reports to the backlog.
        let mut late_nodes = late.envoys(0..usize::from(has_nodes));
        run(&mut late_nodes, 1).await;
        link.set(Link::Fails);
        for cluster in ["b", "c"] {
            first.publish(&model(cluster));
            late.publish(&model(cluster));
            run(&mut late_nodes, 1).await;
            run(&mut nodes, 40).await;
        }
        assert_eq!(routes(&nodes), "cccccc");

        let events = first.events();
        link.set(Link::Works);
        run(&mut nodes, 5).await;
        assert_eq!(late.status().served, first.status().model);
        assert_eq!(first.events(), events);
    }
}
