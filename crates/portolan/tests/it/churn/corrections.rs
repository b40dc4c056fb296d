use std::time::Duration;

use portolan::core::well_known::{LISTENER, ROUTE, SECRET};
use portolan::prelude::*;
use portolan::tracked::PartState::{Live, Nacked};
use portolan::tracked::{Part, PartState, Reader, Tracked};
use portolan::types::envoy::config::route::v3::VirtualHost;
use portolan_harness::Delta;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::gateway::{
    HOST, HOSTS, Plane, ack_all, delete, envoy, next_of, open, put, receive, start,
};

const SITE: Part<VirtualHost> = Part::new("site", site);

fn site(name: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<VirtualHost, BoxError> {
    model.name_virtual_host(name);
    let revision = model.get(HOSTS, name).ok_or("there is no such host")?;
    Ok(build::virtual_host(name, [format!("{name}{revision}")], []))
}

fn shared_routes(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let names = model.keys(HOSTS, "");
    let sites = names.filter_map(|name| model.include_last_good(SITE, name).ok());
    out.add(&build::route_configuration("routes", sites))?;
    Ok(())
}

fn verdict<T: PartialEq + Send + Sync + 'static>(
    plane: &Plane,
    part: Part<T>,
) -> JoinHandle<PartState> {
    let publisher = plane.publisher().clone();
    tokio::spawn(async move {
        let status = publisher.wait_for_part(part, "shop", Duration::from_mins(1));
        status.await.unwrap().state()
    })
}

async fn is_decided(verdict: &JoinHandle<PartState>) -> bool {
    sleep(Duration::from_millis(500)).await;
    verdict.is_finished()
}

#[tokio::test(start_paused = true)]
async fn each_edit_of_a_host_in_shared_routes_gets_its_own_verdict() {
    let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(shared_routes)).start();
    put(&plane, "blog", 0).await;
    put(&plane, "shop", 0).await;
    let mut client: Delta = open(&plane, "envoy").await;
    client.subscribe(&ROUTE, &["routes"]);
    ack_all(&mut client).await;

    for (revision, error, expected) in [
        (1, Some("invalid"), Nacked),
        (2, Some("invalid"), Nacked),
        (3, Some("still invalid"), Nacked),
        (4, None, Live),
    ] {
        put(&plane, "shop", revision).await;
        let verdict = verdict(&plane, SITE);
        let routes = next_of(&mut client, &ROUTE).await;
        assert!(!is_decided(&verdict).await, "revision {revision}");
        client.answer(&routes, error);
        assert!(is_decided(&verdict).await, "revision {revision}");
        assert_eq!(verdict.await.unwrap(), expected);
    }
}

/// Envoy NACKs the listener for a secret that it has NACKed. The correction changes only the secret.
#[tokio::test(start_paused = true)]
async fn the_correction_of_a_secret_does_not_get_the_nack_of_its_listener() {
    let plane = start(&["first", "shop"]).await;
    let mut client = envoy(&plane, &["first", "shop", "shared"]).await;
    put(&plane, "shop", 1).await;
    let invalid = next_of(&mut client, &SECRET).await;
    client.nack(&invalid, "invalid");
    put(&plane, "shared", 0).await;
    let listeners = next_of(&mut client, &LISTENER).await;
    client.nack(&listeners, "invalid secret");
    ack_all(&mut client).await;

    put(&plane, "shop", 2).await;
    let publisher = plane.publisher().clone();
    let deadline = Duration::from_mins(1);
    let wait = tokio::spawn(async move { publisher.wait(WaitScope::all(), deadline).await });
    sleep(Duration::from_secs(1)).await;
    assert!(!wait.is_finished());
    ack_all(&mut client).await;
    assert!(wait.await.unwrap().unwrap().is_accepted());
}

#[tokio::test(start_paused = true)]
async fn the_rotation_of_a_valid_secret_does_not_hide_the_nack_of_its_listener() {
    let plane = start(&["first", "shop"]).await;
    let mut client = envoy(&plane, &["first", "shop", "shared"]).await;
    put(&plane, "shared", 0).await;
    let listeners = next_of(&mut client, &LISTENER).await;
    client.nack(&listeners, "port in use");
    ack_all(&mut client).await;

    put(&plane, "shop", 2).await;
    let _unanswered = next_of(&mut client, &SECRET).await;
    let wait = plane
        .publisher()
        .wait(WaitScope::all(), Duration::from_secs(1));
    let report = wait.await.unwrap();
    let outcome = report.nodes().next().unwrap().2.to_string();
    assert!(outcome.ends_with("port in use"), "{outcome}");
}

/// The draining chain of the deleted host keeps the rejected secret, so Envoy NACKs a listener that arrives before the new one.
#[tokio::test(start_paused = true)]
async fn a_listener_that_is_nacked_for_its_old_secret_has_no_verdict_until_its_retry() {
    for (error, expected) in [(None, Live), (Some("old secret"), Nacked)] {
        let plane = start(&["blog", "shop"]).await;
        let mut client = envoy(&plane, &["blog", "shop"]).await;
        put(&plane, "shop", 1).await;
        let invalid = next_of(&mut client, &SECRET).await;
        client.nack(&invalid, "invalid");
        ack_all(&mut client).await;
        delete(&plane, "shop").await;
        ack_all(&mut client).await;

        put(&plane, "shop", 2).await;
        let verdict = verdict(&plane, HOST);
        let mut secrets = None;
        while let Some(response) = receive(&mut client).await {
            if response.type_url == SECRET.as_str() {
                secrets = Some(response);
            } else {
                let is_listener = response.type_url == LISTENER.as_str();
                client.answer(&response, is_listener.then_some("old secret"));
            }
        }
        assert!(!is_decided(&verdict).await);
        client.ack(&secrets.unwrap());
        let retry = next_of(&mut client, &LISTENER).await;
        assert!(!is_decided(&verdict).await);
        client.answer(&retry, error);
        ack_all(&mut client).await;
        assert!(is_decided(&verdict).await);
        assert_eq!(verdict.await.unwrap(), expected);
    }
}
