use std::assert_matches;

use portolan_core::SnapshotWriter;
use portolan_core::well_known::SECRET;
use portolan_steering::{ConfigId, MemoryStore, Steering, SteeringError, Until};
use portolan_testkit::fixture;

use crate::bed::{Envoy, GROUP, Replica, fleet, model, routes, run, with};

/// Publishes `b`, and returns to `a`.
pub(crate) async fn roll_back(replica: &Replica, fleet: &mut [Envoy], until: Until) {
    replica.publish(&model("b"));
    run(fleet, 10).await;
    assert_eq!(routes(fleet), "bbb");
    replica
        .0
        .steering()
        .rollback(GROUP, ConfigId::of(&model("a")), until)
        .await
        .unwrap();
    run(fleet, 10).await;
    assert_eq!(routes(fleet), "aaa");
}

#[tokio::test(start_paused = true)]
async fn a_new_configuration_ends_a_rollback_but_the_bad_one_needs_a_release() {
    let (replica, mut fleet) = fleet(Steering::builder(), 3).await;
    roll_back(&replica, &mut fleet, Until::ModelChanges).await;
    for (cluster, expected) in [("b", "aaa"), ("c", "ccc"), ("d", "ddd"), ("b", "ddd")] {
        replica.publish(&model(cluster));
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), expected);
    }
    assert!(replica.status().history[0].is_denied);
    replica.0.steering().release(GROUP).await.unwrap();
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "bbb");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_until_released_outlasts_the_history_and_the_group() {
    let (replica, mut fleet) = fleet(Steering::builder().with_history(2), 3).await;
    roll_back(&replica, &mut fleet, Until::Released).await;
    for cluster in ["c", "d", "e"] {
        replica.publish(&model(cluster));
        run(&mut fleet, 1).await;
        assert_eq!(routes(&fleet), "aaa");
    }
    fleet.clear();
    replica.0.clear(&GROUP.to_owned());
    assert!(replica.0.groups().is_empty());
    replica.publish(&model("f"));
    let mut fleet = replica.envoys(0..3);
    fleet.iter_mut().for_each(Envoy::drive);
    assert_eq!(routes(&fleet), "---", "the model waits for the decisions");
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "aaa");
}

#[tokio::test(start_paused = true)]
async fn endpoints_and_secrets_follow_the_model_during_a_rollback() {
    let (replica, mut fleet) = fleet(Steering::builder(), 3).await;
    let good = with(
        &model("a"),
        [fixture::cluster("a").uses_secret("s"), fixture::secret("s")],
    );
    let bad = with(&good, [fixture::route("r", ["a"]).revision(2)]);
    let good = replica.publish(&good);
    replica.publish(&bad);
    replica
        .0
        .steering()
        .rollback(GROUP, good, Until::ModelChanges)
        .await
        .unwrap();
    replica.publish(&with(
        &bad,
        [
            fixture::endpoints("a", "second"),
            fixture::secret("s").revision(2),
        ],
    ));
    run(&mut fleet, 1).await;
    for envoy in &fleet {
        assert_eq!(envoy.client.routes()["r"], "to=a");
        assert_eq!(envoy.client.endpoints("a"), Some("host=second"));
        assert_eq!(envoy.client.discovered(&SECRET)[0].1, "rev=2");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_obeys_a_rollback_to_a_configuration_that_it_never_had() {
    let store = MemoryStore::default();
    let steering = || Steering::builder().with_decisions(store.clone());
    let (first, mut fleet) = fleet(steering(), 3).await;
    roll_back(&first, &mut fleet, Until::ModelChanges).await;
    let second = Replica::start(steering());
    second.publish(&model("b"));
    fleet.extend(second.envoys(3..5));
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "aaaaa");
    second.0.steering().release(GROUP).await.unwrap();
    run(&mut fleet, 1).await;
    assert_eq!(routes(&fleet), "bbbbb");
}

#[tokio::test(start_paused = true)]
async fn invalid_commands_change_nothing() {
    let (replica, _) = fleet(Steering::builder(), 0).await;
    let (steering, unknown) = (replica.0.steering(), ConfigId::of(&model("x")));
    assert_matches!(
        steering.rollback(GROUP, unknown, Until::Released).await,
        Err(SteeringError::UnknownConfig(_))
    );
    assert_matches!(
        steering.release("other").await,
        Err(SteeringError::UnknownGroup(_))
    );
    assert_matches!(
        steering.cancel_rollout(GROUP).await,
        Err(SteeringError::NoRollout)
    );
    assert!("12".parse::<ConfigId>().is_err());
    assert_eq!(replica.events(), []);
}
