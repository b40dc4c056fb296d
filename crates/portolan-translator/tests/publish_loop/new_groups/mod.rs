//! Groups that get their first node while the gates deny the newest model.

mod fleet;
mod seeded;

use std::sync::Arc;

use portolan_translator::Change;

use self::fleet::Tenant::{self, Clusters, Error, Malformed, OnlyListener, Panic};
use self::fleet::{Fleet, Model, Served, rest};

const GOOD: Model = Model(1, [Clusters(12); 2]);
const EMPTY: Model = Model(2, [Clusters(0); 2]);
const INVALID: Model = Model(2, [Malformed(1); 2]);

fn complete(config: u8, endpoints: u8) -> Served {
    Served {
        clusters: 12,
        config: Some(config),
        endpoints: Some(endpoints),
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_gets_the_configuration_endpoints_and_denial_of_its_peers() {
    for denied in [EMPTY, INVALID] {
        let fleet = Fleet::after(&["a1"], &[GOOD, denied]).await;
        assert_eq!(fleet.join("a2").await, Some(complete(1, 2)));
        assert_eq!(fleet.denial("a2"), fleet.denial("a1"));
        assert_eq!(fleet.publisher.status().problems().len(), 2);
        fleet.publish(Model(3, denied.1)).await;
        assert_eq!(fleet.served("a2"), Some(complete(1, 3)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_can_confirm_the_deletion_and_later_groups_then_get_it() {
    let fleet = Fleet::after(&["a1"], &[GOOD, EMPTY]).await;
    fleet.join("a2").await;
    assert!(fleet.confirm("a2").await);
    fleet.join("a3").await;
    let clusters = ["a1", "a2", "a3"].map(|pod| fleet.served(pod).unwrap().clusters);
    assert_eq!(clusters, [12, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn an_earlier_permission_to_delete_does_not_apply_to_a_new_group() {
    let allowed = || Change::config().allow_mass_deletion();
    let fleet = Fleet::after(&["a1"], &[]).await;
    fleet.publish_with(GOOD, allowed()).await;
    fleet.publish(EMPTY).await;
    fleet.join("a2").await;
    fleet.publish(EMPTY).await;
    assert_eq!(fleet.served("a2"), Some(complete(1, 2)));
    fleet.publish_with(EMPTY, allowed()).await;
    assert_eq!(fleet.served("a2").unwrap().clusters, 0);
}

#[tokio::test(start_paused = true)]
async fn an_accepted_model_frees_the_kept_one_and_needs_one_translation() {
    let only_absent = Change::config().in_groups(["b1".to_owned()]);
    for (denied, change) in [(Some(EMPTY), Change::config()), (None, only_absent)] {
        let fleet = Fleet::after(&["a1"], &[]).await;
        let good = Arc::new(GOOD);
        fleet.publish(Arc::clone(&good)).await;
        if let Some(denied) = denied {
            fleet.publish(denied).await;
            assert_eq!(Arc::strong_count(&good), 2);
        }
        fleet.publish_with(GOOD, change).await;
        rest().await;
        assert_eq!(Arc::strong_count(&good), 1);
        fleet.translations();
        fleet.join("a2").await;
        assert_eq!(fleet.translations(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn new_groups_expire_during_a_denial_and_the_kept_model_ends_with_the_last_group() {
    let fleet = Fleet::after(&["a1"], &[]).await;
    let good = Arc::new(GOOD);
    fleet.publish(Arc::clone(&good)).await;
    fleet.publish(EMPTY).await;
    for _ in 0..2 {
        assert_eq!(fleet.join("a2").await, Some(complete(1, 2)));
        fleet.publish(EMPTY).await;
        fleet.leave("a2").await;
        assert_eq!(fleet.served("a2"), None);
    }
    // A rolling replacement: each pod keeps the model for its successor.
    for (new, old) in [("a3", "a1"), ("a4", "a3")] {
        assert_eq!(fleet.join(new).await, Some(complete(1, 2)));
        fleet.leave(old).await;
    }
    fleet.leave("a4").await;
    assert_eq!(Arc::strong_count(&good), 1);
    assert_eq!(fleet.join("a5").await.unwrap().clusters, 0);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_denied_before_its_peers_is_translated_again() {
    let fleet = Fleet::after(&["a1"], &[GOOD]).await;
    // A new group does not wait for the debounce.
    fleet.publisher.update(INVALID).unwrap();
    fleet.join("a2").await;
    rest().await;
    assert_eq!(fleet.served("a2"), Some(complete(1, 2)));
}

#[tokio::test(start_paused = true)]
async fn one_tenants_mistake_gives_no_other_tenant_an_old_configuration() {
    for before in [Clusters(12), Error, Panic] {
        let models = [
            Model(1, [Clusters(12), before]),
            Model(2, [Clusters(0), Clusters(12)]),
        ];
        let fleet = Fleet::after(&["a1"], &models).await;
        assert_eq!(fleet.join("b1").await, Some(complete(2, 2)));
        assert_eq!(fleet.join("a2").await, Some(complete(1, 2)));
        fleet.publish(Model(3, INVALID.1)).await;
        assert_eq!(fleet.join("b2").await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn registering_a_group_protects_it_from_a_translator_error_and_a_partial_denial() {
    for fault in [Error, Malformed(1), Clusters(0)] {
        let models = [GOOD, Model(2, [fault, Clusters(12)])];
        let fleet = Fleet::after(&["a1", "b1"], &models).await;
        assert_eq!(fleet.served("a1").unwrap().config, Some(1));
        assert_eq!(
            fleet.join("a2").await.and_then(|served| served.config),
            None
        );
    }
}

#[tokio::test(start_paused = true)]
async fn publishing_the_previous_model_again_serves_the_groups_that_missed_it() {
    for fault in [Error, Malformed(1), Clusters(0)] {
        let models = [GOOD, Model(2, [fault, Clusters(12)])];
        let fleet = Fleet::after(&["a1", "b1"], &models).await;
        fleet.join("a2").await;
        fleet.publish(GOOD).await;
        assert_eq!(fleet.served("a2"), Some(complete(1, 1)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_without_listeners_in_the_kept_model_starts_from_the_newest() {
    let with_new_workload = Model(3, [Clusters(0), OnlyListener]);
    let fleet = Fleet::after(&["a1"], &[GOOD, EMPTY, with_new_workload]).await;
    assert_eq!(fleet.join("b1").await.unwrap().clusters, 0);
    assert_eq!(fleet.denial("b1"), None);
    assert_eq!(fleet.join("a2").await, Some(complete(1, 3)));
}

/// Tenant `b` has no pod while it makes a valid edit, and `last` is then denied for both tenants.
async fn after_a_valid_edit_of_b(between: Tenant, last: Tenant) -> Fleet {
    let fleet = Fleet::after(&["a1"], &[]).await;
    let allowed = Change::config().allow_mass_deletion();
    fleet.publish_with(GOOD, allowed).await;
    fleet.publish(Model(2, [between, Clusters(12)])).await;
    fleet.publish(Model(3, [last; 2])).await;
    fleet
}

#[tokio::test(start_paused = true)]
async fn a_new_group_waits_instead_of_starting_from_before_its_own_valid_edit() {
    for between in [Malformed(2), Clusters(3), Error] {
        for last in [Malformed(1), Clusters(0)] {
            let fleet = after_a_valid_edit_of_b(between, last).await;
            assert_eq!(fleet.join("b1").await, None, "{between:?}, {last:?}");
            assert_eq!(fleet.denial("b1"), fleet.denial("a1"));
            // The other tenant has made no valid edit.
            assert_eq!(fleet.join("a2").await, Some(complete(1, 3)));
            fleet.publish(Model(4, GOOD.1)).await;
            assert_eq!(fleet.served("b1"), Some(complete(4, 4)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_group_can_confirm_the_deletion() {
    let fleet = after_a_valid_edit_of_b(Malformed(2), Clusters(0)).await;
    assert_eq!(fleet.join("b1").await, None);
    assert!(fleet.confirm("b1").await);
    assert_eq!(fleet.served("b1").unwrap().clusters, 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_group_waits_after_four_different_denials_until_a_model_is_accepted() {
    let first = Arc::new(Model(2, [Malformed(1); 2]));
    let fleet = Fleet::after(&["a1"], &[GOOD]).await;
    fleet.publish(Arc::clone(&first)).await;
    fleet.publish(Model(3, [Malformed(2); 2])).await;
    fleet.publish(Model(4, [Malformed(3); 2])).await;
    assert_eq!(fleet.join("a2").await, Some(complete(1, 4)));
    fleet.publish(Model(5, EMPTY.1)).await;
    assert_eq!(fleet.join("a3").await, None);
    assert_eq!(Arc::strong_count(&first), 1);

    fleet.publish(Model(6, GOOD.1)).await;
    fleet.publish(Model(7, EMPTY.1)).await;
    assert_eq!(fleet.join("a4").await, Some(complete(6, 7)));
}
