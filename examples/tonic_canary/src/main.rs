//! A control plane, two tonic backends and a tonic client in one process, without a proxy.
//!
//! ```text
//! cargo run --manifest-path examples/tonic_canary/Cargo.toml
//! ```
//!
//! The client knows only the name `xds:///greeter`. The control plane moves its calls from the stable backend to the canary in
//! steps, and the program prints how many calls each backend has answered. It ends with an error if a call fails, or if the calls
//! do not follow the weights.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use portolan::core::node_hash::Constant;
use portolan::prelude::*;
use portolan::tonic::service::interceptor::InterceptedService;
use portolan::tonic::transport::Server;
use portolan::translator::WaitScope;
use tokio::time::timeout;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_xds::{
    BootstrapConfig, ChannelCredentialType, XdsChannelBuilder, XdsChannelConfig, XdsChannelGrpc,
    XdsUri,
};

/// The number of calls at each step.
const CALLS: u32 = 1000;
/// The client chooses a cluster at random, so a share can differ from its weight by some percentage points.
const TOLERANCE: u32 = 10;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The model of the control plane.
struct Release {
    stable: SocketAddr,
    canary: SocketAddr,
    canary_percent: u32,
}

fn translate(release: &Release, (): &(), out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    for (name, address) in [("stable", release.stable), ("canary", release.canary)] {
        out.add(&build::eds_cluster(name))?
            .add(&build::assignment(name, [address]))?;
    }
    // An unused cluster stays in the route with the weight 0. If it left the route and returned, tonic-xds 0.1.0-alpha.4 would
    // ignore the later changes of its endpoints.
    let weights = [
        ("stable", 100 - release.canary_percent),
        ("canary", release.canary_percent),
    ];
    let host = build::virtual_host("all", ["*"], [build::weighted_route("/", weights)]);
    let manager = build::http_connection_manager("routes");
    out.add(&build::route_configuration("routes", [host]))?
        .add(&build::api_listener("greeter", &manager))?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let stable = Backend::start()?;
    let canary = Backend::start()?;

    let plane = ControlPlane::builder(Constant::new(()), translate).start();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let mut client = HealthClient::new(channel(incoming.local_addr()?)?);
    tokio::spawn(plane.serve(incoming).until(std::future::pending::<()>()));

    for canary_percent in [0, 20, 50, 100] {
        let release = Release {
            stable: stable.address,
            canary: canary.address,
            canary_percent,
        };
        plane.publish(release).await?;
        let scope = WaitScope::all();
        let report = plane.publisher().wait(scope, TIMEOUT).await?;
        if !report.is_accepted() {
            return Err(report.to_string().into());
        }

        for _ in 0..CALLS {
            timeout(TIMEOUT, client.check(HealthCheckRequest::default())).await??;
        }
        let stable_calls = stable.take_calls();
        let canary_calls = canary.take_calls();
        println!(
            "canary at {canary_percent:3} %: {stable_calls:4} calls to stable, {canary_calls:4} to canary"
        );
        if canary_percent.abs_diff(100 * canary_calls / CALLS) > TOLERANCE {
            return Err("the calls do not follow the weights".into());
        }
    }
    Ok(())
}

/// A channel that gets its routes and endpoints from the control plane. It works with any generated tonic client.
fn channel(control_plane: SocketAddr) -> Result<XdsChannelGrpc, BoxError> {
    let bootstrap = BootstrapConfig::builder(format!("http://{control_plane}"))
        .channel_creds([ChannelCredentialType::Insecure])
        .node_id("client")
        .build()?;
    let config = XdsChannelConfig::new(XdsUri::parse("xds:///greeter")?).with_bootstrap(bootstrap);
    Ok(XdsChannelBuilder::new(config).build_grpc_channel()?)
}

/// A tonic server that counts its calls. It serves gRPC's health service, so that the example needs no generated code.
struct Backend {
    address: SocketAddr,
    calls: Arc<AtomicU32>,
}

impl Backend {
    fn start() -> Result<Self, BoxError> {
        let calls = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&calls);
        let (_, health) = tonic_health::server::health_reporter();
        let service = InterceptedService::new(health, move |request| {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok(request)
        });
        let incoming = Incoming::bind("127.0.0.1:0")?;
        let address = incoming.local_addr()?;
        tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
        Ok(Self { address, calls })
    }

    /// The number of calls since the last time.
    fn take_calls(&self) -> u32 {
        self.calls.swap(0, Ordering::Relaxed)
    }
}
