//! A server with its admin routes, and clients that call both without a transport.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::{Body, to_bytes};
use axum::extract::ConnectInfo;
use axum::response::Response;
use axum::{Extension, Router};
use http::{Request, StatusCode};
use portolan_admin::Admin;
use portolan_cache::{SnapshotCache, SnapshotCacheWriter};
use portolan_core::node_hash::NodeCluster;
use portolan_core::{ResourceBuilder, Snapshot};
use portolan_harness::Delta;
use portolan_resources::build;
use portolan_server::XdsServer;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tower::ServiceExt as _;

/// Only reached if the test hangs.
const TOO_LONG: Duration = Duration::from_secs(30);

const LOCAL_CLIENT: ConnectInfo<SocketAddr> =
    ConnectInfo(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 4000));

/// Nodes belong to the group of their cluster.
pub(crate) struct Bed {
    pub(crate) snapshots: SnapshotCacheWriter<String>,
    pub(crate) xds: XdsServer,
    pub(crate) routes: Router,
}

impl Bed {
    pub(crate) fn new() -> Self {
        let cache = SnapshotCache::new(NodeCluster::default());
        let cache = cache.with_publications(3, SystemTime::now);
        let (snapshots, reader) = cache.split();
        let xds = XdsServer::builder(Arc::new(reader)).build();
        let routes = Admin::new(&xds).with_groups(&snapshots).routes();
        Self {
            snapshots,
            xds,
            routes,
        }
    }

    pub(crate) fn publish(
        &self,
        group: &str,
        resources: impl IntoIterator<Item = ResourceBuilder>,
    ) {
        let mut snapshot = Snapshot::builder();
        for resource in resources {
            snapshot.insert(resource).unwrap();
        }
        let _ = self.snapshots.set(&group.to_owned(), snapshot.build());
    }

    pub(crate) async fn get(&self, path: &str) -> Response {
        let request = Request::get(path).body(Body::empty()).unwrap();
        self.send(request).await
    }

    /// The routes for a client on this machine.
    pub(crate) fn local_routes(&self) -> Router {
        self.routes.clone().layer(Extension(LOCAL_CLIENT))
    }

    pub(crate) async fn send(&self, mut request: Request<Body>) -> Response {
        request.extensions_mut().insert(LOCAL_CLIENT);
        let response = self.routes.clone().oneshot(request);
        timeout(TOO_LONG, response).await.unwrap().unwrap()
    }

    pub(crate) async fn json(&self, path: &str) -> Value {
        let response = self.get(path).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        json(response).await
    }

    /// Waits until a response fulfils the condition.
    pub(crate) async fn json_when(&self, path: &str, is_so: impl Fn(&Value) -> bool) -> Value {
        let repeated = async {
            loop {
                let response = self.get(path).await;
                let value = json(response).await;
                if is_so(&value) {
                    return value;
                }
                tokio::task::yield_now().await;
            }
        };
        timeout(TOO_LONG, repeated).await.unwrap()
    }
}

/// Serves routes on an axum server that passes each client's address on.
pub(crate) fn serve(listener: TcpListener, routes: Router) {
    let service = routes.into_make_service_with_connect_info::<SocketAddr>();
    tokio::spawn(axum::serve(listener, service).into_future());
}

pub(crate) async fn json(response: Response) -> Value {
    serde_json::from_str(&text(response).await).unwrap()
}

pub(crate) async fn text(response: Response) -> String {
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    String::from_utf8(body.into()).unwrap()
}

/// A client without subscriptions.
pub(crate) async fn connect(xds: &XdsServer, id: &str, cluster: &str) -> Delta {
    let opened = Delta::open_as(xds.ads(), build::node(id, cluster), &[]).await;
    opened.unwrap().reading_ahead()
}

/// The seeds in `PORTOLAN_SEEDS`, or else the first `count` ones.
pub(crate) fn seeds(count: u32) -> Range<u64> {
    let seeds = std::env::var("PORTOLAN_SEEDS").unwrap_or_else(|_| format!("0..{count}"));
    let (first, end) = seeds.split_once("..").unwrap();
    first.parse().unwrap()..end.parse().unwrap()
}

/// A function that returns numbers below its argument.
pub(crate) fn random(mut state: u64) -> impl FnMut(u64) -> u64 {
    move |below| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    }
}
