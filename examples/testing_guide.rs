//! The tests for `docs/guide/testing.md` and `docs/reference/test-tools.md`.
//!
//! ```text
//! cargo test -p portolan-examples --example testing_guide -- --include-ignored
//! ```

#![cfg(test)]

use std::net::SocketAddr;

use portolan::explain::{Expectation, Expectations, HttpRequest, RequestOutcome};
use portolan::prelude::*;
use portolan::testing::{self, TestEnvoy, Translation};
use wiremock::matchers::{any, path};
use wiremock::{Mock, MockServer, ResponseTemplate};

struct Gateway {
    address: SocketAddr,
    api: SocketAddr,
}

fn translate(gateway: &Gateway, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let internal = build::direct_response("/api/internal", 403, "forbidden");
    let api = build::prefix_route("/api", "api")
        .with_replaced_prefix("/api", "/")?
        .with_request_header("x-gateway", "edge");
    let host = build::virtual_host("all", ["*"], [internal, api]);
    let listener = build::http_listener("ingress", gateway.address, "routes");
    out.add(&listener.with_edge_settings())?
        .add(&build::route_configuration("routes", [host]))?
        .add(&build::eds_cluster("api"))?
        .add(&build::assignment("api", [gateway.api]))?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn api_requests_reach_the_backend() -> Result<(), BoxError> {
    install_tls_provider();
    let backend = MockServer::start().await;
    let users = Mock::given(path("/users")).respond_with(ResponseTemplate::new(200));
    backend.register(users).await;
    let (address, api) = (testing::free_address()?, *backend.address());

    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    let mut envoy = TestEnvoy::start(&plane, build::node("test", "edge")).await?;
    envoy.apply(Gateway { address, api }).await?;

    let response = reqwest::get(format!("http://{address}/api/users")).await?;
    assert_eq!(response.status(), 200);
    Ok(())
}

async fn backend(name: &str) -> MockServer {
    let server = MockServer::start().await;
    let ok = ResponseTemplate::new(200).set_body_string(name);
    server.register(Mock::given(any()).respond_with(ok)).await;
    server
}

async fn gateway(backend: &MockServer) -> Result<(TestEnvoy<Gateway>, SocketAddr), BoxError> {
    install_tls_provider();
    let (address, api) = (testing::free_address()?, *backend.address());
    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    let mut envoy = TestEnvoy::start(&plane, build::node("test", "edge")).await?;
    envoy.apply(Gateway { address, api }).await?;
    Ok((envoy, address))
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn the_backend_receives_the_rewritten_request() -> Result<(), BoxError> {
    let api = backend("api").await;
    let (_envoy, address) = gateway(&api).await?;

    let request = reqwest::Client::new().get(format!("http://{address}/api/users"));
    request.header("x-gateway", "forged").send().await?;

    let received = &api.received_requests().await.unwrap()[0];
    assert_eq!(received.url.path(), "/users");
    let values = Vec::from_iter(received.headers.get_all("x-gateway"));
    assert_eq!(values, ["edge"]);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn internal_paths_are_denied() -> Result<(), BoxError> {
    let api = backend("api").await;
    let (_envoy, address) = gateway(&api).await?;

    for path in ["/api/internal/keys", "/api//internal/keys"] {
        let response = reqwest::get(format!("http://{address}{path}")).await?;
        assert_eq!(response.status(), 403, "{path}");
    }
    assert!(api.received_requests().await.unwrap().is_empty());
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn the_prefix_matches_whole_segments() -> Result<(), BoxError> {
    let api = backend("api").await;
    let (_envoy, address) = gateway(&api).await?;

    for (path, status) in [("/api", 200), ("/api/", 200), ("/apiary", 404)] {
        let response = reqwest::get(format!("http://{address}{path}")).await?;
        assert_eq!(response.status(), status, "{path}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn requests_follow_a_moved_backend() -> Result<(), BoxError> {
    let (old, new) = (backend("old").await, backend("new").await);
    let (mut envoy, address) = gateway(&old).await?;
    let url = format!("http://{address}/api");
    assert_eq!(reqwest::get(&url).await?.text().await?, "old");

    let api = *new.address();
    envoy.apply(Gateway { address, api }).await?;
    assert_eq!(reqwest::get(&url).await?.text().await?, "new");
    Ok(())
}

#[test]
fn routes_meet_their_expectations() -> Result<(), BoxError> {
    let (address, api) = ("0.0.0.0:80".parse()?, "192.0.2.1:8080".parse()?);
    let result = Translation::new(&translate, &Gateway { address, api }, &"edge".to_owned())?;

    let get = |path| HttpRequest::new(&format!("http://shop.example{path}"));
    let expectations = Expectations::new([
        Expectation::forward(get("/api/users")?, ["api"]).with_path("/users"),
        Expectation::new(get("/api/internal")?, RequestOutcome::DirectResponse).with_status(403),
        Expectation::new(get("/apiary")?, RequestOutcome::NoRoute),
    ]);
    expectations.check("edge", result.snapshot())?;
    Ok(())
}

/// This workspace builds reqwest without a default TLS provider. With the guide's setup, you do not need this.
fn install_tls_provider() {
    let _ = portolan_harness::ring_provider().install_default();
}

/// Rustdoc does not compile the test functions on a page, so the page quotes this file.
#[test]
fn the_guide_quotes_this_file() {
    fn code(text: &str) -> String {
        let omitted = ["use ", "#[ignore", "install_tls_provider"];
        let lines = text.lines().map(str::trim);
        lines
            .filter(|line| !omitted.iter().any(|start| line.starts_with(start)))
            .collect()
    }
    let source = code(include_str!("testing_guide.rs"));
    let pages = [
        "../docs/guide/testing.md",
        "../docs/reference/test-tools.md",
    ];
    let page = pages
        .map(|path| std::fs::read_to_string(path).unwrap())
        .concat();
    let blocks = Vec::from_iter(page.split("```rust,ignore").skip(1));
    assert!(!blocks.is_empty());
    for block in blocks {
        let (block, _) = block.split_once("```").unwrap();
        assert!(source.contains(&code(block)), "not in this file:{block}");
    }
}
