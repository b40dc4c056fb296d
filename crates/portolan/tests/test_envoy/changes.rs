//! The first request after a wait sees the change.

use std::time::Duration;

use portolan::prelude::*;
use portolan::testing::free_address;
use portolan_harness::{Backend, Identity};

use crate::fixture::{
    TestResult, body, both_variants, builder, forwarding, responding, routed, start,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Envoy"]
async fn start_waits_for_an_existing_model() -> TestResult {
    let (plane, address) = (builder().start(), free_address()?);
    plane.publisher().update(responding(address, "first"))?;
    // Spawning requires the future and the Envoy to be `Send`, and drops the plane.
    let _envoy = tokio::spawn(async move { start(&plane).await }).await??;
    assert_eq!(body(address).await, "first");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn routes_and_listeners_are_added_replaced_and_removed() -> TestResult {
    for (_, mut envoy) in both_variants().await {
        let address = free_address()?;
        envoy.apply(Vec::new()).await?;
        for (routes, text) in [("a", "1"), ("a", "1"), ("a", "2"), ("b", "3"), ("a", "4")] {
            envoy
                .apply(routed(
                    address,
                    routes,
                    build::direct_response("/", 200, text),
                ))
                .await?;
            assert_eq!(body(address).await, text);
        }
        let moved = free_address()?;
        envoy.apply(responding(moved, "moved")).await?;
        assert_eq!(body(moved).await, "moved");
        assert!(portolan_harness::get(address, "/").await.is_err());
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_renewed_secret_is_presented() -> TestResult {
    for (_, mut envoy) in both_variants().await {
        let address = free_address()?;
        let manager = build::http_connection_manager("routes");
        let chain = build::http_filter_chain(&manager).with_tls(&build::downstream_tls("site"));
        for identity in [Identity::localhost(), Identity::localhost()] {
            let model = vec![
                build::listener("ingress", address, [chain.clone()]).to_resource(),
                build::route_configuration("routes", []).to_resource(),
                build::tls_certificate(
                    "site",
                    identity.chain().to_owned(),
                    identity.key().to_owned(),
                )
                .to_resource(),
            ];
            envoy.apply(model).await?;
            identity.is_presented_by(address).await?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn applied_does_not_wait_for_the_drain_time_of_a_tcp_move() -> TestResult {
    for (plane, mut envoy) in both_variants().await {
        let address = free_address()?;
        for name in ["old", "new"] {
            let backend = Backend::start(name).await?;
            let model = vec![
                build::tcp_listener("ingress", address, name).to_resource(),
                build::eds_cluster(name).to_resource(),
                build::assignment(name, [backend.address()]).to_resource(),
            ];
            plane.publish(model).await?;
            envoy.applied().await?;
            assert_eq!(body(address).await, name);
        }
    }
    Ok(())
}

/// Envoy 1.36 merges these updates, and 1.40 does not.
#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_drained_endpoint_gets_no_request_despite_the_merge_window() -> TestResult {
    let (a, b) = (Backend::start("a").await?, Backend::start("b").await?);
    // Envoy replaces the colon in the names of statistics.
    let cluster = build::eds_cluster("shop/web:80");
    for (_, mut envoy) in both_variants().await {
        let address = free_address()?;
        for (draining, ready, expected) in [(&a, &b, "b"), (&b, &a, "a"), (&a, &b, "b")] {
            let zone = build::zone("z", [ready.address()]).with_draining([draining.address()]);
            let mut model = forwarding(address, &cluster);
            model.push(build::zoned_assignment(&cluster.name, [zone]).to_resource());
            envoy.apply(model).await?;
            assert_eq!([body(address).await, body(address).await], [expected; 2]);
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_new_endpoint_is_used_after_its_slow_health_check() -> TestResult {
    let (a, b) = (Backend::start("a").await?, Backend::start("b").await?);
    let dead = free_address()?;
    let check = build::http_health_check("/?late_head=1500").with_timeout(Duration::from_mins(1));
    let cluster = build::eds_cluster("web").with_health_check(check);
    for (_, mut envoy) in both_variants().await {
        let address = free_address()?;
        for (pods, expected) in [
            (vec![a.address()], ["a", "a"]),
            (vec![a.address(), b.address(), dead], ["a", "b"]),
        ] {
            let mut model = forwarding(address, &cluster);
            model.push(build::assignment("web", pods).to_resource());
            envoy.apply(model).await?;
            let mut answers = [body(address).await, body(address).await];
            answers.sort();
            assert_eq!(answers, expected);
        }
    }
    Ok(())
}
