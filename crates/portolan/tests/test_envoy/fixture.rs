//! A control plane whose model is a list of resources.

use std::net::SocketAddr;

use portolan::ControlPlaneBuilder;
use portolan::consistency::Checks;
use portolan::core::ResourceBuilder;
use portolan::prelude::*;
use portolan::resources::EnvoyReferences;
use portolan::testing::{TestEnvoy, TestEnvoyError};
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::route::v3::Route;

pub(crate) type Model = Vec<ResourceBuilder>;
pub(crate) type TestResult = Result<(), BoxError>;

/// Its checks only warn, so that invalid resources reach Envoy.
pub(crate) fn builder() -> ControlPlaneBuilder<Model, NodeCluster> {
    ControlPlane::builder(
        NodeCluster::default(),
        |model: &Model, _: &String, out: &mut SnapshotBuilder| add_all(model.clone(), out),
    )
    .with_checks(Checks::new(EnvoyReferences::default()))
}

pub(crate) fn add_all(model: Model, out: &mut SnapshotBuilder) -> TestResult {
    for resource in model {
        out.insert(resource)?;
    }
    Ok(())
}

pub(crate) async fn start<M>(
    plane: &ControlPlane<M, String>,
) -> Result<TestEnvoy<M>, TestEnvoyError> {
    TestEnvoy::start(plane, build::node("test", "edge")).await
}

/// A delta Envoy and a SotW Envoy, each with its own plane.
pub(crate) async fn both_variants() -> [(ControlPlane<Model, String>, TestEnvoy<Model>); 2] {
    let (first, second) = (builder().start(), builder().start());
    let delta = start(&first).await.unwrap();
    let node = build::node("test", "edge");
    let sotw = TestEnvoy::start_with(&second, node, |bootstrap| bootstrap.with_sotw())
        .await
        .unwrap();
    [(first, delta), (second, sotw)]
}

/// A listener, and the route configuration `name` with one route.
pub(crate) fn routed(address: SocketAddr, name: &str, route: Route) -> Model {
    let host = build::virtual_host("all", ["*"], [route]);
    vec![
        build::http_listener("ingress", address, name).to_resource(),
        build::route_configuration(name, [host]).to_resource(),
    ]
}

pub(crate) fn responding(address: SocketAddr, text: &str) -> Model {
    routed(address, "routes", build::direct_response("/", 200, text))
}

/// The caller adds the cluster's assignment.
pub(crate) fn forwarding(address: SocketAddr, cluster: &Cluster) -> Model {
    let mut model = routed(address, "routes", build::prefix_route("/", &cluster.name));
    model.push(cluster.to_resource());
    model
}

pub(crate) async fn body(address: SocketAddr) -> String {
    portolan_harness::send(address, "GET", "/", &[], "")
        .await
        .unwrap()
        .body
}

/// Checks the text that a test prints if it returns the error.
#[track_caller]
pub(crate) fn assert_fails<T>(result: Result<T, TestEnvoyError>, parts: &[&str]) {
    let text = format!("{:?}", BoxError::from(result.map(drop).unwrap_err()));
    println!("{text}");
    for part in parts {
        assert!(text.contains(part), "the error does not contain {part:?}");
    }
}
