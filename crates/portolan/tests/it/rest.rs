//! Requests as Envoy sends them, and invalid ones.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use portolan::ControlPlane;
use portolan::translator::WaitScope;
use portolan_cache::SnapshotCache;
use portolan_core::{NodeId, Snapshot, SnapshotBuilder};
use portolan_resources::{AddTyped, build};
use portolan_server::XdsServer;
use serde_json::{Value, json};
use tokio_stream::StreamExt;
use tonic::transport::server::TcpConnectInfo;
use tower_service::Service;

/// A server with the cluster `web` for the node `edge-1`.
fn server() -> XdsServer {
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    let mut snapshot = Snapshot::builder();
    let cluster = build::strict_dns_cluster("web", "web.example", 80);
    snapshot.add(&cluster).unwrap();
    let _ = writer.set(&"edge-1".to_owned(), snapshot.build());
    XdsServer::builder(Arc::new(reader)).build()
}

async fn post(xds: &XdsServer, path: &str, body: impl Into<Body>) -> (StatusCode, Value) {
    let request = Request::post(path).body(body.into()).unwrap();
    let response = portolan::rest::routes(xds).call(request).await.unwrap();
    let (head, body) = response.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let json = serde_json::from_slice(&body).unwrap_or_default();
    (head.status, json)
}

#[tokio::test(start_paused = true)]
async fn b88_a_response_has_the_field_names_of_the_schema_and_an_unchanged_version_none() {
    let xds = server();
    let request = |version: &str| {
        let node = json!({ "id": "edge-1", "user_agent_name": "envoy", "unknown": 1 });
        json!({ "node": node, "version_info": version }).to_string()
    };
    let (status, response) = post(&xds, "/v3/discovery:clusters", request("")).await;
    assert_eq!(status, StatusCode::OK);
    let type_url = "type.googleapis.com/envoy.config.cluster.v3.Cluster";
    assert_eq!(response["type_url"], type_url);
    let cluster = &response["resources"][0];
    assert_eq!(cluster["@type"], type_url);
    assert_eq!(cluster["name"], "web");
    assert_eq!(cluster["load_assignment"]["cluster_name"], "web");

    let version = response["version_info"].as_str().unwrap();
    let (status, _) = post(&xds, "/v3/discovery:clusters", request(version)).await;
    assert_eq!(status, StatusCode::NOT_MODIFIED);
}

#[tokio::test(start_paused = true)]
async fn only_an_assignment_with_a_lease_is_sent_again_unchanged() {
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    let mut leased = build::assignment("leased", []);
    let lease = Duration::from_secs(6).try_into().unwrap();
    leased.policy.get_or_insert_default().endpoint_stale_after = Some(lease);
    let mut snapshot = Snapshot::builder();
    snapshot.add(&leased).unwrap();
    snapshot.add(&build::assignment("plain", [])).unwrap();
    let _ = writer.set(&"edge-1".to_owned(), snapshot.build());
    let xds = XdsServer::builder(Arc::new(reader)).build();

    for (name, expected) in [
        ("leased", StatusCode::OK),
        ("plain", StatusCode::NOT_MODIFIED),
    ] {
        let mut request = json!({ "node": { "id": "edge-1" }, "resource_names": [name] });
        let (_, first) = post(&xds, "/v3/discovery:endpoints", request.to_string()).await;
        request["version_info"] = first["version_info"].clone();
        let (status, _) = post(&xds, "/v3/discovery:endpoints", request.to_string()).await;
        assert_eq!(status, expected, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn errors_have_a_status_and_a_reason() {
    let xds = server();
    let deep = format!("{}{}", r#"{"node":"#.repeat(10_000), "}".repeat(10_000));
    let large = " ".repeat((4 << 20) + 1);
    let many = json!({ "node": { "metadata": { "list": vec![0; 100_000] } } }).to_string();
    let long = json!({ "node": "é".repeat(10_000) }).to_string();
    for (body, status, reason) in [
        (
            &*many,
            StatusCode::BAD_REQUEST,
            "100000 values at byte 200022",
        ),
        (&long, StatusCode::BAD_REQUEST, "at line 1 column 20010"),
        (
            r#"{"node":{"id":"edge-1"},"typeUrl":"other"}"#,
            StatusCode::BAD_REQUEST,
            "other",
        ),
        ("{", StatusCode::BAD_REQUEST, "at line 1 column 1"),
        ("{}{}", StatusCode::BAD_REQUEST, "trailing characters"),
        (
            r#"{"resource_names": 1}"#,
            StatusCode::BAD_REQUEST,
            "line 1",
        ),
        (&deep, StatusCode::BAD_REQUEST, "invalid discovery request"),
        (&large, StatusCode::PAYLOAD_TOO_LARGE, "length limit"),
        (
            "{}",
            StatusCode::BAD_REQUEST,
            "the first request of the stream has no node",
        ),
        (
            r#"{"node":{"id":"other"}}"#,
            StatusCode::SERVICE_UNAVAILABLE,
            "nothing was published",
        ),
    ] {
        let shown: String = body.chars().take(40).collect();
        let (found, answer) = post(&xds, "/v3/discovery:clusters", body.to_owned()).await;
        let error = answer["error"].as_str().unwrap_or_default();
        assert_eq!(found, status, "{shown}: {error}");
        assert!(error.len() < 1024, "{shown}");
        assert!(error.contains(reason), "{shown}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn incomplete_requests_have_limited_memory_and_time() {
    let mut routes = portolan::rest::routes(&server());
    let mut post = |body| routes.call(Request::post("/v3/discovery:clusters").body(body).unwrap());
    let start = bytes::Bytes::from(vec![b' '; 4 << 20]);
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..33 {
        let start = tokio_stream::once(std::io::Result::Ok(start.clone()));
        calls.spawn(post(Body::from_stream(
            start.chain(tokio_stream::pending()),
        )));
    }
    let responses = calls.join_all().await.into_iter();
    let statuses: Vec<_> = responses
        .map(|response| response.unwrap().status())
        .collect();
    assert_eq!(statuses[0], StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(statuses[1..], [StatusCode::REQUEST_TIMEOUT; 32]);
    let response = post(r#"{"node":{"id":"edge-1"}}"#.into()).await;
    assert_eq!(response.unwrap().status(), StatusCode::OK);
}

#[tokio::test(start_paused = true)]
async fn only_a_local_client_can_poll_a_private_key() {
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    let mut snapshot = Snapshot::builder();
    let secret = build::tls_certificate("site", "chain", "key");
    snapshot.add(&secret).unwrap();
    let _ = writer.set(&"edge-1".to_owned(), snapshot.build());
    let xds = XdsServer::builder(Arc::new(reader)).build();
    let body = json!({ "node": { "id": "edge-1" }, "resource_names": ["site"] }).to_string();

    let (status, answer) = post(&xds, "/v3/discovery:secrets", body.clone()).await;
    assert_eq!(status, StatusCode::FORBIDDEN);
    assert!(answer["error"].as_str().unwrap().contains("AdmitAll"));
    for (ip, expected) in [
        ([192, 0, 2, 1], StatusCode::FORBIDDEN),
        ([127, 0, 0, 1], StatusCode::OK),
    ] {
        let connection = TcpConnectInfo {
            local_addr: None,
            remote_addr: Some((ip, 4000).into()),
        };
        let request = Request::post("/v3/discovery:secrets").extension(connection);
        let request = request.body(Body::from(body.clone())).unwrap();
        let response = portolan::rest::routes(&xds).call(request).await.unwrap();
        assert_eq!(response.status(), expected, "{ip:?}");
    }
}

#[test]
fn only_large_messages_are_converted_on_the_blocking_pool() {
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    for (node, clusters) in [("small", 1), ("large", 1_000)] {
        let mut snapshot = Snapshot::builder();
        for at in 0..clusters {
            snapshot.add(&build::eds_cluster(format!("c{at}"))).unwrap();
        }
        let _ = writer.set(&node.to_owned(), snapshot.build());
    }
    for (node, padding, expected) in [("small", 0, 0), ("large", 0, 1), ("small", 1 << 20, 1)] {
        // This runtime has no threads but those of its blocking pool.
        let threads = Arc::new(AtomicUsize::new(0));
        let started = Arc::clone(&threads);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .on_thread_start(move || {
                started.fetch_add(1, Ordering::Relaxed);
            })
            .build()
            .unwrap();
        let request = json!({ "node": { "id": node } }).to_string() + &" ".repeat(padding);
        let (status, _) = runtime.block_on(async {
            let xds = XdsServer::builder(Arc::new(reader.clone())).build();
            post(&xds, "/v3/discovery:clusters", request).await
        });
        assert_eq!(status, StatusCode::OK);
        assert_eq!(threads.load(Ordering::Relaxed), expected, "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_with_the_current_version_ends_a_wait() {
    let translate = |(): &(), _: &String, out: &mut SnapshotBuilder| {
        let cluster = build::strict_dns_cluster("web", "web.example", 80);
        out.add(&cluster).map(drop)
    };
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    plane.publish(()).await.unwrap();
    let path = "/v3/discovery:clusters";
    let mut request = json!({ "node": { "id": "edge-1" } });
    let (_, first) = post(plane.xds(), path, request.to_string()).await;
    request["version_info"] = first["version_info"].clone();

    let scope = WaitScope::all().with_min_nodes(1);
    let wait = plane.publisher().wait(scope, Duration::from_secs(60));
    let (_, report) = tokio::join!(post(plane.xds(), path, request.to_string()), wait);
    let report = report.unwrap();
    assert!(report.is_accepted(), "{report}");
}
