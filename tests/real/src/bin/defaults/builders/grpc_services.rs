//! Envoy reaches the services of a tonic server through clusters with any name.

use std::future::{Ready, ready};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use axum::Router;
use axum::routing::{MethodRouter, post};
use portolan::prelude::*;
use portolan_tests::{TestError, ensure, eventually};
use prost::Message;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::server::Grpc;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::proxy::{Setup, to_echo};
use crate::TIMEOUT;
use crate::gateway::{LOCAL, send};

const AUTHORIZER: &str = "platform/authorizer";
const LIMITER: &str = "outbound|8081||limits";
const PROCESSOR: &str = "platform/processor";
const COLLECTOR: &str = "platform/collector";

/// `RateLimitResponse.Code.OVER_LIMIT`.
const OVER_LIMIT: i32 = 2;
/// `HealthCheckResponse.ServingStatus.SERVING`.
const SERVING: i32 = 1;

pub(super) async fn run(envoy: &Path) -> Result<(), TestError> {
    let services = Router::new()
        .route(
            "/envoy.service.auth.v3.Authorization/Check",
            unary(authorize),
        )
        .route(
            "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit",
            unary(|_| Verdict { code: OVER_LIMIT }),
        )
        .route(
            "/grpc.health.v1.Health/Check",
            unary(|_| Verdict { code: SERVING }),
        );
    let address = serve(services).await?;

    let limited = to_echo("/limited").with_rate_limit([build::limit_by_value("route", "limited")]);
    let maintenance = |prefix| build::direct_response(prefix, 503, "back soon");
    let mut setup = Setup::new([
        limited,
        maintenance("/private/public").without_filter("authz"),
        maintenance("/private/maintenance"),
        maintenance("/maintenance"),
    ]);
    let mut limit = build::global_rate_limit("shop", LIMITER);
    limit.timeout = Some(build::duration(TIMEOUT));
    setup.manager = setup
        .manager
        .with_filter("authz", &build::ext_authz(AUTHORIZER, TIMEOUT))
        .with_filter("limit", &limit);
    let cluster = |name| build::static_cluster(name, [address]).with_http2();
    let check = build::grpc_health_check().with_timeout(TIMEOUT);
    setup.clusters = vec![
        cluster(AUTHORIZER).with_health_check(check),
        cluster(LIMITER),
    ];
    let proxy = setup.start(envoy).await?;

    for (path, status) in [
        ("/", 200),
        ("/private", 403),
        ("/limited", 429),
        ("/maintenance", 503),
        ("/private/maintenance", 403),
        ("/private/public", 503),
    ] {
        proxy.get(path, &[]).await?.has_status(status)?;
    }
    let healthy = format!("cluster.{AUTHORIZER}.membership_healthy");
    ensure(
        proxy.envoy.stat(&healthy).await? == 1,
        "the health check fails",
    )
}

pub(super) async fn streams(envoy: &Path) -> Result<(), TestError> {
    let services = Router::new()
        .route(
            "/envoy.service.ext_proc.v3.ExternalProcessor/Process",
            post(grpc_ok),
        )
        .route(
            "/envoy.service.accesslog.v3.AccessLogService/StreamAccessLogs",
            post(grpc_ok),
        );
    let address = serve(services).await?;
    let mut processor = build::ext_proc(PROCESSOR);
    processor.message_timeout = Some(build::duration(TIMEOUT));
    let mut setup = Setup::new([]);
    setup.manager = setup
        .manager
        .with_filter("processor", &processor)
        .with_access_log(&build::grpc_access_log("edge", COLLECTOR));
    let cluster = |name| build::static_cluster(name, [address]).with_http2();
    setup.clusters = vec![cluster(PROCESSOR), cluster(COLLECTOR)];
    let proxy = setup.start(envoy).await?;

    // Not `Proxy::get`, because the evaluator cannot predict a processor.
    let (status, response) = send(proxy.address, Ipv4Addr::LOCALHOST, "GET /", "").await?;
    ensure(status == 200, response)?;
    // With an invalid authority, the server resets each call before it responds.
    for cluster in [PROCESSOR, COLLECTOR] {
        let responses = format!("cluster.{cluster}.upstream_rq_200");
        eventually(&responses, TIMEOUT, || async {
            ensure(proxy.envoy.stat(&responses).await? > 0, "no response")
        })
        .await?;
    }
    Ok(())
}

async fn serve(services: Router) -> Result<SocketAddr, TestError> {
    let socket = TcpListener::bind(LOCAL).await?;
    let address = socket.local_addr()?;
    let server = Server::builder().add_routes(services.into());
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(socket)));
    Ok(address)
}

/// Ends a streaming call successfully, without a message.
fn grpc_ok() -> Ready<axum::response::Response> {
    ready(Status::ok("").into_http())
}

fn authorize(request: &Call) -> CheckResponse {
    let is_private = String::from_utf8_lossy(&request.attributes).contains("/private");
    let code = if is_private {
        Code::PermissionDenied
    } else {
        Code::Ok
    };
    CheckResponse {
        status: Some(Verdict { code: code.into() }),
    }
}

fn unary<M: Message + 'static>(answer: fn(&Call) -> M) -> MethodRouter {
    post(move |request: axum::extract::Request| async move {
        let service = service_fn(move |call: Request<Call>| {
            ready(Ok::<_, Status>(Response::new(answer(call.get_ref()))))
        });
        Grpc::new(ProstCodec::<M, Call>::default())
            .unary(service, request)
            .await
    })
}

/// The first field of a request. In a `CheckRequest`, it contains the path.
#[derive(Message)]
struct Call {
    #[prost(bytes = "vec", tag = "1")]
    attributes: Vec<u8>,
}

#[derive(Message)]
struct CheckResponse {
    #[prost(message, optional, tag = "1")]
    status: Option<Verdict>,
}

/// The first field of a `google.rpc.Status`, a `RateLimitResponse` or a `HealthCheckResponse`.
#[derive(Message)]
struct Verdict {
    #[prost(int32, tag = "1")]
    code: i32,
}
