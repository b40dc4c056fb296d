//! Sends each change to a canary first. The canary ACKs a change whose requests fail, so only its load reports show the mistake. The
//! change never reaches the other proxies.
//!
//! ```text
//! cargo run -p portolan-examples --bin canary
//! ```
//!
//! Each proxy has its own group, as in a sidecar mesh, and the groups share the rollout. `docs/operate/rollouts.md` describes rollouts
//! and the quarantine for the person on call.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use portolan::ErrorRateCheck;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::steering::{RolloutPlan, Steering, Step};
use portolan::types::envoy::config::endpoint::v3::{ClusterStats, UpstreamLocalityStats};
use portolan::types::envoy::service::load_stats::v3::LoadStatsRequest;
use portolan::types::envoy::service::load_stats::v3::load_reporting_service_client::LoadReportingServiceClient;
use portolan_examples::{DemoClient, node};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;

/// Real intervals are seconds, and real soak times minutes.
const INTERVAL: Duration = Duration::from_millis(100);

/// The model is the host of a service. The label shows it as the version of the responses.
fn translate(host: &&str, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    out.add(&build::strict_dns_cluster("cart", *host, 80))?;
    out.set_label(CLUSTER, *host);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // `Step::percent` and `Step::label` select nodes too.
    let first = Step::nodes(|node| node.id() == "canary").with_soak_time(INTERVAL);
    let errors = ErrorRateCheck::new();
    let plan = RolloutPlan::new([first]).with_health_check(errors.health_check());
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_steering(Steering::builder().with_rollout(plan))
        .start();
    plane.publish("cart-v1").await?;

    let loads = plane.xds().load_reports(INTERVAL);
    errors.follow(&loads);
    let routes = plane.xds().routes().add_service(loads.service());
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    let serve = plane.serve(incoming).with_routes(routes);
    tokio::spawn(serve.until(std::future::pending::<()>()));
    let mut canary = start_proxy(address, "canary").await?;
    let mut other = start_proxy(address, "other").await?;
    let _third = start_proxy(address, "third").await?;

    plane.publish("cart-broken").await?;
    println!("canary gets {}", next(&mut canary).await?);
    let restored = next(&mut canary).await?;
    let status = plane.steering().ok_or("steering is off")?.fleet_status();
    println!("{}", status.events[0].text);
    println!("canary gets {restored}");

    plane.publish("cart-v2").await?;
    println!("canary gets {}", next(&mut canary).await?);
    println!("other gets {}", next(&mut other).await?);
    Ok(())
}

async fn next(version: &mut watch::Receiver<String>) -> Result<String, Box<dyn Error>> {
    version.changed().await?;
    Ok(version.borrow_and_update().clone())
}

/// Replaces an Envoy that ACKs each change and reports its requests. Returns the version that it has.
async fn start_proxy(
    server: SocketAddr,
    id: &str,
) -> Result<watch::Receiver<String>, Box<dyn Error>> {
    let mut client = DemoClient::connect(server, node(id)).await?;
    client.subscribe(&CLUSTER, &["cart"]).await;
    let (update, version) = watch::channel(client.next_update().await?.system_version_info);
    tokio::spawn(async move {
        while let Ok(response) = client.next_update().await {
            update.send_replace(response.system_version_info);
        }
    });

    let (reports, outbound) = mpsc::channel(1);
    let first = LoadStatsRequest {
        node: Some(node(id)),
        ..LoadStatsRequest::default()
    };
    reports.send(first).await?;
    let channel = Endpoint::from_shared(format!("http://{server}"))?.connect_lazy();
    let instructions = LoadReportingServiceClient::new(channel)
        .stream_load_stats(ReceiverStream::new(outbound))
        .await?;
    let current = version.clone();
    tokio::spawn(async move {
        let _open = instructions;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let failed = if *current.borrow() == "cart-broken" {
                40
            } else {
                1
            };
            if reports.send(report(100, failed)).await.is_err() {
                return;
            }
        }
    });
    Ok(version)
}

fn report(requests: u64, failed: u64) -> LoadStatsRequest {
    let load = UpstreamLocalityStats {
        total_successful_requests: requests - failed,
        total_error_requests: failed,
        ..UpstreamLocalityStats::default()
    };
    let cluster = ClusterStats {
        cluster_name: "cart".to_owned(),
        upstream_locality_stats: vec![load],
        load_report_interval: INTERVAL.try_into().ok(),
        ..ClusterStats::default()
    };
    LoadStatsRequest {
        node: None,
        cluster_stats: vec![cluster],
    }
}
