//! Shifts traffic between zones by the load that clients report.
//!
//! ```text
//! cargo run -p portolan-examples --bin load_reports
//! ```
//!
//! The service `web` runs in two zones. Zone `small` can serve 100 requests per second, zone `large` 300. A built-in client
//! sends 400 requests per second, distributes them by the weights of the zones, and reports the load. After each report,
//! the control plane reduces the weight of an overloaded zone.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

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
const CAPACITY: [(&str, f64); 2] = [("large", 300.0), ("small", 100.0)];

/// The model: the weight of each zone.
type Weights = BTreeMap<String, u32>;

fn translate(
    weights: &Weights,
    _node: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let zones = weights.iter().map(|(name, weight)| {
        let endpoint = SocketAddr::from(([127, 0, 0, 1], 9001));
        build::zone(name, [endpoint]).with_weight(*weight)
    });
    out.add(&build::zoned_assignment("web", zones))?;
    Ok(())
}

/// Publishes new weights after each report.
async fn balance(plane: &ControlPlane<Weights, String>, loads: &LoadReports, mut weights: Weights) {
    let mut reports = loads.subscribe();
    while reports.next().await.is_some() {
        for (locality, load) in loads.of_cluster("web") {
            let served = load.succeeded + load.failed;
            let capacity = CAPACITY.iter().find(|(name, _)| *name == locality.zone());
            if let (Some((_, capacity)), Some(weight)) =
                (capacity, weights.get_mut(locality.zone()))
                && served > *capacity
            {
                *weight = (f64::from(*weight) * capacity / served).max(1.0) as u32;
            }
        }
        if let Err(error) = plane.publish(weights.clone()).await {
            eprintln!("{error}");
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    let weights = CAPACITY.map(|(name, _)| (name.to_owned(), 1000));
    plane.publish(Weights::from(weights.clone())).await?;

    let loads = plane.xds().load_reports(Duration::from_secs(10));
    let routes = plane.xds().routes().add_service(loads.service());
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let server = incoming.local_addr()?;
    let serve = plane.serve(incoming).with_routes(routes);
    tokio::spawn(serve.until(shutdown_signal()));
    tokio::select! {
        () = balance(&plane, &loads, weights.into()) => Ok(()),
        result = be_a_client(server) => result,
    }
}

async fn be_a_client(server: SocketAddr) -> Result<(), Box<dyn Error>> {
    let mut client = DemoClient::connect(server, node("proxy")).await?;
    client.subscribe(&ENDPOINT, &["web"]).await;
    let (reports, outbound) = mpsc::channel(1);
    let first = LoadStatsRequest {
        node: Some(node("proxy")),
        ..LoadStatsRequest::default()
    };
    reports.send(first).await?;
    let channel = Endpoint::from_shared(format!("http://{server}"))?.connect_lazy();
    let opened = LoadReportingServiceClient::new(channel)
        .stream_load_stats(ReceiverStream::new(outbound))
        .await?;
    let _instructions = opened.into_inner().message().await?;

    for _ in 0..4 {
        let response = client.next().await?.ok_or("the server closed the stream")?;
        client.accept(&response).await;
        let assignment = response
            .resources
            .first()
            .and_then(|web| web.resource.as_ref());
        let assignment = assignment.ok_or("the response has no endpoints")?;
        let load = distribute(400, &ClusterLoadAssignment::decode(&*assignment.value)?);
        for zone in &load.upstream_locality_stats {
            let name = zone.locality.as_ref().map_or("", |locality| &locality.zone);
            println!(
                "zone {name} serves {} requests/s",
                zone.total_successful_requests
            );
        }
        let report = LoadStatsRequest {
            node: None,
            cluster_stats: vec![load],
        };
        reports.send(report).await?;
    }
    Ok(())
}

/// The load after a second with this number of requests.
fn distribute(requests: u64, assignment: &ClusterLoadAssignment) -> ClusterStats {
    let weight = |weight: Option<u32>| u64::from(weight.unwrap_or_default());
    let zones = &assignment.endpoints;
    let total: u64 = zones
        .iter()
        .map(|zone| weight(zone.load_balancing_weight))
        .sum();
    let served = zones.iter().map(|zone| UpstreamLocalityStats {
        locality: zone.locality.clone(),
        total_successful_requests: requests * weight(zone.load_balancing_weight) / total.max(1),
        ..UpstreamLocalityStats::default()
    });
    ClusterStats {
        cluster_name: assignment.cluster_name.clone(),
        upstream_locality_stats: served.collect(),
        load_report_interval: Duration::from_secs(1).try_into().ok(),
        ..ClusterStats::default()
    }
}
