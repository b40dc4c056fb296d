//! The default checks, and the validation of a model.

use std::assert_matches;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use bytes::Bytes;
use portolan::consistency::{Checks, FindingKind};
use portolan::core::well_known::CLUSTER;
use portolan::core::{Facts, ReadyWhen, Reference, References, TypeUrl};
use portolan::resources::build;
use portolan::translator::{Outcome, PublishError};
use serde_json::json;
use tokio::task::yield_now;
use tokio::time::advance;

use super::bed::{Fault, Model, builder, clusters, denied, edge, get, host, start};

#[tokio::test(start_paused = true)]
async fn the_warnings_of_a_first_snapshot_are_on_the_page_of_the_group() {
    let plane = start(builder(), Model::services(1, 1000).with_missing_routes()).await;
    let routes = plane.admin().routes();
    let findings = async || get(&routes, "/api/v1/groups/edge").await["findings"]["listed"].clone();
    let listed = findings().await;
    assert_eq!(
        (&listed[0]["kind"], &listed[0]["denies"]),
        (&json!("missing"), &json!(false))
    );
    assert!(
        listed[0]["text"]
            .as_str()
            .unwrap()
            .contains("no-such-routes")
    );
    assert_eq!(get(&routes, "/api/v1/fleet").await["problems"], json!([]));

    // The loop does not check a model again that equals the published one.
    denied(&plane, Model::default()).await;
    plane
        .publish(Model::services(1, 1000).with_missing_routes())
        .await
        .unwrap();
    assert_eq!(findings().await, listed);

    plane.publish(Model::services(1, 1000)).await.unwrap();
    assert_eq!(findings().await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn the_default_checks_can_be_removed() {
    let builder = builder().with_publish_loop(|publish_loop| publish_loop.without_checks());
    let plane = start(builder, Model::services(1, 1000).with_missing_routes()).await;
    assert!(
        plane
            .publisher()
            .last_report(&edge())
            .unwrap()
            .findings
            .is_none()
    );
}

#[tokio::test(start_paused = true)]
async fn all_checks_read_references_as_the_server_does() {
    #[derive(Debug)]
    struct Own;

    impl References for Own {
        fn facts(&self, _: &TypeUrl, _: &Bytes) -> Facts {
            Facts::new([Reference::new(CLUSTER, "own", "field")], ReadyWhen::Acked)
        }
    }

    let envoys = Checks::new(portolan::resources::EnvoyReferences::default());
    for builder in [builder(), builder().with_checks(envoys)] {
        let builder = builder.with_session(|session| session.with_references(Arc::new(Own)));
        let plane = start(builder, Model::services(1, 1000)).await;
        let findings = plane.publisher().status().findings("edge").unwrap();
        assert_eq!(findings.findings()[0].value(), "own");
    }
}

#[tokio::test(start_paused = true)]
async fn a_validation_finds_the_errors_that_a_first_publish_without_nodes_misses() {
    let plane = builder().with_checks(Checks::strict()).start();
    let table = [
        (
            Model::faulty(Fault::Error),
            "translator failed: no such backend",
        ),
        (Model::faulty(Fault::Panic), "translator panicked"),
        (
            Model::services(1, 1000).with_missing_routes(),
            "no-such-routes",
        ),
    ];
    for (model, reason) in table {
        plane.publish(model.clone()).await.unwrap();
        let error = plane
            .validate(model, [edge()])
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("\"edge\"") && error.contains(reason),
            "{error}"
        );
    }
    let reports = plane
        .validate(Model::services(3, 1000), [edge()])
        .await
        .unwrap();
    let report = reports.get(&edge()).unwrap();
    assert_matches!(report.outcome, Outcome::Valid);
    assert_eq!(report.diff[0].added().total(), 3);
    assert!(plane.snapshots().get(&edge()).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_validation_compares_with_the_published_snapshot_and_changes_nothing() {
    let plane = start(builder(), Model::services(12, 1000)).await;
    let before = plane.snapshots().get(&edge()).unwrap();
    let error = plane
        .validate(Model::services(5, 2000), [edge()])
        .await
        .unwrap_err();
    assert!(error.to_string().contains("mass deletion"), "{error}");
    let new_host = host("new", "not-published");
    let warned = Model::services(13, 2000).with(&build::route_configuration("new", [new_host]));
    let reports = plane.validate(warned, [edge()]).await.unwrap();
    let findings = reports.get(&edge()).unwrap().findings.as_ref().unwrap();
    assert_eq!(findings.count(FindingKind::Missing), 1);

    assert_eq!(plane.snapshots().get(&edge()).unwrap().id(), before.id());
    let status = plane.publisher().status();
    assert!(status.problems().is_empty() && status.findings("edge").is_none());
    assert_eq!(clusters(&plane), 12);
}

#[tokio::test(start_paused = true)]
async fn a_validation_ends_at_the_deadline_and_blocks_one_thread() {
    let plane = builder().start();
    let (_release, released) = mpsc::channel();
    let hanging = Model::faulty(Fault::Hang(Arc::new(Mutex::new(released))));
    let deadline = async {
        yield_now().await;
        advance(Duration::from_secs(10)).await;
    };
    let groups = ["a", "b"].map(String::from);
    let (result, ()) = tokio::join!(plane.validate(hanging, groups), deadline);
    let Err(PublishError::NotPublished(reports)) = result else {
        panic!("{result:?}");
    };
    let outcomes: Vec<_> = reports.iter().map(|(_, report)| &report.outcome).collect();
    assert_matches!(outcomes[..], [Outcome::TimedOut { .. }, Outcome::NotTried]);
}
