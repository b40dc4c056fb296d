//! The code of `docs/guide/services.md` that the example does not need, and its tests.

use std::collections::HashMap;
use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;
use std::time::Duration;

use portolan::files::FieldsExt;
use portolan::prelude::*;
use portolan::testing::{self, TestEnvoy};
use portolan::tonic::{Request, Response, Status, Streaming, async_trait};
use portolan::types::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use portolan::types::envoy::service::ext_proc::v3::external_processor_server::{
    ExternalProcessor, ExternalProcessorServer,
};
use portolan::types::envoy::service::ext_proc::v3::{
    CommonResponse, HeaderMutation, HeadersResponse, ProcessingRequest, ProcessingResponse,
    processing_response,
};
use portolan::types::envoy::service::ratelimit::v3::rate_limit_service_server::{
    RateLimitService, RateLimitServiceServer,
};
use portolan::types::envoy::service::ratelimit::v3::{
    RateLimitRequest, RateLimitResponse, rate_limit_response,
};
use portolan_harness::{Backend, get, get_with};
use tokio::sync::Mutex;
use tokio_stream::{Stream, StreamExt};

use crate::tests::{echo, latin_1_status};

const SERVICES: &str = "control-plane/services";

/// The requests that each tenant has left. Refill it from your model, for example every minute.
struct Budgets(Mutex<HashMap<String, u32>>);

#[async_trait]
impl RateLimitService for Budgets {
    async fn should_rate_limit(
        &self,
        request: Request<RateLimitRequest>,
    ) -> Result<Response<RateLimitResponse>, Status> {
        let descriptors = request.into_inner().descriptors;
        let mut entries = descriptors
            .iter()
            .flat_map(|descriptor| &descriptor.entries);
        let tenant = entries.find(|entry| entry.key == "tenant");
        let mut budgets = self.0.lock().await;
        let mut response = RateLimitResponse::default();
        response.set_overall_code(rate_limit_response::Code::Ok);
        match tenant.and_then(|tenant| budgets.get_mut(&tenant.value)) {
            Some(0) => response.set_overall_code(rate_limit_response::Code::OverLimit),
            Some(budget) => *budget -= 1,
            None => {}
        }
        Ok(Response::new(response))
    }
}

struct Processor;

#[async_trait]
impl ExternalProcessor for Processor {
    type ProcessStream = Pin<Box<dyn Stream<Item = Result<ProcessingResponse, Status>> + Send>>;

    async fn process(
        &self,
        request: Request<Streaming<ProcessingRequest>>,
    ) -> Result<Response<Self::ProcessStream>, Status> {
        // With this filter's mode, the only message has the request headers.
        let messages = request.into_inner().take(1);
        let responses = messages.map(|message| message.map(|_| set_header("x-region", "eu")));
        Ok(Response::new(Box::pin(responses)))
    }
}

fn set_header(name: &str, value: &str) -> ProcessingResponse {
    let header = HeaderValueOption {
        header: Some(HeaderValue {
            key: name.to_owned(),
            raw_value: value.to_owned().into(),
            ..HeaderValue::default()
        }),
        ..HeaderValueOption::default()
    };
    let response = Some(CommonResponse {
        header_mutation: Some(HeaderMutation {
            set_headers: vec![header],
            ..HeaderMutation::default()
        }),
        ..CommonResponse::default()
    });
    let headers = processing_response::Response::RequestHeaders(HeadersResponse { response });
    ProcessingResponse {
        response: Some(headers),
        ..ProcessingResponse::default()
    }
}

struct Addresses {
    ingress: SocketAddr,
    services: SocketAddr,
    backend: SocketAddr,
}

fn translate(addresses: &Addresses, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let mut limit = build::global_rate_limit("gateway", SERVICES);
    limit.timeout = Some(build::duration(Duration::from_secs(1)));
    let route = build::prefix_route("/", "tenant/shop")
        .with_rate_limit([build::limit_by_value("tenant", "shop")]);
    let route = route.with_rate_limit([build::limit_by_header("user", "x-user")]);

    let processor = build::ext_proc(SERVICES)
        .with_yaml("{ message_timeout: 1s, processing_mode: { response_header_mode: SKIP } }")?;

    let manager = build::http_connection_manager("routes")
        .with_filter("limit", &limit)
        .with_filter("processor", &processor);
    let chain = build::http_filter_chain(&manager);
    let host = build::virtual_host("all", ["*"], [route]);
    out.add(&build::listener("ingress", addresses.ingress, [chain]))?
        .add(&build::route_configuration("routes", [host]))?
        .add(&build::eds_cluster(SERVICES).with_http2())?
        .add(&build::assignment(SERVICES, [addresses.services]))?
        .add(&build::static_cluster("tenant/shop", [addresses.backend]))?;
    Ok(())
}

/// Returns an Envoy, its backend and its address. The tenant `shop` can send `budget` requests.
async fn gateway(budget: u32) -> Result<(TestEnvoy<Addresses>, Backend, SocketAddr), BoxError> {
    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    let backend = echo(["x-region"]).await?;
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let ingress = testing::free_address()?;
    let addresses = Addresses {
        ingress,
        services: incoming.local_addr()?,
        backend: backend.address(),
    };
    let budgets = Budgets(Mutex::new([("shop".to_owned(), budget)].into()));
    let server = plane
        .serve(incoming)
        .with_service(RateLimitServiceServer::new(budgets))
        .with_service(ExternalProcessorServer::new(Processor));
    tokio::spawn(server.until(std::future::pending::<()>()));
    let mut envoy = TestEnvoy::start(&plane, build::node("test", "edge")).await?;
    envoy.apply(addresses).await?;
    Ok((envoy, backend, ingress))
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn requests_are_processed_until_their_budget_is_spent() -> Result<(), BoxError> {
    let (_envoy, _backend, ingress) = gateway(2).await?;
    for _ in 0..2 {
        assert_eq!(get(ingress, "/").await?.body, r#"x-region ["eu"]"#);
    }
    assert_eq!(get(ingress, "/").await?.status, 429);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_latin_1_header_evades_no_limit() -> Result<(), BoxError> {
    let (_envoy, _backend, ingress) = gateway(0).await?;
    assert_eq!(
        get_with(ingress, "/", &[("x-user", "Ann B.")])
            .await?
            .status,
        429
    );
    assert_eq!(latin_1_status(ingress, "x-user").await?, 429);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_processor_that_does_not_answer_fails_the_request_with_504() -> Result<(), BoxError> {
    let (mut envoy, backend, ingress) = gateway(1).await?;
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let addresses = Addresses {
        ingress,
        services: silent.local_addr()?,
        backend: backend.address(),
    };
    envoy.apply(addresses).await?;
    assert_eq!(get(ingress, "/").await?.status, 504);
    Ok(())
}

/// The page has no doctests, because the tests here run its code.
#[test]
fn each_snippet_of_the_page_is_in_the_example() {
    let unindented = |code: &str| Vec::from_iter(code.lines().map(str::trim)).join("\n");
    let sources = [
        include_str!("access_log.rs"),
        include_str!("authorization.rs"),
        include_str!("guide_tests.rs"),
        include_str!("keys.rs"),
        include_str!("server.rs"),
        include_str!("translate.rs"),
    ];
    let sources = unindented(&sources.concat());
    let page = include_str!("../../../../docs/guide/services.md");
    let blocks = Vec::from_iter(page.split("```rust,ignore\n").skip(1));
    assert!(!blocks.is_empty());
    for block in blocks {
        let (snippet, _) = block.split_once("```").unwrap();
        assert!(
            sources.contains(&unindented(snippet)),
            "the example lacks:\n{snippet}"
        );
    }
}
