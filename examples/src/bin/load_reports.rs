//! Shifts traffic between zones by the load that clients report.
//!
//! ```text
//! cargo run -p portolan-examples --bin load_reports
//! ```
//!
//! The service `web` runs in two zones. Zone `small` can serve 100 requests per second, zone `large` 300. The zones
//! share traffic equally until `small` is full, and `large` takes the excess. Twenty built-in clients report a
//! changing load, and the control plane adjusts the weights.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::node_hash::Constant;
use portolan::core::well_known::ENDPOINT;
use portolan::prelude::*;
use portolan::server::LoadReports;
use portolan::types::envoy::config::endpoint::v3::{
    ClusterLoadAssignment, ClusterStats, UpstreamLocalityStats,
};
use portolan::types::envoy::service::load_stats::v3::LoadStatsRequest;
use portolan::types::envoy::service::load_stats::v3::load_reporting_service_client::LoadReportingServiceClient;
use portolan::types::prost::Message;
use portolan_examples::{DemoClient, node};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;

/// The requests per second that each zone can serve.
const SMALL_CAPACITY: f64 = 100.0;
const LARGE_CAPACITY: f64 = 300.0;

const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const CLIENTS: u32 = 20;

/// The model: the weight of each zone, in percent.
#[derive(Clone, Copy, PartialEq)]
struct Weights {
    small: u32,
    large: u32,
}

impl Weights {
    /// Computes the weights from the total requests per second.
    ///
    /// The result does not depend on the previous weights. Reports lag behind a change, so repeatedly reducing an
    /// overloaded zone's weight would correct the same overload many times.
    fn for_demand(demand: f64) -> Self {
        // If both zones are full, they share the overload in proportion to their capacity.
        let min_share = SMALL_CAPACITY / (SMALL_CAPACITY + LARGE_CAPACITY);
        let share = (SMALL_CAPACITY / demand.max(1.0)).clamp(min_share, 0.5);
        let small = (100.0 * share).round() as u32;
        Self {
            small,
            large: 100 - small,
        }
    }

    /// Envoy applies zone weights only if the cluster enables locality-weighted load balancing.
    fn assignment(self) -> ClusterLoadAssignment {
        let zone = |name, port| build::zone(name, [SocketAddr::from(([127, 0, 0, 1], port))]);
        let small = zone("small", 9001).with_weight(self.small);
        let large = zone("large", 9002).with_weight(self.large);
        build::zoned_assignment("web", [large, small])
    }
}

fn translate(weights: &Weights, (): &(), out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    out.add(&weights.assignment())?;
    Ok(())
}

/// Publishes new weights on a timer, so that the number of publications does not grow with the fleet.
async fn balance(plane: &ControlPlane<Weights, ()>, loads: &LoadReports) -> Result<(), BoxError> {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let zones = loads.of_cluster("web");
        let demand = zones
            .values()
            .map(|load| load.succeeded + load.failed)
            .sum();
        plane
            .publisher()
            .update_with(Weights::for_demand(demand), Change::endpoints())?;
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let plane = ControlPlane::builder(Constant::new(()), translate).start();
    plane.publish(Weights::for_demand(0.0)).await?;

    let loads = plane.xds().load_reports(REPORT_INTERVAL);
    let routes = plane.xds().routes().add_service(loads.service());
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let server = incoming.local_addr()?;
    let serve = plane.serve(incoming).with_routes(routes);
    tokio::spawn(serve.until(shutdown_signal()));
    tokio::select! {
        result = balance(&plane, &loads) => result,
        result = simulate_clients(server) => result,
    }
}

async fn simulate_clients(server: SocketAddr) -> Result<(), BoxError> {
    // All clients receive the same weights, so one discovery stream stands in for all of them.
    let mut client = DemoClient::connect(server, node("proxy-0")).await?;
    client.subscribe(&ENDPOINT, &["web"]).await;
    let mut assignment = next_assignment(&mut client).await?;

    let channel = Endpoint::from_shared(format!("http://{server}"))?.connect_lazy();
    let mut service = LoadReportingServiceClient::new(channel);
    let mut streams = Vec::new();
    for number in 0..CLIENTS {
        let (reports, outbound) = mpsc::channel(1);
        let first = LoadStatsRequest {
            node: Some(node(&format!("proxy-{number}"))),
            ..LoadStatsRequest::default()
        };
        reports.send(first).await?;
        let instructions = service
            .stream_load_stats(ReceiverStream::new(outbound))
            .await?;
        streams.push((reports, instructions));
    }

    for demand in [400_u32, 250, 800, 100] {
        let requests = u64::from(demand) * REPORT_INTERVAL.as_secs() / u64::from(CLIENTS);
        let load = ClusterStats {
            cluster_name: "web".to_owned(),
            upstream_locality_stats: distribute(requests, &assignment),
            load_report_interval: REPORT_INTERVAL.try_into().ok(),
            ..ClusterStats::default()
        };
        for (reports, _) in &streams {
            let report = LoadStatsRequest {
                node: None,
                cluster_stats: vec![load.clone()],
            };
            reports.send(report).await?;
        }
        // Skip any weights that were computed from only some of these reports.
        while assignment != Weights::for_demand(demand.into()).assignment() {
            assignment = next_assignment(&mut client).await?;
        }
        println!("{CLIENTS} clients send {demand} requests/s");
        for zone in distribute(demand.into(), &assignment) {
            let name = zone.locality.unwrap_or_default().zone;
            println!("  zone {name} serves {}", zone.total_successful_requests);
        }
    }
    Ok(())
}

async fn next_assignment(client: &mut DemoClient) -> Result<ClusterLoadAssignment, BoxError> {
    let resources = client.next_update().await?.resources;
    let body = resources.into_iter().find_map(|web| web.resource);
    let body = body.ok_or("the response has no endpoints")?;
    Ok(ClusterLoadAssignment::decode(body.value)?)
}

/// Splits requests between the zones according to their weights.
fn distribute(requests: u64, assignment: &ClusterLoadAssignment) -> Vec<UpstreamLocalityStats> {
    let mut zones = Vec::new();
    for zone in &assignment.endpoints {
        let percent = u64::from(zone.load_balancing_weight.unwrap_or_default());
        zones.push(UpstreamLocalityStats {
            locality: zone.locality.clone(),
            total_successful_requests: requests * percent / 100,
            ..UpstreamLocalityStats::default()
        });
    }
    zones
}
