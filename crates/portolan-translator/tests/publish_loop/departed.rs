//! Groups whose nodes leave during a denial, and the advice in the guard's errors.

use std::assert_matches;

use portolan_translator::{ConfirmError, MassDeletion, MassDeletionGuard, Outcome, PublishError};
use tokio::time::sleep;

use crate::bed::{Bed, Model, ms};
use crate::tenants::Tenant::{Clusters, Failing, Shared};
use crate::tenants::{Kind, LINGER, SHARED, Tenants, failed, only, reported};

/// The guard has denied the deletion of all clusters of these groups, and their nodes have just left. The group `live` is valid.
async fn left_during_a_denial(kind: Kind, groups: &[&str]) -> Tenants {
    let tenants = Tenants::start(kind, &[groups, &["live"]].concat()).await;
    let emptied = Vec::from_iter(groups.iter().map(|&group| (group, Clusters(0))));
    assert_eq!(failed(tenants.publish(&emptied).await), groups);
    for group in groups {
        tenants.leave(group);
    }
    tenants
}

async fn departed(kind: Kind, groups: &[&str]) -> Tenants {
    let tenants = left_during_a_denial(kind, groups).await;
    sleep(LINGER + ms(1)).await;
    tenants
}

#[tokio::test(start_paused = true)]
async fn a_denied_group_fails_publish_only_until_its_linger_time_has_passed() {
    for kind in Kind::ALL {
        let tenants = left_during_a_denial(kind, &["pod"]).await;
        sleep(LINGER - ms(1000)).await;
        let lingering = tenants.publish(&[("live", Clusters(2))]).await;
        assert_eq!(failed(lingering), ["pod"], "{kind:?}");

        sleep(ms(1000)).await;
        for clusters in [3, 4] {
            let outcome = tenants.publish(&[("live", Clusters(clusters))]).await;
            assert_eq!(reported(outcome), ["live"], "{kind:?}");
            assert_eq!(tenants.served("live"), Some(clusters));
            assert_eq!(tenants.served("pod"), Some(1));
        }
        tenants.publisher.edit(|_| {}).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn publish_succeeds_after_all_groups_have_departed() {
    for kind in Kind::ALL {
        let tenants = left_during_a_denial(kind, &["pod-1", "pod-2"]).await;
        tenants.leave("live");
        sleep(LINGER + ms(1)).await;
        assert!(reported(tenants.publish(&[]).await).is_empty(), "{kind:?}");
        assert_eq!(tenants.served("pod-2"), Some(1));
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_live_group_omits_departed_ones() {
    for kind in Kind::ALL {
        let tenants = departed(kind, &["pod"]).await;
        let outcome = tenants.publish(&[("live", Clusters(0))]).await;
        assert_eq!(failed(outcome), ["live"], "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_departed_group_fails_a_call_that_names_it() {
    for kind in Kind::ALL {
        let tenants = departed(kind, &["pod-1", "pod-2"]).await;
        let outcome = tenants.publish_named(&[("pod-1", Clusters(0))]).await;
        assert_eq!(failed(outcome), ["pod-1"], "{kind:?}");
    }
    // The loop forgets the group with this failure.
    let tenants = departed(Kind::Plain, &["pod"]).await;
    let outcome = tenants.publish_named(&[("pod", Failing)]).await;
    assert_eq!(failed(outcome), ["pod"]);
}

#[tokio::test(start_paused = true)]
async fn a_departed_reader_of_a_tracked_change_does_not_fail_a_named_call() {
    let tenants = Tenants::start(Kind::Tracked, &["pod", "live"]).await;
    tenants.publish(&[("pod", Shared)]).await.unwrap();
    let emptied = tenants
        .publisher
        .edit(|model| model.insert(SHARED, "", Clusters(0)));
    assert_eq!(failed(emptied.await), ["pod"]);
    tenants.leave("pod");
    sleep(LINGER + ms(1)).await;

    let model = tenants.model_with(&[("live", Clusters(2)), ("pod", Clusters(0))]);
    let outcome = tenants.publisher.publish_with(model, only(&["live"])).await;
    assert_eq!(reported(outcome), ["live"]);
}

#[tokio::test(start_paused = true)]
async fn a_departed_group_fails_publish_again_when_it_has_a_node_or_is_registered() {
    for kind in Kind::ALL {
        let tenants = departed(kind, &["pod-1", "pod-2", "pod-3"]).await;
        tenants.publish(&[]).await.unwrap();
        tenants.connect("pod-1");
        tenants.publisher.serve_group(&"pod-2".to_owned());
        let outcome = tenants.publish(&[]).await;
        assert_eq!(failed(outcome), ["pod-1", "pod-2"], "{kind:?}");
        assert_eq!(tenants.served("pod-1"), Some(1));
    }
}

#[tokio::test(start_paused = true)]
async fn the_deletion_of_a_departed_group_can_be_confirmed() {
    for kind in Kind::ALL {
        let tenants = departed(kind, &["pod"]).await;
        let pod = "pod".to_owned();
        tenants.publisher.confirm_deletion(&pod).await.unwrap();
        assert_eq!(tenants.served("pod"), None, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_denial_that_can_be_confirmed_advises_a_confirmation() {
    let edge = "edge".to_owned();
    let built_in = Bed::new();
    let ordinary_gate = Bed::with(|builder| {
        builder
            .with_mass_deletion_guard(None)
            .with_gate(MassDeletionGuard::default())
    });
    for (bed, is_validation, can_confirm) in [
        (&built_in, true, false),
        (&built_in, false, true),
        (&ordinary_gate, true, false),
        (&ordinary_gate, false, false),
    ] {
        bed.publisher.serve_group(&edge);
        bed.settle(Model::of(["a"])).await;
        let empty = Model::numbered(0..0);
        let denied = if is_validation {
            bed.publisher.validate(empty, [edge.clone()]).await
        } else {
            bed.publisher.publish(empty).await
        };
        let error = denied.unwrap_err();
        let advises_it = error.to_string().contains("confirm_deletion");
        assert_eq!(advises_it, can_confirm, "{error}");
        let PublishError::NotPublished(reports) = error else {
            panic!("{error}");
        };
        let outcome = &reports.get(&edge).unwrap().outcome;
        assert_matches!(outcome, Outcome::Denied(error) if error.reason().is::<MassDeletion>());
        match bed.publisher.confirm_deletion(&edge).await {
            Ok(()) => assert!(can_confirm),
            Err(ConfirmError::NothingDenied(_)) => assert!(!can_confirm),
            Err(error) => panic!("{error}"),
        }
    }
}
