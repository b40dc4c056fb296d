use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan::tracked::PartState::{Live, Nacked, Pending};
use portolan::tracked::Tables;
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
use portolan_harness::Sotw;

use super::gateway::{HOSTS, Plane, ack_all, open, put, receive, start, state};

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
    let plane = start(&["blog", "new", "shop"]).await;
    let mut client = sotw_envoy(&plane, &["blog", "shop"]).await;
    put(&plane, "shop", 1).await;
    let invalid = unanswered_secrets(&mut client).await;
    client.nack(&invalid, "invalid");
    assert_eq!(state(&plane, "shop").await, Nacked);

    put(&plane, "shop", 2).await;
    let _correction = unanswered_secrets(&mut client).await;
    let subscription = DiscoveryRequest {
        type_url: invalid.type_url,
        response_nonce: invalid.nonce,
        resource_names: ["blog", "new", "shop"].map(str::to_owned).into(),
        ..DiscoveryRequest::default()
    };
    client.requests.send(subscription).unwrap();
    assert_eq!(state(&plane, "new").await, Pending);
}
