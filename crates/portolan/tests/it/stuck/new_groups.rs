//! A group that starts during a denial receives nothing that a model has taken back since the last accepted one.

use portolan::consistency::Checks;
use portolan::core::Snapshot;
use portolan::core::well_known::{CLUSTER, ENDPOINT, SECRET};
use portolan::prelude::*;
use portolan::resources::TypedResource;

use super::bed::{Model, Plane, address, builder, denied, host, start, translate};

const FORMER: u16 = 1000;
const CURRENT: u16 = 2000;
const NEXT: u16 = 3000;

async fn started(first: Model) -> Plane {
    start(builder().with_checks(Checks::strict()), first).await
}

async fn join(plane: &Plane, pod: &str) -> Option<Snapshot> {
    plane.publisher().serve_group(&pod.to_owned());
    plane.publisher().flush().await.unwrap();
    plane.snapshots().get(&pod.to_owned())
}

/// The port of `s0` that a new pod receives.
async fn port_of_new_pod(plane: &Plane, pod: &str) -> Option<u16> {
    let snapshot = join(plane, pod).await?;
    let served = snapshot.lookup(&ENDPOINT, "s0").present().unwrap();
    let is_served = |port: &u16| {
        let assignment = build::assignment("s0", [address(*port)]).to_resource();
        assignment.build().unwrap().body() == served.body()
    };
    Some([FORMER, CURRENT, NEXT].into_iter().find(is_served).unwrap())
}

fn mistaken(port: u16) -> Model {
    Model::services(2, port).with_missing_routes()
}

/// Freezes `s0`, and keeps the error.
fn rerouted(model: Model) -> Model {
    model.with_hosts([host("s0", "s1"), host("s1", "s1")])
}

#[tokio::test(start_paused = true)]
async fn a_new_group_does_not_return_to_endpoints_that_its_peers_have_left() {
    let plane = started(Model::services(2, FORMER)).await;
    denied(&plane, mistaken(CURRENT)).await;
    assert_eq!(port_of_new_pod(&plane, "second").await, Some(CURRENT));
    for (pod, port) in [("third", CURRENT), ("fourth", NEXT)] {
        denied(&plane, rerouted(mistaken(port))).await;
        assert_eq!(port_of_new_pod(&plane, pod).await, None);
    }
    // The waiting groups start as soon as the endpoints pass again.
    denied(&plane, mistaken(NEXT)).await;
    assert_eq!(port_of_new_pod(&plane, "third").await, Some(NEXT));
}

#[tokio::test(start_paused = true)]
async fn a_new_group_starts_with_frozen_endpoints_that_its_peers_or_the_model_have() {
    let plane = started(Model::services(2, FORMER)).await;
    denied(&plane, rerouted(mistaken(CURRENT))).await;
    assert_eq!(port_of_new_pod(&plane, "like-peers").await, Some(FORMER));
    denied(&plane, mistaken(CURRENT)).await;
    denied(&plane, rerouted(mistaken(FORMER))).await;
    assert_eq!(port_of_new_pod(&plane, "like-model").await, Some(FORMER));
}

#[tokio::test(start_paused = true)]
async fn a_service_that_is_scaled_to_zero_stops_no_new_group() {
    let plane = started(Model::services(2, FORMER)).await;
    denied(&plane, mistaken(CURRENT)).await;
    denied(&plane, mistaken(CURRENT).with_endpoints("s0", [])).await;
    assert!(join(&plane, "second").await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_new_group_starts_although_the_mistake_is_in_a_host_with_its_own_name() {
    fn per_pod(model: &Model, pod: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
        translate(model, pod, out)?;
        out.add(&build::http_listener("inbound", address(82), "inbound"))?
            .add(&build::route_configuration("inbound", [host(pod, "s1")]))?;
        Ok(())
    }

    let builder = ControlPlane::builder(NodeId::default(), per_pod).with_checks(Checks::strict());
    let plane = start(builder, Model::services(2, FORMER)).await;
    let without_s1 = Model::services(1, FORMER).with_endpoints("s1", [FORMER]);
    let report = denied(&plane, without_s1).await;
    let error = report.outcome.to_string();
    assert!(error.contains(r#"virtual host "edge""#), "{error}");
    assert_eq!(port_of_new_pod(&plane, "second").await, Some(FORMER));
}

fn with_database(model: Model) -> Model {
    let tls = build::upstream_tls_from_file("db.example", "/ca.pem").with_client_certificate("own");
    model.with(&build::static_cluster("database", []).with_tls(&tls))
}

fn with_secret(model: Model) -> Model {
    model.with(&build::trusted_ca("own", "stands in for a key"))
}

#[tokio::test(start_paused = true)]
async fn a_new_group_receives_no_secret_that_the_newest_model_neither_has_nor_uses() {
    let table = [
        ("both", with_secret(with_database(mistaken(FORMER))), true),
        ("only the secret", with_secret(mistaken(FORMER)), true),
        ("only its user", with_database(mistaken(FORMER)), true),
        ("neither", mistaken(FORMER), false),
    ];
    for (newest_has, newest, starts) in table {
        let plane = started(with_secret(with_database(Model::services(2, FORMER)))).await;
        denied(&plane, newest).await;
        let snapshot = join(&plane, "second").await;
        let has_secret = snapshot.map(|it| it.lookup(&SECRET, "own").present().is_some());
        assert_eq!(has_secret, starts.then_some(true), "{newest_has}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_prefers_older_endpoints_and_secrets_to_a_denied_deletion() {
    let plane = started(with_secret(Model::services(12, FORMER))).await;
    denied(&plane, Model::services(2, CURRENT)).await;
    denied(&plane, rerouted(Model::services(2, CURRENT))).await;
    let snapshot = join(&plane, "second").await.unwrap();
    assert_eq!(snapshot.set(&CLUSTER).unwrap().len(), 12);
}

#[tokio::test(start_paused = true)]
async fn a_new_group_does_not_start_from_a_secret_that_its_peers_have_replaced() {
    let replaced = || Model::services(2, FORMER).with(&build::trusted_ca("own", "another key"));
    // The first of these models has the same denial as the replacement.
    for services in [2, 1] {
        let plane = started(with_secret(Model::services(12, FORMER))).await;
        denied(&plane, replaced()).await;
        assert!(join(&plane, "second").await.is_some());
        denied(&plane, Model::services(services, FORMER)).await;
        assert!(join(&plane, "third").await.is_none(), "{services}");
        denied(&plane, replaced()).await;
        assert!(join(&plane, "third").await.is_some(), "{services}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_does_not_start_from_a_replaced_secret_that_no_peer_has() {
    fn per_pod(model: &Model, pod: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
        translate(model, pod, out)?;
        let mut shared = Snapshot::builder();
        translate(model, pod, &mut shared)?;
        if pod != "member" && shared.build().lookup(&SECRET, "own").present().is_some() {
            out.upsert(build::trusted_ca("own", "never replaced").to_resource())?;
        }
        Ok(())
    }

    let builder = ControlPlane::builder(NodeId::default(), per_pod).with_checks(Checks::strict());
    let plane = start(builder, with_secret(Model::services(12, FORMER))).await;
    let replaced = Model::services(2, FORMER).with(&build::trusted_ca("own", "another key"));
    denied(&plane, replaced).await;
    denied(&plane, Model::services(1, FORMER)).await;
    assert!(join(&plane, "member").await.is_none());
    assert!(join(&plane, "other").await.is_some());
}
