//! A change that Envoy does not serve is an error with its cause.

use std::time::Duration;

use portolan::files::FieldsExt;
use portolan::prelude::*;
use portolan::steering::{Steering, Until};
use portolan::testing::{TestEnvoy, free_address};
use portolan::translator::NoSuchGroup;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::{AdmissionRequest, Checks, StreamError};

use crate::fixture::{
    Model, TestResult, add_all, assert_fails, body, both_variants, builder, forwarding, responding,
    routed, start,
};

#[tokio::test]
#[ignore = "needs Envoy"]
async fn an_unpublished_model_is_an_error_until_it_is_replaced() -> TestResult {
    let address = free_address()?;
    let translate = move |model: &&'static str, _: &String, out: &mut SnapshotBuilder| match *model
    {
        "error" => Err(BoxError::from("no backend")),
        "unknown" => Err(NoSuchGroup.into()),
        "denied" => add_all(
            routed(address, "routes", build::prefix_route("/", "nowhere")),
            out,
        ),
        text => add_all(responding(address, text), out),
    };
    let plane = ControlPlane::builder(NodeCluster::default(), translate)
        .with_checks(Checks::strict())
        .start();
    let unknown = NoSuchGroup.to_string();
    for (model, cause) in [
        ("error", "no backend"),
        ("unknown", unknown.as_str()),
        ("denied", "nowhere"),
    ] {
        plane.publisher().update(model)?;
        assert_fails(start(&plane).await, &[r#"not published for "edge""#, cause]);

        plane.publisher().update("first")?;
        let mut envoy = start(&plane).await?;
        assert_fails(envoy.apply(model).await, &[cause]);
        assert_fails(envoy.applied().await, &[cause]);
        envoy.apply("second").await?;
        assert_eq!(body(address).await, "second");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_nack_is_an_error_until_the_resource_is_fixed_or_unused() -> TestResult {
    let valid = |text| build::direct_response("/", 200, text);
    for (_, mut envoy) in both_variants().await {
        let address = free_address()?;
        // Envoy requests a new route configuration only after it has ACKed the listener.
        for (broken, fixed) in [("a", "a"), ("a", "a"), ("b", "b"), ("b", "c"), ("d", "e")] {
            let model = routed(address, broken, valid("never").with_path_regex("(oops"));
            assert_fails(envoy.apply(model.clone()).await, &["Envoy NACKed", "(oops"]);
            assert_fails(envoy.apply(model).await, &["Envoy NACKed", "(oops"]);
            envoy.apply(routed(address, fixed, valid(fixed))).await?;
            assert_eq!(body(address).await, fixed);
        }
        assert!(envoy.log().contains("(oops"));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_denied_stream_is_an_error() {
    #[derive(Debug)]
    struct DenyAll;
    impl Admission for DenyAll {
        async fn admit(&self, _: AdmissionRequest<'_>) -> Result<(), StreamError> {
            Err(StreamError::denied("no certificate"))
        }
    }
    let plane = builder().with_admission(DenyAll).start();
    assert_fails(
        start(&plane).await,
        &["denied Envoy's stream", "no certificate"],
    );
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn an_exit_is_an_error_with_the_log() -> TestResult {
    let plane = builder().start();
    let without_cluster = TestEnvoy::start(&plane, build::node("test", "")).await;
    assert_fails(without_cluster, &["Envoy exited", "--service-cluster"]);

    let mut envoy = start(&plane).await?;
    envoy.apply(responding(free_address()?, "first")).await?;
    // Envoy can exit before it responds.
    let _ = portolan_harness::send(envoy.admin_address(), "POST", "/quitquitquit", &[], "").await;
    assert_fails(envoy.applied().await, &["Envoy exited"]);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_missing_assignment_is_an_error() -> TestResult {
    for (_, mut envoy) in both_variants().await {
        let mut model = forwarding(free_address()?, &with_fetch_timeout(Duration::from_secs(1)));
        assert_fails(
            envoy.apply(model.clone()).await,
            &["initial fetch timed out", "cluster.web"],
        );
        model.push(build::assignment("web", []).to_resource());
        envoy.apply(model).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_timeout_names_the_warming_cluster() -> TestResult {
    let mut envoy = start(&builder().start()).await?;
    let model = forwarding(
        free_address()?,
        &with_fetch_timeout(Duration::from_mins(10)),
    );
    assert_fails(
        envoy.apply(model).await,
        &["timed out after", r#"cluster "web" is warming"#],
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_timeout_names_the_rollback_that_withholds_the_model() -> TestResult {
    let plane = builder().with_steering(Steering::builder()).start();
    let steering = plane.steering().unwrap();
    let (mut envoy, address) = (start(&plane).await?, free_address()?);
    envoy.apply(responding(address, "first")).await?;
    let first = steering.status("edge").unwrap().model;
    envoy.apply(responding(address, "second")).await?;
    steering.rollback("edge", first, Until::Released).await?;
    assert_fails(
        envoy.apply(responding(address, "third")).await,
        &[r#"withheld from "edge""#],
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_timeout_says_that_there_is_no_model() -> TestResult {
    let (mut envoy, address) = (start(&builder().start()).await?, free_address()?);
    assert_fails(envoy.applied().await, &["waiting for a first model"]);
    // By now, Envoy has given up on its first clusters.
    envoy.apply(responding(address, "late")).await?;
    assert_eq!(body(address).await, "late");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn missing_routes_and_secrets_are_errors() -> TestResult {
    let check = async |mut envoy: TestEnvoy<Model>, chain| {
        let listener = build::listener("ingress", free_address().unwrap(), [chain]);
        let routes = build::route_configuration("routes", []);
        let model = vec![listener.to_resource(), routes.to_resource()];
        assert_fails(envoy.apply(model).await, &["misspelled"]);
    };
    let http = |routes: &str| build::http_filter_chain(&build::http_connection_manager(routes));
    let https = || http("routes").with_tls(&build::downstream_tls("misspelled"));
    let [(_, first), (_, second)] = both_variants().await;
    let [(_, third), (_, fourth)] = both_variants().await;
    // Each waits for a timeout, so they run concurrently.
    tokio::join!(
        check(first, http("misspelled")),
        check(second, http("misspelled")),
        check(third, https()),
        check(fourth, https()),
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_quarantined_nack_is_an_error() -> TestResult {
    let steering = Steering::builder().with_quarantine().with_quorum(1);
    let plane = builder().with_steering(steering).start();
    let (mut envoy, address) = (start(&plane).await?, free_address()?);
    envoy.apply(responding(address, "first")).await?;
    let route = build::direct_response("/", 200, "never").with_path_regex("(oops");
    assert_fails(
        envoy.apply(routed(address, "routes", route)).await,
        &["(oops"],
    );
    envoy.apply(responding(address, "second")).await?;
    assert_eq!(body(address).await, "second");
    Ok(())
}

fn with_fetch_timeout(timeout: Duration) -> Cluster {
    let patch = format!(
        "eds_cluster_config: {{ eds_config: {{ initial_fetch_timeout: {}s }} }}",
        timeout.as_secs()
    );
    build::eds_cluster("web").with_yaml(&patch).unwrap()
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn an_omitted_resource_is_an_error_although_envoy_keeps_its_old_version() -> TestResult {
    for (_, mut envoy) in both_variants().await {
        let without_endpoints = forwarding(free_address()?, &build::eds_cluster("web"));
        let mut complete = without_endpoints.clone();
        complete.push(build::assignment("web", []).to_resource());
        envoy.apply(complete.clone()).await?;
        for _ in 0..2 {
            assert_fails(
                envoy.apply(without_endpoints.clone()).await,
                &[r#"ClusterLoadAssignment "web""#],
            );
        }
        envoy.apply(complete).await?;
    }
    Ok(())
}
