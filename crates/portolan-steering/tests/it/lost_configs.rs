//! Stores in which version 0.1.4 has dropped a listener with an inline key. `../format-2/README.md` describes the files.

use std::fs;

use portolan_core::Snapshot;
use portolan_steering::{ConfigId, HoldCause, Steering, Until};
use portolan_testkit::fixture;
use tempfile::{TempDir, tempdir};

use crate::bed::{Envoy, GROUP, INLINE_KEY, Replica, model, routes, run, with};
use crate::disk::on_disk;
use crate::released::data;

fn with_key(cluster: &str) -> Snapshot {
    with(
        &model(cluster),
        [fixture::listener("l", "r").source(INLINE_KEY)],
    )
}

fn with_two_keys(cluster: &str) -> Snapshot {
    with(
        &with_key(cluster),
        [fixture::static_cluster("mtls").source(INLINE_KEY)],
    )
}

/// Starts a replica with a copy of the file, and connects Envoys that have this configuration.
async fn upgrade(file: &str, running: &Snapshot) -> (TempDir, Replica, Vec<Envoy>) {
    let before = Replica::start(Steering::builder());
    before.publish(running);
    let mut fleet = before.envoys(0..3);
    run(&mut fleet, 1).await;

    let directory = tempdir().unwrap();
    let damaged = fs::read(data("../format-2/damaged").join(file)).unwrap();
    fs::write(directory.path().join("db"), damaged).unwrap();
    let replica = Replica::start(on_disk(&directory));
    for envoy in &mut fleet {
        envoy.connect_to(&replica.0);
    }
    run(&mut fleet, 1).await;
    (directory, replica, fleet)
}

fn history(replica: &Replica) -> Vec<ConfigId> {
    Vec::from_iter(replica.status().history.iter().map(|config| config.id))
}

#[track_caller]
fn assert_serves(fleet: &[Envoy], cluster: &str) {
    for envoy in fleet {
        assert!(
            envoy.client.listeners().contains_key("l"),
            "{}",
            envoy.transcript()
        );
    }
    assert_eq!(routes(fleet), cluster.repeat(fleet.len()));
}

#[tokio::test(start_paused = true)]
async fn running_nodes_keep_their_listener_during_a_rollback_to_a_lost_configuration() {
    for (file, [target, source]) in [
        ("rolled-back.db", ["a", "b"].map(with_key)),
        ("beside-omitted.db", ["a", "b"].map(with_two_keys)),
    ] {
        let (_directory, replica, mut fleet) = upgrade(file, &target).await;
        let steering = replica.0.steering();
        let lost = ConfigId::of(&target);
        // Before the first model, only a command gives running nodes a stored configuration.
        let _ = steering.rollback(GROUP, lost, Until::Released).await;
        run(&mut fleet, 20).await;
        assert_serves(&fleet, "a");

        let newest = replica.publish(&source);
        run(&mut fleet, 20).await;
        assert_serves(&fleet, "a");
        assert_eq!(history(&replica), [newest, ConfigId::of(&model("z"))]);
        assert!(replica.holds().contains(&HoldCause::StoreFailed), "{file}");
        assert!(
            steering
                .rollback(GROUP, lost, Until::Released)
                .await
                .is_err()
        );

        steering.release(GROUP).await.unwrap();
        run(&mut fleet, 20).await;
        assert_serves(&fleet, "b");
        assert_eq!(replica.holds(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_revert_in_the_source_brings_a_lost_configuration_back() {
    let (_directory, replica, mut fleet) = upgrade("rolled-back.db", &with_key("a")).await;
    replica.publish(&with_key("a"));
    fleet.extend(replica.envoys(3..6));
    run(&mut fleet, 2).await;
    assert_serves(&fleet, "a");
}

#[tokio::test(start_paused = true)]
async fn no_older_configuration_takes_the_place_of_a_lost_model() {
    let (_directory, replica, mut fleet) = upgrade("model.db", &with_key("b")).await;
    fleet.extend(replica.envoys(3..4));
    run(&mut fleet, 2).await;
    assert_eq!(routes(&fleet), "bbb-");

    let newest = replica.publish(&with_key("b"));
    run(&mut fleet, 2).await;
    assert_serves(&fleet, "b");
    assert_eq!(history(&replica), [newest, ConfigId::of(&model("z"))]);
}
