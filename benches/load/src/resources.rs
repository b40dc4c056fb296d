//! The same resources as in `benches/peers/go/load`.

use portolan::resources::build::{ads, weighted_zone, zoned_assignment};
use portolan::types::envoy::config::cluster::v3::circuit_breakers::Thresholds;
use portolan::types::envoy::config::cluster::v3::cluster::{
    ClusterDiscoveryType, DiscoveryType, EdsClusterConfig,
};
use portolan::types::envoy::config::cluster::v3::{CircuitBreakers, Cluster, OutlierDetection};
use portolan::types::envoy::config::core::v3::HealthCheck;
use portolan::types::envoy::config::core::v3::health_check::{HealthChecker, HttpHealthCheck};
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::prost_types::Duration;

use crate::mesh::PORT;
use crate::resource_name;

fn seconds(seconds: i64) -> Option<Duration> {
    Some(Duration { seconds, nanos: 0 })
}

/// A cluster with 284 bytes in a SotW response.
#[must_use]
pub fn cluster(index: usize, revision: usize) -> Cluster {
    let http = HttpHealthCheck {
        host: format!("service-{index:06}.production.svc.cluster.local"),
        path: "/healthz/ready".into(),
        ..Default::default()
    };
    Cluster {
        name: resource_name(index),
        alt_stat_name: format!("service-{index:06}_production"),
        cluster_discovery_type: Some(ClusterDiscoveryType::Type(DiscoveryType::Eds as i32)),
        eds_cluster_config: Some(EdsClusterConfig {
            eds_config: Some(ads()),
            ..Default::default()
        }),
        connect_timeout: seconds(5 + revision as i64),
        health_checks: vec![HealthCheck {
            timeout: seconds(1),
            interval: seconds(5),
            unhealthy_threshold: Some(3),
            healthy_threshold: Some(2),
            health_checker: Some(HealthChecker::HttpHealthCheck(http)),
            ..Default::default()
        }],
        circuit_breakers: Some(CircuitBreakers {
            thresholds: vec![Thresholds {
                max_connections: Some(1024),
                max_pending_requests: Some(1024),
                max_requests: Some(4096),
                max_retries: Some(3),
                ..Default::default()
            }],
            ..Default::default()
        }),
        outlier_detection: Some(OutlierDetection {
            consecutive_5xx: Some(5),
            interval: seconds(10),
            base_ejection_time: seconds(30),
            max_ejection_percent: Some(50),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Five endpoints for a cluster.
#[must_use]
pub fn assignment(index: usize, revision: usize) -> ClusterLoadAssignment {
    let ip = |host| [127, (index / 250) as u8, (index % 250) as u8, host];
    let endpoints = (1..=5).map(|host| ((ip(host), (PORT + revision) as u16).into(), 1));
    zoned_assignment(
        resource_name(index),
        [weighted_zone("eu-central-1a", endpoints)],
    )
}
