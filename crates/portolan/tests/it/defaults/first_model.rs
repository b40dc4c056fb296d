//! After a restart, a model without listeners or clusters does not reach a proxy that has some.

use std::time::Duration;

use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, LISTENER};
use portolan::translator::Change;
use portolan::types::envoy::service::discovery::v3::{DeltaDiscoveryRequest, DiscoveryRequest};
use portolan_harness::{Delta, Request, Sotw, Stream};
use tokio::time::{sleep, timeout};

use super::*;

/// Longer than any wait of the server.
const QUIET: Duration = Duration::from_secs(30);

async fn restarted(model: Model) -> Plane {
    let plane = builder().start();
    plane.publish(model).await.unwrap();
    plane
}

/// A delta proxy that reports one resource of each of these types.
async fn running(plane: &Plane, types: &[TypeUrl]) -> Delta {
    let client = Delta::open(plane.xds().ads(), "edge", &[]).await.unwrap();
    for type_url in types {
        report(&client, type_url);
    }
    client.reading_ahead()
}

fn report(client: &Delta, type_url: &TypeUrl) {
    let node = build::node("edge", "edge");
    let request = DeltaDiscoveryRequest {
        initial_resource_versions: [("old".to_owned(), "1".to_owned())].into(),
        ..DeltaDiscoveryRequest::subscription(&node, type_url, Vec::new())
    };
    client.requests.send(request).unwrap();
}

/// ACKs all responses until the server is quiet, and returns their number.
async fn responses<Q: Request>(client: &mut Stream<Q>) -> usize {
    let mut count = 0;
    while let Ok(response) = timeout(QUIET, client.accept()).await {
        response.unwrap();
        count += 1;
    }
    count
}

#[tokio::test(start_paused = true)]
async fn a_model_without_listeners_or_clusters_is_kept_from_a_running_proxy_until_it_is_complete() {
    for incomplete in [Vec::new(), vec![cluster("web")], proxy("web")[..1].to_vec()] {
        let plane = restarted(incomplete.clone()).await;
        let mut client = running(&plane, &[CLUSTER, LISTENER]).await;
        assert_eq!(responses(&mut client).await, 0);
        assert!(problems(&plane)[0].contains("that a running proxy has"));
        let error = plane.publish(incomplete).await.unwrap_err().to_string();
        assert!(error.contains("confirm_deletion"), "{error}");

        plane.publish(proxy("web")).await.unwrap();
        assert!(responses(&mut client).await >= 2);
        assert_eq!(problems(&plane), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sotw_proxy_is_held_only_if_its_version_is_that_of_a_set_with_resources() {
    for (earlier, expected) in [(proxy("web"), 0), (Vec::new(), 1)] {
        let before = registered(builder());
        before.publish(earlier).await.unwrap();
        let version = before
            .snapshots()
            .get(&edge())
            .unwrap()
            .version_info(&LISTENER);

        let plane = restarted(vec![cluster("web")]).await;
        let node = build::node("edge", "edge");
        let client = Sotw::open_as(plane.xds().ads(), node, &[CLUSTER]).await;
        let client = client.unwrap().reading_ahead();
        let request = DiscoveryRequest {
            type_url: LISTENER.to_string(),
            version_info: version.to_string(),
            ..DiscoveryRequest::default()
        };
        client.requests.send(request).unwrap();
        sleep(QUIET).await;
        assert_eq!(problems(&plane).len(), 1 - expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_proxy_receives_the_empty_model_beside_a_held_one() {
    let plane = restarted(Vec::new()).await;
    let mut held = running(&plane, &[CLUSTER, LISTENER]).await;
    let node = build::node("new", "edge");
    let new = Delta::open_as(plane.xds().ads(), node, &[CLUSTER, LISTENER]).await;
    assert_eq!(responses(&mut new.unwrap()).await, 2);
    assert_eq!(responses(&mut held).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_denial_ends_with_the_last_held_proxy() {
    let plane = restarted(Vec::new()).await;
    plane.publisher().serve_group(&edge());
    let mut held = Vec::new();
    for _ in 0..2 {
        let client = Delta::open(plane.xds().ads(), "edge", &[]).await.unwrap();
        report(&client, &CLUSTER);
        held.push(client);
    }
    while !held.is_empty() {
        for client in &mut held {
            assert_eq!(responses(client).await, 0);
        }
        assert_eq!(problems(&plane).len(), 1);
        held.pop();
    }
    sleep(QUIET).await;
    assert_eq!(problems(&plane), [""; 0]);
    plane.publish(Vec::new()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_or_allowed_deletion_reaches_the_proxy() {
    for is_confirmed in [true, false] {
        let plane = restarted(Vec::new()).await;
        let mut client = running(&plane, &[CLUSTER, LISTENER]).await;
        assert_eq!(responses(&mut client).await, 0);
        if is_confirmed {
            plane.publisher().confirm_deletion(&edge()).await.unwrap();
        } else {
            let change = Change::config().allow_mass_deletion();
            plane
                .publisher()
                .publish_with(Vec::new(), change)
                .await
                .unwrap();
        }
        assert!(responses(&mut client).await >= 2);
        assert_eq!(problems(&plane), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn clusters_wait_for_a_late_report_of_listeners_but_not_for_ever() {
    let plane = restarted(vec![cluster("web")]).await;
    let mut late = running(&plane, &[CLUSTER]).await;
    sleep(Duration::from_millis(500)).await;
    report(&late, &LISTENER);
    assert_eq!(responses(&mut late).await, 0);

    let mut with_static_listeners = running(&plane, &[CLUSTER]).await;
    assert_eq!(with_static_listeners.accept_names().await, ["web"]);
}

#[tokio::test(start_paused = true)]
async fn a_control_plane_without_a_guard_holds_no_proxy() {
    let unguarded = builder().with_publish_loop(|stages| stages.with_mass_deletion_guard(None));
    let plane = unguarded.start();
    plane.publish(Vec::new()).await.unwrap();
    let mut client = running(&plane, &[CLUSTER, LISTENER]).await;
    assert!(responses(&mut client).await >= 2);
}
