//! An embeddable xDS control plane for Envoy and gRPC.
//!
//! Envoy proxies and gRPC clients request their configuration from a management server. With this crate, your own
//! program is this server: write a function that builds xDS resources from your data, and publish your data whenever it
//! changes.
//!
//! ```no_run
//! use std::net::SocketAddr;
//!
//! use portolan::prelude::*;
//!
//! /// The model: the addresses of one service.
//! struct Web(Vec<SocketAddr>);
//!
//! /// Builds the resources of a node group from the model.
//! fn translate(web: &Web, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
//!     let all = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
//!     let address = SocketAddr::from(([0, 0, 0, 0], 10000));
//!     out.add(&build::http_listener("ingress", address, "routes"))?
//!         .add(&build::route_configuration("routes", [all]))?
//!         .add(&build::eds_cluster("web"))?
//!         .add(&build::assignment("web", web.0.iter().copied()))?;
//!     Ok(())
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
//!     plane.publish(Web(vec!["127.0.0.1:9001".parse()?])).await?;
//!     let incoming = Incoming::bind("127.0.0.1:18000")?;
//!     plane.serve(incoming).until(shutdown_signal()).await?;
//!     Ok(())
//! }
//! ```
//!
//! Nodes with the same `cluster` form a group, and the translator runs for a group when its first node connects. So this first
//! `publish` returns `Ok` without a translation, even if the translator would fail. To find such errors at the start, call
//! [`ControlPlane::validate`] before it.
//!
//! # Why Portolan
//!
//! - **Moving a route loses no requests.** The server changes a route to a new cluster when Envoy can use the cluster, and
//!   removes the old cluster when Envoy no longer uses it. The page `docs/operate/transitions.md` has the limits.
//! - **A failed translation does not reach your proxies.** If building the resources fails, panics or takes too long, the
//!   proxies keep their last known good configuration. The same applies to an update that would delete most of their
//!   resources, but their endpoints and secrets then [still follow](translator::PastDenial) the model.
//! - **The cost of delivery depends on the change**, not on the number of resources. All streams share the encoded resources. A
//!   translator like the one above still builds all resources for each change; a [tracked] one reruns only the affected functions.
//! - **You see the state of each proxy**: which version it uses, which resources it NACKed, and why. See
//!   [`XdsServer::status`](server::XdsServer::status).
//!
//! The page `docs/benchmarks.md` in the repository has the measurements.
//!
//! # Connecting Envoy
//!
//! Save this bootstrap as `envoy.yaml`, and run `envoy -c envoy.yaml`. [`bootstrap`](resources::build::bootstrap) creates
//! others, with TLS, SotW, or a stream for each type.
//!
//! ```yaml
//! node: { id: envoy-1, cluster: edge }
//! dynamic_resources:
//!   ads_config:
//!     api_type: DELTA_GRPC
//!     transport_api_version: V3
//!     grpc_services: [{ envoy_grpc: { cluster_name: control_plane } }]
//!   cds_config: { resource_api_version: V3, ads: {} }
//!   lds_config: { resource_api_version: V3, ads: {} }
//! static_resources:
//!   clusters:
//!   - name: control_plane
//!     typed_extension_protocol_options:
//!       envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
//!         "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
//!         explicit_http_config: { http2_protocol_options: {} }
//!     load_assignment:
//!       cluster_name: control_plane
//!       endpoints:
//!       - lb_endpoints:
//!         - endpoint:
//!             address: { socket_address: { address: 127.0.0.1, port_value: 18000 } }
//! ```
//!
//! # Connecting a gRPC client
//!
//! Set the environment variable `GRPC_XDS_BOOTSTRAP` to the path of this file, and create a channel for `xds:///web`. The
//! type `GrpcBootstrap` of the feature `files` creates such files, also with TLS and fallback servers.
//!
//! ```json
//! {
//!   "xds_servers": [{
//!     "server_uri": "127.0.0.1:18000",
//!     "channel_creds": [{ "type": "insecure" }],
//!     "server_features": ["xds_v3"]
//!   }],
//!   "node": { "id": "grpc-1", "cluster": "grpc" }
//! }
//! ```
//!
//! The client requests the listener `web`. Unlike Envoy, it needs a listener without an address:
//!
//! ```
//! use portolan::prelude::*;
//!
//! let listener = build::api_listener("web", &build::http_connection_manager("routes"));
//! # drop(listener);
//! ```
//!
//! # Modules
//!
//! | module | contents |
//! |---|---|
//! | [`core`] | resources, snapshots and nodes, and the traits between the other modules |
//! | [`resources`] | builders for common messages of Envoy, and their conversion to resources |
//! | [`translator`] | the publish loop, which turns your model into snapshots and tracks which nodes ACKed them |
//! | [`tracked`] | a translator for large models, which runs only the functions whose inputs changed |
//! | [`cache`] | caches for snapshots of node groups, for large sets of one type, for on-demand resources, and for a combination of several sources |
//! | [`server`] | the gRPC services with callbacks, admission and graceful shutdown |
//! | `admin` | a page and JSON with the status of each node, with the feature `admin` |
//! | [`engine`] | the xDS protocol without I/O |
//! | [`types`] | generated messages and gRPC stubs |
//!
//! The [`prelude`] contains the items that every control plane uses.
//!
//! If a large set of resources changes one by one, for example endpoints, you need no translator. Write each change to
//! a [`LinearCache`](cache::LinearCache), and serve the cache:
//!
//! ```
//! use std::sync::Arc;
//!
//! use portolan::cache::LinearCache;
//! use portolan::core::well_known::ENDPOINT;
//! use portolan::resources::{TypedResource, build};
//! use portolan::server::XdsServer;
//!
//! let (writer, reader) = LinearCache::new(ENDPOINT).split();
//! let xds = XdsServer::builder(Arc::new(reader)).build();
//!
//! writer.replace_all([build::assignment("web", ["10.0.0.1:80".parse()?]).to_resource()])?;
//! writer.upsert(build::assignment("web", ["10.0.0.2:80".parse()?]).to_resource())?;
//! # drop(xds);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Examples
//!
//! The directory `examples` of the repository has programs for the following tasks:
//!
//! - A control plane that reads a file: `quickstart`
//! - A typical configuration, with TLS, JWTs, rate limits and a canary: `edge_gateway`
//! - A gateway for many tenants: `multi_tenant_gateway`
//! - A store, the fleet page, commands and metrics: `production`
//! - Groups of nodes and authentication: `custom_node_hash`, `callbacks_and_admission`, `mtls_identity`
//! - Large or partial updates: `sidecar_mesh`, `incremental_translator`, `linear_endpoints`, `mux`, `on_demand_virtual_hosts`
//! - Checks before an update, and its result: `publish_gate`, `wait_for_acks`, `metrics_prometheus`
//! - Bad changes and outages: `rollback`, `canary`, `restart_without_source`
//! - Resources and servers of your own: `custom_resource_type`, `ttl_runtime`, `embed_in_axum`
//!
//! # Features
//!
//! Only `consistency` is on by default. A feature with a crate of its own adds a module, such as `admin`, `steering` or `files`. The page
//! `docs/reference/features.md` in the repository lists all features, and the supported parts of the protocol.

#![cfg_attr(docsrs, feature(doc_cfg))]

mod builder;
#[cfg(feature = "metrics")]
mod change_times;
mod compat;
mod control_plane;
#[cfg(feature = "consistency")]
mod default_checks;
#[cfg(all(feature = "steering", feature = "load-reports"))]
mod error_rates;
#[cfg(feature = "explain")]
mod expectations;
mod sources;
#[cfg(feature = "testing")]
pub mod testing;
mod tokio_clock;
pub mod tracked;

pub use builder::ControlPlaneBuilder;
#[cfg(feature = "metrics")]
use change_times::ChangeTimes;
pub use control_plane::ControlPlane;
#[cfg(all(feature = "steering", feature = "load-reports"))]
pub use error_rates::ErrorRateCheck;
#[cfg(feature = "admin")]
pub use portolan_admin as admin;
pub use portolan_cache as cache;
#[cfg(feature = "consistency")]
pub use portolan_consistency as consistency;
pub use portolan_core as core;
#[cfg(feature = "directory")]
pub use portolan_directory as directory;
pub use portolan_engine as engine;
#[cfg(feature = "envoy-gate")]
pub use portolan_envoy_gate as envoy_gate;
#[cfg(feature = "explain")]
pub use portolan_explain as explain;
#[cfg(feature = "files")]
pub use portolan_files as files;
#[cfg(feature = "replicas")]
pub use portolan_replicas as replicas;
pub use portolan_resources as resources;
#[cfg(feature = "rest")]
pub use portolan_rest as rest;
pub use portolan_server as server;
#[doc(no_inline)]
pub use portolan_server::{http, tonic};
#[cfg(feature = "steering")]
pub use portolan_steering as steering;
pub use portolan_translator as translator;
pub use portolan_types as types;
pub use tokio_clock::TokioClock;

/// The items that every control plane uses.
pub mod prelude {
    pub use portolan_cache::SnapshotCache;
    #[doc(hidden)]
    #[expect(deprecated, reason = "only exported")]
    pub use portolan_core::Refusal;
    pub use portolan_core::node_hash::NodeCluster;
    pub use portolan_core::{
        Node, NodeHash, NodeId, Peer, Resource, ResourceError, Snapshot, SnapshotBuilder,
        well_known,
    };
    pub use portolan_resources::build::setters::*;
    pub use portolan_resources::{AddTyped, TypedResource, build};
    pub use portolan_server::transport::{Incoming, shutdown_signal};
    pub use portolan_server::{Admission, Callbacks, XdsServer};
    pub use portolan_translator::{
        BoxError, Change, IncrementalTranslator, Publisher, Translator, WaitScope,
    };

    pub use crate::ControlPlane;
}
