//! The status services and REST on a port with mutual TLS. `portolan-server` has the same test for its own services.

use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode};
use portolan::ControlPlane;
use portolan::core::well_known::CLUSTER;
use portolan::core::{NodeId, SnapshotBuilder, StreamError};
use portolan::resources::{AddTyped, build};
use portolan::server::transport::Incoming;
use portolan::server::{Admission, AdmissionRequest};
use portolan_tests::{Authority, Sotw, TestError};
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt;

const CSDS: &str = "/envoy.service.status.v3.ClientStatusDiscoveryService";

#[derive(Debug)]
struct OwnNode;

impl Admission for OwnNode {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        let is_own = request.peer().identity() == Some(request.node().id());
        is_own
            .then_some(())
            .ok_or_else(|| StreamError::denied("another node"))
    }
}

/// Starts a server, and returns connections with the identities `victim`, `tenant` and `operator`.
async fn start(operator: Option<&'static str>) -> Result<(Vec<Channel>, impl Sized), TestError> {
    let translate = |(): &(), group: &String, snapshot: &mut SnapshotBuilder| {
        snapshot
            .add(&build::eds_cluster(format!("of-{group}")))
            .map(drop)
    };
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_admission(OwnNode)
        .start();
    plane.publish(()).await?;
    let authority = Authority::default();
    let mut admin = plane.admin();
    if operator.is_some() {
        admin = admin.with_operators(move |peer| peer.identity() == operator);
    }
    let routes = plane
        .xds()
        .routes()
        .into_axum_router()
        .merge(admin.routes());
    let routes = routes.merge(portolan::rest::routes(plane.xds()));
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    let serve = plane.serve(incoming).with_routes(routes.into());
    let serve = serve.with_transport(plane.xds().transport().tls_config(authority.server_tls())?);
    tokio::spawn(serve.until(std::future::pending::<()>()));
    let mut channels = Vec::new();
    for name in ["victim", "tenant", "operator"] {
        let endpoint = authority.endpoint(address, Some(&authority.issue(&[name])));
        channels.push(endpoint.connect().await?);
    }
    let mut victim = Sotw::open(channels[0].clone(), "victim", &[CLUSTER]).await?;
    victim.next().await?;
    Ok((channels, (plane, victim)))
}

/// Returns the status, and whether the response has data of the victim.
async fn call(
    channel: &Channel,
    path: &str,
    body: &'static str,
) -> Result<(StatusCode, bool), TestError> {
    let request = match body {
        "" => Request::get(path).body(Body::empty())?,
        _ => Request::post(path).body(Body::new(Full::from(body)))?,
    };
    let (head, body) = channel.clone().oneshot(request).await?.into_parts();
    let body = body.collect().await?.to_bytes();
    Ok((
        head.status,
        String::from_utf8_lossy(&body).contains("victim"),
    ))
}

const DENIED: (StatusCode, bool) = (StatusCode::FORBIDDEN, false);
const SHOWN: (StatusCode, bool) = (StatusCode::OK, true);

#[tokio::test]
async fn only_operators_read_the_status_of_other_identities() -> Result<(), TestError> {
    for (operator, expected) in [(None, DENIED), (Some("operator"), SHOWN)] {
        let (channels, _server) = start(operator).await?;
        for (path, body) in [
            ("/api/v1/fleet", ""),
            ("/api/v1/nodes/victim", ""),
            ("/api/v1/groups", ""),
            ("/api/v1/groups/victim", ""),
            ("/config_dump?node_id=victim", ""),
            (&format!("{CSDS}/FetchClientStatus"), "\0\0\0\0\0"),
            (&format!("{CSDS}/StreamClientStatus"), "\0\0\0\0\0"),
        ] {
            assert_eq!(call(&channels[1], path, body).await?, DENIED, "{path}");
            assert_eq!(call(&channels[2], path, body).await?, expected, "{path}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn rest_returns_no_resources_of_another_identity() -> Result<(), TestError> {
    let (channels, _server) = start(None).await?;
    let request = r#"{"node": {"id": "victim"}}"#;
    assert_eq!(
        call(&channels[0], "/v3/discovery:clusters", request).await?,
        SHOWN
    );
    for kind in [
        "listeners",
        "routes",
        "scoped-routes",
        "clusters",
        "endpoints",
        "secrets",
        "runtime",
        "extension_configs",
    ] {
        let path = format!("/v3/discovery:{kind}");
        assert_eq!(call(&channels[1], &path, request).await?, DENIED, "{path}");
    }
    Ok(())
}
