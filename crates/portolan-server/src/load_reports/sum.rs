use std::collections::BTreeMap;
use std::time::Duration;

use portolan_core::Locality;
use portolan_types::envoy::config::endpoint::v3::{ClusterStats, UpstreamLocalityStats};

/// The load of a cluster in one locality.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Load {
    /// Successful requests per second.
    pub succeeded: f64,
    /// Failed requests per second.
    pub failed: f64,
    /// Requests that had no response at the time of the report.
    pub in_progress: u64,
}

pub(super) fn by_locality<'a>(
    reported: impl Iterator<Item = &'a ClusterStats>,
) -> BTreeMap<Locality, Load> {
    let mut sum: BTreeMap<Locality, Load> = BTreeMap::new();
    for cluster in reported {
        let interval = cluster.load_report_interval.unwrap_or_default();
        let interval = Duration::try_from(interval).unwrap_or_default();
        for stats in &cluster.upstream_locality_stats {
            let load = sum.entry(locality(stats)).or_default();
            load.succeeded += per_second(stats.total_successful_requests, interval);
            load.failed += per_second(stats.total_error_requests, interval);
            load.in_progress = load
                .in_progress
                .saturating_add(stats.total_requests_in_progress);
        }
    }
    sum
}

fn locality(stats: &UpstreamLocalityStats) -> Locality {
    let locality = stats.locality.clone().unwrap_or_default();
    Locality::new(locality.region, locality.zone, locality.sub_zone)
}

/// 0 if the client does not report the measured time.
fn per_second(requests: u64, interval: Duration) -> f64 {
    if interval.is_zero() {
        0.0
    } else {
        requests as f64 / interval.as_secs_f64()
    }
}
