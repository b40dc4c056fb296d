use std::time::Duration;

use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan::tracked::PartState::{Live, Nacked, Pending};
use portolan::tracked::Tables;
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
use portolan_harness::{Request, Sotw, Stream};

use super::gateway::{HOSTS, Plane, ack_all, delete, envoy, open, put, receive, start, state};

/// A SotW Envoy that has ACKed all resources of these hosts.
async fn sotw_envoy(plane: &Plane, hosts: &[&str]) -> Sotw {
    let mut client: Sotw = open(plane, "envoy").await;
    client.subscribe(&CLUSTER, &[]);
    client.subscribe(&LISTENER, &[]);
    for url in [ENDPOINT, SECRET, ROUTE] {
        client.subscribe(&url, hosts);
    }
    ack_all(&mut client).await;
    client
}

fn has_routes_of(response: &DiscoveryResponse, host: &str) -> bool {
    let all = response.resources.iter();
    let mut routes = all.filter_map(|any| any.unpack::<RouteConfiguration>().ok());
    routes.any(|routes| routes.name == host)
}

/// ACKs all responses except those with secrets, and returns the last of these.
async fn unanswered_secrets(client: &mut Sotw) -> DiscoveryResponse {
    let mut secrets = None;
    while let Some(response) = receive(client).await {
        if response.type_url == SECRET.as_str() {
            secrets = Some(response);
        } else {
            client.ack(&response);
        }
    }
    secrets.unwrap()
}

#[tokio::test(start_paused = true)]
async fn valid_routes_in_a_nacked_response_are_never_nacked() {
    for (valid, invalid) in [("blog", "shop"), ("shop", "blog")] {
        let plane = start(&["blog", "shop"]).await;
        let mut client = sotw_envoy(&plane, &["blog", "shop"]).await;
        let edit_both = |model: &mut Tables| {
            model.insert(HOSTS, valid, 1);
            model.insert(HOSTS, invalid, 1);
        };
        plane.edit(edit_both).await.unwrap();
        while let Some(response) = receive(&mut client).await {
            assert_ne!(state(&plane, valid).await, Nacked, "{valid}");
            client.answer(
                &response,
                has_routes_of(&response, invalid).then_some("invalid"),
            );
        }
        assert_eq!(state(&plane, valid).await, Live);
        assert_eq!(state(&plane, invalid).await, Nacked);
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_waits_for_the_correction_of_another_one_is_pending() {
    let plane = start(&["blog", "shop"]).await;
    let mut client = sotw_envoy(&plane, &["blog", "shop"]).await;
    put(&plane, "shop", 1).await;
    let invalid = unanswered_secrets(&mut client).await;
    client.nack(&invalid, "invalid");
    assert_eq!(state(&plane, "shop").await, Nacked);

    put(&plane, "shop", 2).await;
    put(&plane, "new", 0).await;
    let newest = unanswered_secrets(&mut client).await;
    let subscription = DiscoveryRequest {
        type_url: newest.type_url,
        version_info: newest.version_info,
        response_nonce: newest.nonce,
        resource_names: ["blog", "new", "shop"].map(str::to_owned).into(),
        ..DiscoveryRequest::default()
    };
    client.requests.send(subscription).unwrap();
    assert_eq!(state(&plane, "new").await, Pending);
}

/// Envoy stays subscribed to the secret of a deleted chain while that drains.
async fn recreate_after_a_nack<Q: Request>(
    plane: &Plane,
    client: &mut Stream<Q>,
    type_of: fn(&Q::Response) -> &str,
) {
    put(plane, "shop", 1).await;
    while let Some(response) = receive(client).await {
        let is_secret = type_of(&response) == SECRET.as_str();
        client.answer(&response, is_secret.then_some("invalid"));
        if is_secret {
            break;
        }
    }
    assert_eq!(state(plane, "shop").await, Nacked);
    delete(plane, "shop").await;
    ack_all(client).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    ack_all(client).await;

    put(plane, "shop", 2).await;
    assert_eq!(state(plane, "shop").await, Pending);
    ack_all(client).await;
    assert_eq!(state(plane, "shop").await, Live);
}

#[tokio::test(start_paused = true)]
async fn a_recreated_host_does_not_inherit_the_nack_of_its_deleted_secret() {
    let hosts = ["blog", "shop"];
    let plane = start(&hosts).await;
    let mut delta = envoy(&plane, &hosts).await;
    recreate_after_a_nack(&plane, &mut delta, |response| &response.type_url).await;
    let plane = start(&hosts).await;
    let mut sotw = sotw_envoy(&plane, &hosts).await;
    recreate_after_a_nack(&plane, &mut sotw, |response| &response.type_url).await;
}
