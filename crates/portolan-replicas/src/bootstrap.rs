use std::net::IpAddr;

use portolan_resources::build::{self, all_setters::*};
use portolan_types::envoy::config::cluster::v3::{Cluster, OutlierDetection};
use portolan_types::envoy::config::core::v3::HealthCheck;

use crate::{Replica, rank};

/// The cluster of the control plane for the bootstrap of an Envoy in this node group. The [owner](rank) of the group has
/// priority 0, and each other replica has a lower priority of its own.
///
/// Envoy skips a replica after two failed streams or a failed health check, until its next successful health check. It
/// checks each replica every 5 s, so the replicas must serve the gRPC health service (`XdsServer::health`).
///
/// ```
/// use portolan_replicas::{Replica, bootstrap_cluster};
/// use portolan_resources::build;
///
/// let replicas = ["xds-0.example", "xds-1.example"].map(|host| Replica::new(host, 18000));
/// let server = bootstrap_cluster("control_plane", &replicas, "edge");
/// let bootstrap = build::bootstrap(build::node("edge-1", "edge"), server);
/// ```
#[must_use]
pub fn bootstrap_cluster(name: &str, replicas: &[Replica], group: &str) -> Cluster {
    let ranked = rank(replicas, group).into_iter();
    let localities = ranked
        .filter_map(|next| {
            build::strict_dns_cluster(name, next.host(), next.port()).load_assignment
        })
        .flat_map(|assignment| assignment.endpoints)
        .zip(0..)
        .map(|(locality, priority)| locality.with_priority(priority));
    // Envoy would query its name server for an address of the family that it does not prefer.
    let is_address = |replica: &Replica| replica.host().parse::<IpAddr>().is_ok();
    let without_endpoints = if replicas.iter().all(is_address) {
        build::static_cluster(name, [])
    } else {
        build::strict_dns_cluster(name, "", 0)
    };
    let check = build::grpc_health_check();
    Cluster {
        load_assignment: Some(build::zoned_assignment(name, localities)),
        ..without_endpoints
    }
    .with_health_check(HealthCheck {
        healthy_threshold: Some(1),
        unhealthy_threshold: Some(1),
        // A replica answers late during a reconnect storm.
        timeout: check.interval,
        ..check
    })
    .with_outlier_detection(OutlierDetection {
        max_ejection_percent: Some(100),
        ..build::outlier_detection(2)
    })
}
