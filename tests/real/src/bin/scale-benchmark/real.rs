//! A real Envoy and a real gRPC client. Both subscribe to the ten services after those of the simulated clients.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use portolan_load::{Sparse, resource_name};
use portolan_tests::{Envoy, TestError};
use serde_json::json;
use tokio::process::{Child, Command};

pub(crate) const NODES: [&str; 2] = ["envoy", "grpc"];

/// The listener of the gRPC client.
pub(crate) const TARGET: &str = "services";

/// The channel makes no calls, because they would take the cores from the server.
const CHANNEL: &str = "import grpc, sys
channel = grpc.insecure_channel(sys.argv[1])
channel.subscribe(lambda state: None, try_to_connect=True)
sys.stdin.read()";

/// Envoy has its clusters in the bootstrap, because it would otherwise subscribe to all.
pub(crate) async fn envoy(
    path: &Path,
    server: SocketAddr,
    first: usize,
) -> Result<Envoy, TestError> {
    let address =
        |port| json!({ "socket_address": { "address": "127.0.0.1", "port_value": port } });
    let mut clusters = vec![json!({
        "name": "control_plane",
        "typed_extension_protocol_options": { "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
            "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
            "explicit_http_config": { "http2_protocol_options": {} },
        } },
        "load_assignment": {
            "cluster_name": "control_plane",
            "endpoints": [{ "lb_endpoints": [{ "endpoint": { "address": address(server.port()) } }] }],
        },
    })];
    clusters.extend((first..first + Sparse::NAMES).map(|index| {
        json!({ "name": resource_name(index), "type": "EDS", "eds_cluster_config": { "eds_config": { "ads": {} } } })
    }));
    let bootstrap = json!({
        "node": { "id": NODES[0], "cluster": "g" },
        "admin": { "address": address(0) },
        "dynamic_resources": { "ads_config": {
            "api_type": "DELTA_GRPC",
            "grpc_services": [{ "envoy_grpc": { "cluster_name": "control_plane" } }],
        } },
        "static_resources": { "clusters": clusters },
    });
    Envoy::start_yaml(path, &bootstrap.to_string()).await
}

pub(crate) fn grpc(python: &Path, server: SocketAddr) -> Result<Child, TestError> {
    let bootstrap = json!({
        "xds_servers": [{
            "server_uri": server.to_string(),
            "channel_creds": [{ "type": "insecure" }],
            "server_features": ["xds_v3"],
        }],
        "node": { "id": NODES[1] },
    });
    let mut command = Command::new(python);
    command.args(["-c", CHANNEL, &format!("xds:///{TARGET}")]);
    command.env("GRPC_XDS_BOOTSTRAP_CONFIG", bootstrap.to_string());
    Ok(command.stdin(Stdio::piped()).kill_on_drop(true).spawn()?)
}
