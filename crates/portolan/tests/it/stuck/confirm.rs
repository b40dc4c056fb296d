//! An operator confirms a deletion that the guard denied.

use std::assert_matches;

use portolan::consistency::Checks;
use portolan::core::well_known::SECRET;
use portolan::prelude::*;
use portolan::steering::{DiskStore, Steering};
use portolan::translator::{ConfirmError, DeletionId, MassDeletionGuard};
use tokio::sync::watch;

use super::bed::{
    Content, Database, Model, builder, clusters, denied, edge, get, on_port, served, start,
};

#[tokio::test(start_paused = true)]
async fn a_confirmation_publishes_the_model_of_a_source_for_one_group_and_only_once() {
    let plane = start(builder(), Model::services(30, 1000)).await;
    let publisher = plane.publisher();
    publisher.serve_group(&"other".to_owned());
    publisher.flush().await.unwrap();
    let (_database, rows) = watch::channel(Content::Valid(Model::services(12, 1000)));
    let follower = publisher.follow("db", Database(rows));
    follower.loaded().await;
    publisher.flush().await.unwrap();
    assert_eq!(clusters(&plane), 30);

    publisher.confirm_deletion(&edge()).await.unwrap();
    assert_eq!(clusters(&plane), 12);
    let problems = publisher.status().problems();
    assert_eq!(
        problems.iter().map(|p| &*p.name).collect::<Vec<_>>(),
        ["other"]
    );

    let again = publisher.confirm_deletion(&edge()).await;
    assert_matches!(again, Err(ConfirmError::NothingDenied(_)));
    plane.publish(Model::services(30, 1000)).await.unwrap();
    denied(&plane, Model::services(12, 1000)).await;
}

#[tokio::test(start_paused = true)]
async fn the_id_on_the_page_outlasts_changes_of_endpoints_but_not_of_the_deletion() {
    let plane = start(builder(), Model::services(12, 1000)).await;
    let publisher = plane.publisher();
    denied(&plane, Model::services(5, 1000)).await;
    let fleet = get(&plane.admin().routes(), "/api/v1/fleet").await;
    let id: DeletionId = fleet["problems"][0]["deletion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();

    denied(&plane, Model::services(4, 1000)).await;
    let other = publisher.confirm_deletion_with_id(&edge(), id).await;
    assert_matches!(other, Err(ConfirmError::OtherDeletion(_)));

    denied(&plane, Model::services(5, 2000)).await;
    publisher
        .confirm_deletion_with_id(&edge(), id)
        .await
        .unwrap();
    assert_eq!(clusters(&plane), 5);
}

#[tokio::test(start_paused = true)]
async fn a_confirmation_does_not_cover_a_model_that_is_not_translated_yet() {
    let plane = start(builder(), Model::services(12, 1000)).await;
    denied(&plane, Model::services(5, 1000)).await;
    plane.publisher().update(Model::services(1, 1000)).unwrap();
    let error = plane
        .publisher()
        .confirm_deletion(&edge())
        .await
        .unwrap_err();
    assert_matches!(error, ConfirmError::OtherDeletion(_), "{error}");
    assert!(error.to_string().contains("11 of 12"), "{error}");
    denied(&plane, Model::services(5, 1000)).await;
    assert_eq!(clusters(&plane), 12);
}

#[tokio::test(start_paused = true)]
async fn a_confirmation_without_an_effect_returns_the_reason() {
    let plane = start(
        builder().with_checks(Checks::strict()),
        Model::services(12, 1000),
    )
    .await;
    let unknown = plane
        .publisher()
        .confirm_deletion(&"other".to_owned())
        .await;
    assert_matches!(unknown, Err(ConfirmError::UnknownGroup));

    denied(&plane, Model::services(5, 1000).with_missing_routes()).await;
    let error = plane
        .publisher()
        .confirm_deletion(&edge())
        .await
        .unwrap_err();
    assert_matches!(error, ConfirmError::NotPublished(_));
    assert!(error.to_string().contains("no-such-routes"), "{error}");
    assert!(
        denied(&plane, Model::services(5, 1000))
            .await
            .deletion
            .is_some()
    );
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_loss_of_endpoints_covers_no_greater_one() {
    let sized = |size: u16| Model::services(1, 1000).with_endpoints("s0", 1..=size);
    let guard = MassDeletionGuard::default().with_max_endpoint_percent(50);
    let builder = builder().with_publish_loop(|builder| builder.with_mass_deletion_guard(guard));
    let plane = start(builder, sized(20)).await;
    let id = denied(&plane, sized(5)).await.deletion.unwrap();
    denied(&plane, sized(1)).await;
    plane
        .publisher()
        .confirm_deletion_with_id(&edge(), id)
        .await
        .unwrap_err();
    plane.publisher().confirm_deletion(&edge()).await.unwrap();
    assert_eq!(on_port(&plane, 1), ["s0"]);
}

#[test]
fn after_a_restart_with_the_store_endpoints_pass_and_a_confirmation_publishes_the_rest() {
    let directory = tempfile::tempdir().unwrap();
    let stored = || {
        let disk = DiskStore::open(directory.path().join("state.db")).unwrap();
        builder().with_steering(Steering::builder().with_disk(disk))
    };
    let root = portolan_harness::Authority::default().pem();
    let model = |services, port| {
        let cluster = build::eds_cluster("s0").with_tls(&build::upstream_tls("s0", "ca"));
        Model::services(services, port)
            .with(&cluster)
            .with(&build::trusted_ca("ca", root.clone()))
    };
    let process = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let until = async |is_so: &dyn Fn() -> bool| {
        while !is_so() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    process().block_on(async {
        let plane = start(stored(), model(12, 1000)).await;
        // A configuration is on the disk before it is served.
        until(&|| plane.snapshots().get(&edge()).is_some() && clusters(&plane) == 12).await;
    });
    process().block_on(async {
        let plane = stored().start();
        plane.publisher().serve_group(&edge());
        denied(&plane, model(5, 2000)).await;
        let is_served = || plane.snapshots().get(&edge()).is_some();
        until(&|| is_served() && on_port(&plane, 2000).len() == 5).await;
        assert_eq!(clusters(&plane), 12);
        assert!(served(&plane).lookup(&SECRET, "ca").present().is_some());

        plane.publisher().confirm_deletion(&edge()).await.unwrap();
        until(&|| clusters(&plane) == 5).await;
    });
}
